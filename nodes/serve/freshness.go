package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

const readIndexTimeout = 750 * time.Millisecond

// freshnessTracker holds the result of the last successful ReadIndex request, which was sent at
// syncedAt. Once the node has applied readIndex, it has every write acknowledged before that time.
type freshnessTracker struct {
	mu             sync.Mutex
	syncedAt       clockReading // zero until freshness is first confirmed
	readIndex      uint64
	hasReplayedLog atomic.Bool
}

// clockReading is a reading of two monotonic clocks. monoTime stops while the machine is suspended.
// sinceBoot keeps running, but may rely on the kernel's estimate of the suspended time.
type clockReading struct {
	monoTime  time.Time
	sinceBoot time.Duration
}

func (s *Server) readClocks() clockReading { return clockReading{s.clocks.Mono.Now(), s.clocks.Boot()} }

// elapsedSince returns the time since i, by whichever clock has advanced further.
func (s *Server) elapsedSince(i clockReading) time.Duration {
	return max(s.clocks.Mono.Since(i.monoTime), s.clocks.Boot()-i.sinceBoot)
}

func (f *freshnessTracker) recordSync(syncedAt clockReading, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if syncedAt.monoTime.After(f.syncedAt.monoTime) {
		f.syncedAt, f.readIndex = syncedAt, index
	}
}

// lastSync returns the start time and result of the last successful ReadIndex request, or zero values if
// there has been none.
func (f *freshnessTracker) lastSync() (syncedAt clockReading, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncedAt, f.readIndex
}

// stalenessBound returns an upper bound on the staleness of this node's state, or false if it is unknown.
func (s *Server) stalenessBound() (time.Duration, bool) {
	syncedAt, index := s.freshnessTracker.lastSync()
	if syncedAt.monoTime.IsZero() || s.replica.AppliedIndex() < index {
		return 0, false
	}
	return s.elapsedSince(syncedAt), true
}

// HasReplayedLog reports whether this node has replayed its log since restarting. Until a leader sends the
// commit index, the node only has its last snapshot and could report held locks as free.
func (s *Server) HasReplayedLog(ctx context.Context) bool {
	if s.freshnessTracker.hasReplayedLog.Load() {
		return true
	}
	committed := s.raft.CommitIndex()
	if committed == 0 {
		return false
	}
	applied := make(chan struct{})
	s.replica.AfterApplied(committed, func() { close(applied) })
	select {
	case <-applied:
		s.freshnessTracker.hasReplayedLog.Store(true)
		return true
	case <-ctx.Done():
		return false
	}
}

// enforceStalenessLimit checks that this node's state is no older than limit, contacting the leader if
// necessary. It returns an upper bound on the state's age, or -1 if it is unknown. A negative limit
// allows any age.
func (s *Server) enforceStalenessLimit(ctx context.Context, limit time.Duration) (time.Duration, *lockstepv1.Problem) {
	if limit < 0 && !s.HasReplayedLog(ctx) {
		return 0, s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, s.identity.Node+
			" cannot serve reads because it has not reached a leader since it started; start a majority of the nodes")
	}
	age, known := s.stalenessBound()
	if limit < 0 || known && age <= limit {
		if !known {
			age = -1
		}
		return age, nil
	}
	err := cmp.Or(s.syncWithLeader(), errReadIndexTooSlow)
	age, known = s.stalenessBound()
	switch {
	case known && age <= limit:
		testprobe.Reached(testprobe.ServeStaleReadConfirmedFresh)
		return age, nil
	case known:
		testprobe.Reached(testprobe.ServeStaleReadRejected)
		return 0, tooStaleProblem(fmt.Sprintf("data on %s may be up to %s old: %v", s.identity.Node, age.Round(time.Millisecond), err))
	default:
		return 0, tooStaleProblem(fmt.Sprintf("%s cannot determine how stale its data is: %v", s.identity.Node, err))
	}
}

// ConfirmUpToDate returns nil once this node has applied every command acknowledged at least maxAge before the
// call. If it cannot confirm that within two seconds, it returns a problem. Calls with a maxAge of 0
// are charged to the principal's request quota.
func (s *Server) ConfirmUpToDate(principal string, maxAge time.Duration) *lockstepv1.Problem {
	if maxAge == 0 {
		if problem := s.chargeWatchRequest(principal); problem != nil {
			return problem
		}
	} else if age, known := s.stalenessBound(); known && age <= maxAge {
		return nil
	}
	if err := s.syncWithLeader(); err != nil {
		return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_QUORUM, Detail: s.identity.Node + " may have missed events: " + err.Error()}
	}
	return nil
}

func tooStaleProblem(detail string) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_TOO_STALE, Detail: detail + "; allow more staleness or try another node"}
}

// readIndexRoundDelay is the delay before a ReadIndex round for each round that is still running.
const readIndexRoundDelay = 2 * time.Millisecond

// readIndexBatcher batches ReadIndex requests. Callers that arrive during a round share the next one, which
// starts when a round ends, or overlaps with the others if they take longer than readIndexRoundDelay.
type readIndexBatcher struct {
	mu            sync.Mutex
	runningRounds int
	// nextRound has not started yet, and may be nil. startTimer starts it.
	nextRound  *readIndexRound
	startTimer clockwork.Timer
}

type readIndexRound struct {
	done chan struct{}
	err  error
}

// syncWithLeader waits for a ReadIndex round that starts after the call.
func (s *Server) syncWithLeader() error {
	round := s.startReadIndexRound()
	<-round.done
	return round.err
}

// startReadIndexRound is like syncWithLeader, but does not wait.
func (s *Server) startReadIndexRound() *readIndexRound {
	s.readIndexBatcher.mu.Lock()
	defer s.readIndexBatcher.mu.Unlock()
	if s.readIndexBatcher.nextRound != nil {
		return s.readIndexBatcher.nextRound
	}
	round := &readIndexRound{done: make(chan struct{})}
	if s.readIndexBatcher.runningRounds == 0 {
		s.runReadIndexRoundLocked(round)
		return round
	}
	s.readIndexBatcher.nextRound = round
	s.readIndexBatcher.startTimer = s.clocks.Mono.AfterFunc(time.Duration(s.readIndexBatcher.runningRounds)*readIndexRoundDelay, func() {
		s.readIndexBatcher.mu.Lock()
		defer s.readIndexBatcher.mu.Unlock()
		if s.readIndexBatcher.nextRound == round {
			s.runReadIndexRoundLocked(round)
		}
	})
	return round
}

// runReadIndexRoundLocked starts a round in the background. Later callers cannot join it.
func (s *Server) runReadIndexRoundLocked(round *readIndexRound) {
	s.readIndexBatcher.nextRound = nil
	s.readIndexBatcher.runningRounds++
	go func() {
		round.err = s.fetchAndAwaitReadIndex()
		close(round.done)
		s.readIndexBatcher.mu.Lock()
		defer s.readIndexBatcher.mu.Unlock()
		s.readIndexBatcher.runningRounds--
		if s.readIndexBatcher.nextRound != nil {
			s.readIndexBatcher.startTimer.Stop()
			s.runReadIndexRoundLocked(s.readIndexBatcher.nextRound)
		}
	}()
}

func (s *Server) fetchAndAwaitReadIndex() error {
	sentAt, result := s.readClocks(), make(chan error, 3)
	timer := s.clocks.Mono.AfterFunc(readIndexTimeout, func() { result <- errors.New("the leader did not respond in time") })
	defer timer.Stop()
	s.requestReadIndex(func(index uint64, problem *lockstepv1.Problem) {
		if problem != nil {
			result <- &ProblemError{problem}
			return
		}
		s.replica.AfterApplied(index, func() {
			s.freshnessTracker.recordSync(sentAt, index)
			if s.elapsedSince(sentAt) <= readIndexTimeout {
				s.lagTracker.recordCaughtUp()
			}
			result <- nil
		})
	})
	select {
	case err := <-result:
		return err
	case <-s.stopCh:
		return errors.New("the node is shutting down")
	}
}

// requestReadIndex asks the leader for its read index. The leader may be this node.
func (s *Server) requestReadIndex(done func(index uint64, problem *lockstepv1.Problem)) {
	if current := s.leaderTracker.Current(); current != nil {
		current.ConfirmLeadership(true, func(index uint64, err error) {
			if err != nil {
				done(0, s.problemFromError(err))
				return
			}
			done(index, nil)
		})
		return
	}
	node, _ := s.raft.Leader()
	if node == "" || node == s.identity.Node {
		done(0, s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, "no leader is known"))
		return
	}
	q := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_ReadIndex{ReadIndex: &lockstepv1.ReadIndexRequest{}}}
	s.peerRPC.SendRequest(node, q, func(r *lockstepv1.PeerReply) {
		switch b := r.GetBody().(type) {
		case *lockstepv1.PeerReply_ReadIndex:
			s.updateLag(b.ReadIndex)
			done(b.ReadIndex.GetIndex(), nil)
		case *lockstepv1.PeerReply_Problem:
			done(0, b.Problem)
		default:
			done(0, s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, "the leader "+node+" cannot be reached"))
		}
	})
}

// Term implements peerrpc.RequestHandler.
func (s *Server) Term() (uint64, bool) {
	if s.raft == nil {
		return 0, false
	}
	return s.raft.Term(), true
}

// ReadIndex implements peerrpc.RequestHandler. It fails unless this node is the leader.
func (s *Server) ReadIndex(done func(*lockstepv1.ReadIndexReply, *lockstepv1.Problem)) {
	if s.leaderTracker.Current() == nil {
		done(nil, &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, Detail: s.identity.Node + " is not the leader"})
		return
	}
	s.requestReadIndex(func(index uint64, problem *lockstepv1.Problem) {
		if problem != nil {
			done(nil, problem)
			return
		}
		done(&lockstepv1.ReadIndexReply{Index: index, LagThresholdIndex: s.applyTimeHistory.lagThresholdIndex(s.clocks.Mono.Now())}, nil)
	})
}
