package raftwire

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
	"lockstep/transport"
)

// A candidate and a voter must each write to disk before a vote counts, which can take longer than the
// election timeout. The timeout therefore restarts while either of them is writing (rule U18). Unlike a
// longer timeout, this does not delay the retry of an election that has really failed.

// voteInProgressPayload is the payload of a frame that tells a candidate to keep waiting for a vote. It cannot be
// mistaken for a response, because no message begins with a zero byte.
var voteInProgressPayload = []byte{0}

const pausedElectionTimeout = time.Hour

// electionTimer controls Raft's election timer. It is safe for concurrent use.
type electionTimer struct {
	cfg         Config
	clock       clockwork.Clock
	stableStore *stableStore
	raft        atomic.Pointer[raft.Raft] // nil until Raft runs
	// isDeferred stops the timer of a sole voter that must not elect itself.
	isDeferred atomic.Bool

	mu                sync.Mutex
	isPaused          bool
	lastPendingVoteAt time.Time
	inFlightPreVotes  map[string]*raft.RequestPreVoteRequest
}

func (e *electionTimer) trackPreVote(node string, request *raft.RequestPreVoteRequest) (done func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.inFlightPreVotes == nil {
		e.inFlightPreVotes = map[string]*raft.RequestPreVoteRequest{}
	}
	e.inFlightPreVotes[node] = request
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.inFlightPreVotes[node] == request {
			delete(e.inFlightPreVotes, node)
		}
	}
}

// winsPreVoteTie reports whether an incoming pre-vote request has crossed an equal one from this node, and this
// node has the lower ID. If both were granted, the two nodes would split the vote after a slow write each.
func (e *electionTimer) winsPreVoteTie(other *raft.RequestPreVoteRequest) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	own := e.inFlightPreVotes[string(other.ID)]
	return own != nil && e.cfg.Node < string(other.ID) &&
		own.Term == other.Term && own.LastLogTerm == other.LastLogTerm && own.LastLogIndex == other.LastLogIndex
}

// restartTimeout gives a candidate a new election timeout, which starts once it has stored its own vote.
func (e *electionTimer) restartTimeout() {
	e.mu.Lock()
	defer e.mu.Unlock()
	running := e.raft.Load()
	if running != nil && running.State() == raft.Leader {
		return // a slow voter is still reporting on the election that this node has won
	}
	if !e.isPaused {
		e.isPaused = true
		e.setTimeout(pausedElectionTimeout)
		e.scheduleResume()
	}
}

// endPause restores the election timeout, which Raft also uses as the time limit for a leadership transfer.
func (e *electionTimer) endPause() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.isPaused {
		e.isPaused = false
		e.setTimeout(e.cfg.ElectionTimeout)
	}
}

// pauseForOwnVote is called before Raft sees a granted pre-vote, which may make it write its own vote.
// Raft handles ready events in random order, so it is given a moment to apply the pause first.
func (e *electionTimer) pauseForOwnVote() {
	e.restartTimeout()
	e.clock.Sleep(e.cfg.ElectionTimeout / 512)
}

// scheduleResume ends the pause after a delay that lets Raft see it and begin writing its vote.
func (e *electionTimer) scheduleResume() {
	e.clock.AfterFunc(e.cfg.ElectionTimeout/32, func() {
		if _, isWriting := e.stableStore.writeTimes.latestWrite(); isWriting {
			e.scheduleResume()
			return
		}
		e.endPause()
	})
}

// setTimeout changes Raft's election timeout. A candidate only applies the change to its running timer
// when the heartbeat timeout decreases, so setTimeout raises that by a nanosecond and lowers it again.
func (e *electionTimer) setTimeout(timeout time.Duration) {
	running := e.raft.Load()
	if running == nil {
		return
	}
	reload := func(extra time.Duration) {
		cfg := running.ReloadableConfig()
		cfg.HeartbeatTimeout, cfg.ElectionTimeout = e.cfg.HeartbeatTimeout+extra, max(timeout, e.cfg.ElectionTimeout)+extra
		if e.isDeferred.Load() {
			cfg.HeartbeatTimeout, cfg.ElectionTimeout = deferredElectionTimeout, deferredElectionTimeout
		}
		_ = running.ReloadConfig(cfg) // valid because e.cfg is
	}
	reload(0)
	if running.State() == raft.Candidate {
		reload(time.Nanosecond)
		reload(0)
	}
}

// extendForPendingVote keeps the election open for a voter that is still waiting for its disk.
func (e *electionTimer) extendForPendingVote() {
	testprobe.Reached(testprobe.RaftElectionWaitedForSlowVoter)
	e.mu.Lock()
	e.lastPendingVoteAt = e.clock.Now()
	e.mu.Unlock()
	e.restartTimeout()
}

// isSlowElectionActive reports whether this node has just been busy with a slow election, as the candidate or as a
// voter. It then rejects pre-votes, because the nodes that timed out meanwhile would depose the winner.
func (e *electionTimer) isSlowElectionActive() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.clock.Now()
	return now.Sub(e.lastPendingVoteAt) < e.cfg.ElectionTimeout ||
		e.stableStore.writeTimes.slowestRecentWrite(now, e.cfg.ElectionTimeout) >= slowWriteThreshold
}

func isVoteInProgressFrame(payload []byte) bool { return bytes.Equal(payload, voteInProgressPayload) }

func (c Config) maxVoteWait() time.Duration { return max(c.DiskWriteTimeout/2, c.CallTimeout) }

// reportPendingVote sends pending-vote frames until stop is called, if request is a vote request. It
// gives up on a stalled disk, which must not delay an election among the other nodes.
func (t *Transport) reportPendingVote(stream transport.Stream, request any) (stop func()) {
	if _, isVote := request.(*raft.RequestVoteRequest); !isVote {
		return func() {}
	}
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		ticker := t.clock.NewTicker(t.cfg.ElectionTimeout / 4)
		defer ticker.Stop()
		deadline := t.deadlineAfter(t.cfg.maxVoteWait())
		for {
			select {
			case <-stopping:
				return
			case <-ticker.Chan():
			}
			now := t.clock.Now()
			isStalled := now.After(deadline) || t.dispatcher.log.writeTimes.slowestRecentWrite(now, 0) > t.cfg.maxVoteWait()/2
			if isStalled || writeFrame(stream, transport.AppendFrame(nil, voteInProgressPayload), t.deadlineAfter(t.cfg.CallTimeout)) != nil {
				return
			}
		}
	}()
	return func() {
		close(stopping)
		<-stopped
	}
}

// predictVoteCandidate returns the candidate that Raft is about to vote for in a term that it is entering, or nil.
// It runs on Raft's main loop, so the log cannot change concurrently.
func (r *Raft) predictVoteCandidate(term uint64, request *raft.RequestVoteRequest) []byte {
	running := r.log.configTracker.raft.Load()
	if running == nil {
		return nil
	}
	state := running.State() // read once, because Shutdown changes it from another goroutine
	switch {
	case state == raft.Shutdown:
		return nil
	case state == raft.Candidate: // any other reason to enter a term makes the node a follower first
		if r.transport.dispatcher.electionTimer.isDeferred.Load() { // its timer was already running (rule U21)
			r.fsm.storeGuard.haltf("raftwire: %s lost the leader while it was catching up on a new disk; restart it", r.cfg.Node)
		}
		return []byte(r.cfg.Node)
	case request == nil || request.Term != term:
		return nil
	case (logPosition{request.LastLogIndex, request.LastLogTerm}).isOlderThan(logPosition{r.LastIndex(), r.LastTerm()}):
		return nil
	default:
		return request.Addr
	}
}
