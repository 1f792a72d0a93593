package raftwire

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
)

// dispatcher passes requests from other nodes to Raft and waits for the responses. Ordinary requests
// run concurrently. Installing a snapshot blocks other requests (rule U9), so that they cannot change
// the log between the dispatcher's checks and the installation.
type dispatcher struct {
	consumer  chan raft.RPC
	log       *logStore
	snapshots *snapshotStore
	stable    *stableStore
	guard     *guard
	clock     clockwork.Clock
	timeouts  queueTimeouts

	voters   voters
	election *electionTimer
	// announce, if not nil, is called for each append before it is queued for Raft.
	announce func(*raft.AppendEntriesRequest)
	// pulse is the channel returned by Raft.Pulse.
	pulse chan struct{}
	// delay is set by Raft.DelayAppends.
	delay atomic.Pointer[appendDelay]

	// passing is read-locked by an ordinary request from the moment it is handed to Raft until Raft
	// has responded. An installation write-locks it.
	passing sync.RWMutex
	// installing counts the snapshot installs that are holding or waiting for the mutex named passing.
	installing atomic.Int64
	repeats    repeats
}

// queueTimeouts limits how long requests wait for Raft to accept them, matching the sender's timeouts.
// Otherwise a node blocked on a write or a snapshot would accumulate abandoned requests and process
// them all when it resumed.
type queueTimeouts struct {
	call, vote, appends, install time.Duration
	// disk is how long a heartbeat waits for a write to the log; see handHeartbeat.
	disk time.Duration
}

func (p queueTimeouts) of(request any) time.Duration {
	if a, ok := request.(*raft.AppendEntriesRequest); ok && !isHeartbeat(a) {
		return p.appends
	}
	if _, isVote := request.(*raft.RequestVoteRequest); isVote {
		return p.vote
	}
	return p.call
}

// errLate is returned for a request that timed out in the queue. Its stream is reset.
var errLate = errors.New("raftwire: timed out waiting for Raft to accept the request")

// pass delivers any request other than a snapshot to Raft. responses must be a buffered channel owned
// by the caller. ctx is the stream's context; if it is canceled before Raft accepts the request, the
// request is dropped.
func (g *dispatcher) pass(ctx context.Context, request any, responses chan raft.RPCResponse) (raft.RPCResponse, error) {
	until := g.clock.Now().Add(g.timeouts.of(request))
	a, isAppend := request.(*raft.AppendEntriesRequest)
	if isAppend && g.announce != nil {
		g.announce(a)
	}
	if isAppend {
		g.awaitDelay(ctx, a)
	}
	if isAppend && isHeartbeat(a) && g.installing.Load() > 0 && g.inTerm(a.Term) {
		return heartbeatAck(a.Term), nil // respond without waiting for the snapshot install (rule U16)
	}
	g.passing.RLock()
	defer g.passing.RUnlock()
	var proven uint64
	hand := g.handOff
	if isAppend {
		if isHeartbeat(a) { // check first, because a trimmed append can look like a heartbeat
			hand = g.handHeartbeat
		}
		proven = a.PrevLogEntry + uint64(len(a.Entries))
		g.trim(a)
	} else {
		if response := g.abstains(request); response != nil {
			return raft.RPCResponse{Response: response}, nil
		}
		if preVote, isPreVote := request.(*raft.RequestPreVoteRequest); isPreVote && g.election.winsTie(preVote) {
			return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{Term: preVote.Term}}, nil
		}
		g.voters.admit(request)
	}
	response, err := hand(ctx, until, raft.RPC{Command: request, RespChan: responses}, responses)
	switch r := response.Response.(type) {
	case *raft.AppendEntriesResponse:
		g.skipConflicts(a, r)
		if r.Success {
			g.repeats.progress(proven)
			if proven == 0 { // the request was a heartbeat
				wake(g.pulse)
			}
		}
	case *raft.RequestPreVoteResponse:
		r.Granted = r.Granted && !g.election.isInProgress()
	}
	return response, err
}

// appendDelay holds back entries from the leader of one term until a deadline.
type appendDelay struct {
	term  uint64
	until time.Time
}

// DelayAppends holds back entries from the leader of term for the given time. Heartbeats, other terms
// and appends that Raft has already received are not affected. It does not block.
func (r *Raft) DelayAppends(term uint64, delay time.Duration) {
	r.transport.dispatcher.delay.Store(&appendDelay{term, r.deps.Clocks.Mono.Now().Add(delay)})
}

// awaitDelay waits until the current delay ends or ctx is canceled. It ignores later calls to
// DelayAppends, so that they cannot stop replication indefinitely.
func (g *dispatcher) awaitDelay(ctx context.Context, a *raft.AppendEntriesRequest) {
	delay := g.delay.Load()
	if delay == nil || delay.term != a.Term || len(a.Entries) == 0 {
		return
	}
	if left := g.clock.Until(delay.until); left > 0 {
		select {
		case <-g.clock.After(left):
		case <-ctx.Done():
		}
	}
}

func (g *dispatcher) handOff(
	ctx context.Context, until time.Time, rpc raft.RPC, responses chan raft.RPCResponse,
) (raft.RPCResponse, error) {
	left := until.Sub(g.clock.Now())
	if left <= 0 {
		testprobe.Reached(testprobe.RaftRequestTooLate)
		return raft.RPCResponse{}, errLate
	}
	if ctx.Err() != nil { // may have been canceled while waiting for a snapshot install
		return raft.RPCResponse{}, context.Cause(ctx)
	}
	select {
	case g.consumer <- rpc:
	default:
		if err := g.queue(ctx, left, rpc); err != nil {
			return raft.RPCResponse{}, err
		}
	}
	// Raft may now act on the request, so hold the lock until it responds, even if the sender has given up.
	return <-responses, nil
}

// queue blocks until Raft accepts the request.
func (g *dispatcher) queue(ctx context.Context, left time.Duration, rpc raft.RPC) error {
	timer := g.clock.NewTimer(left)
	defer timer.Stop()
	select {
	case g.consumer <- rpc:
		return nil
	case <-timer.Chan():
		testprobe.Reached(testprobe.RaftRequestTooLate)
		return errLate
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// trim drops the entries in an append that the newest snapshot already covers. Raft rejects an append
// whose previous entry is missing from the log, even if a snapshot covers it. The leader would then
// resend the snapshot, this node would discard it, and the two would loop forever. Trimming is safe
// because snapshots only contain committed entries, which every valid leader has.
func (g *dispatcher) trim(a *raft.AppendEntriesRequest) {
	newest := g.snapshots.newest()
	if newest.index == 0 || a.PrevLogEntry > newest.index || a.PrevLogEntry+uint64(len(a.Entries)) == 0 {
		return
	}
	if first, _ := g.log.FirstIndex(); first != 0 && first <= a.PrevLogEntry {
		return
	}
	covered := newest.index - a.PrevLogEntry
	switch {
	case covered == 0 && a.PrevLogTerm != newest.term:
		return
	case covered > 0 && covered <= uint64(len(a.Entries)) && a.Entries[covered-1].Term != newest.term:
		return
	}
	testprobe.Reached(testprobe.RaftAppendTrimmed)
	a.Entries = a.Entries[min(covered, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// install hands a snapshot installation to Raft. If the node already has everything in the
// snapshot, install discards the data and responds with success.
func (g *dispatcher) install(
	ctx context.Context, request *raft.InstallSnapshotRequest, data io.Reader,
) (response raft.RPCResponse, drained bool, err error) {
	until := g.clock.Now().Add(g.timeouts.install)
	g.log.syncBeforeFollowing() // the response below does not pass through Raft
	g.installing.Add(1)
	defer g.installing.Add(-1)
	g.passing.Lock()
	defer g.passing.Unlock()
	at := position{request.LastLogIndex, request.LastLogTerm}
	term, _ := g.stable.GetUint64([]byte(keyCurrentTerm))
	// Requests from older terms are passed on, so that Raft can reject them.
	if request.Term >= term && g.holds(at) {
		testprobe.Reached(testprobe.RaftSnapshotNotNeeded)
		if _, err := io.Copy(io.Discard, data); err != nil {
			return raft.RPCResponse{}, true, fmt.Errorf("raftwire: failed to discard snapshot: %w", err)
		}
		g.noteInstall(at)
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Term: term, Success: true}}, true, nil
	}
	responses := make(chan raft.RPCResponse, 1)
	response, err = g.handOff(ctx, until, raft.RPC{Command: request, Reader: data, RespChan: responses}, responses)
	if r, ok := response.Response.(*raft.InstallSnapshotResponse); ok && err == nil && r.Success {
		g.log.changes.index.Store(0) // Raft now uses the snapshot's configuration
		g.log.changed.notify()
		g.noteInstall(at)
	}
	return response, false, err
}

// holds reports whether the node has all entries up to the given position. This is the case if a
// snapshot includes that position or, by Raft's log matching property, if the log contains that entry.
func (g *dispatcher) holds(at position) bool {
	if g.snapshots.newest().index >= at.index {
		return true
	}
	term, ok := g.log.term(at.index)
	return ok && term == at.term
}

func (g *dispatcher) noteInstall(at position) {
	if g.repeats.arrived(at) {
		g.guard.fatal("received the snapshot (index %d) %d times %w because of "+
			"conflicting log entries; restart the node to discard them", at.index, g.repeats.bound, ErrSnapshotLoop)
	}
}

// repeats detects a loop in which the leader keeps sending the same snapshot (rule U4).
type repeats struct {
	bound int

	mu    sync.Mutex
	at    position
	count int
}

// arrived counts a received snapshot and reports whether it has now been received Config.MaxInstalls times.
func (r *repeats) arrived(at position) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at != r.at {
		r.at, r.count = at, 0
	}
	if r.count > 0 {
		testprobe.Reached(testprobe.RaftSnapshotAgain)
	}
	r.count++
	return r.count >= r.bound
}

// progress records that the log matches the leader's up to index.
func (r *repeats) progress(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count > 0 && index >= r.at.index {
		r.count = 0
	}
}
