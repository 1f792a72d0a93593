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

// proofTimeout is the time limit for one ReadIndex round.
const proofTimeout = 750 * time.Millisecond

// freshness holds the result of the last successful ReadIndex request. index is the leader's response,
// and since is when the request was sent. Once the node has applied that index, it has every write
// acknowledged before that time.
type freshness struct {
	mu    sync.Mutex
	since instant // zero until freshness is first confirmed
	index uint64
	// recovered is set once the node has replayed its committed log after a restart.
	recovered atomic.Bool
}

// instant is a reading of two monotonic clocks. mono stops while the machine is suspended. boot keeps
// running, but may rely on the kernel's estimate of the suspended time.
type instant struct {
	mono time.Time
	boot time.Duration
}

func (s *Server) now() instant { return instant{s.clocks.Mono.Now(), s.clocks.Boot()} }

// since returns the time since i, by whichever clock has advanced further.
func (s *Server) since(i instant) time.Duration {
	return max(s.clocks.Mono.Since(i.mono), s.clocks.Boot()-i.boot)
}

func (f *freshness) note(since instant, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if since.mono.After(f.since.mono) {
		f.since, f.index = since, index
	}
}

// last returns the start time and result of the last successful ReadIndex request, or zero values if
// there has been none.
func (f *freshness) last() (since instant, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.since, f.index
}

// age returns an upper bound on the staleness of this node's state, or false if it is unknown.
func (s *Server) age() (time.Duration, bool) {
	since, index := s.fresh.last()
	if since.mono.IsZero() || s.replica.Index() < index {
		return 0, false
	}
	return s.since(since), true
}

// Recovered reports whether this node has replayed its log since restarting. Until a leader sends the
// commit index, the node only has its last snapshot and could report held locks as free.
func (s *Server) Recovered(ctx context.Context) bool {
	if s.fresh.recovered.Load() {
		return true
	}
	committed := s.raft.CommitIndex()
	if committed == 0 {
		return false
	}
	applied := make(chan struct{})
	s.replica.WhenReached(committed, func() { close(applied) })
	select {
	case <-applied:
		s.fresh.recovered.Store(true)
		return true
	case <-ctx.Done():
		return false
	}
}

// ageWithin checks that this node's state is no older than bound, contacting the leader if necessary. It returns
// an upper bound on the state's age, or -1 if it is unknown. A negative bound allows any age.
func (s *Server) ageWithin(ctx context.Context, bound time.Duration) (time.Duration, *lockstepv1.Problem) {
	if bound < 0 && !s.Recovered(ctx) {
		return 0, s.noLeader(lockstepv1.Code_CODE_NO_LEADER, s.id.Node+
			" cannot serve reads because it has not reached a leader since it started; start a majority of the nodes")
	}
	age, known := s.age()
	if bound < 0 || known && age <= bound {
		if !known {
			age = -1
		}
		return age, nil
	}
	err := cmp.Or(s.prove(), errProofTooSlow)
	age, known = s.age()
	switch {
	case known && age <= bound:
		testprobe.Reached(testprobe.ServeProvedToBeFresh)
		return age, nil
	case known:
		testprobe.Reached(testprobe.ServeTooStale)
		return 0, tooStale(fmt.Sprintf("data on %s may be up to %s old: %v", s.id.Node, age.Round(time.Millisecond), err))
	default:
		return 0, tooStale(fmt.Sprintf("%s cannot determine how stale its data is: %v", s.id.Node, err))
	}
}

// Confirm returns nil once this node has applied every command acknowledged at least maxAge before the
// call. If it cannot confirm that within two seconds, it returns a problem. Calls with a maxAge of 0
// are charged to the principal's request quota.
func (s *Server) Confirm(principal string, maxAge time.Duration) *lockstepv1.Problem {
	if maxAge == 0 {
		if problem := s.chargeRequest(principal); problem != nil {
			return problem
		}
	} else if age, known := s.age(); known && age <= maxAge {
		return nil
	}
	if err := s.prove(); err != nil {
		return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_QUORUM, Detail: s.id.Node + " may have missed events: " + err.Error()}
	}
	return nil
}

func tooStale(detail string) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_TOO_STALE, Detail: detail + "; allow more staleness or try another node"}
}

// proofSpacing is the delay before a ReadIndex round for each round that is still running.
const proofSpacing = 2 * time.Millisecond

// proofs batches ReadIndex requests. Callers that arrive during a round share the next one, which
// starts when a round ends, or overlaps with the others if they take longer than proofSpacing.
type proofs struct {
	mu      sync.Mutex
	running int
	// next is the round that has not started yet, or nil. timer starts it.
	next  *proof
	timer clockwork.Timer
}

type proof struct {
	done chan struct{}
	err  error
}

// prove waits for a ReadIndex round that starts after the call.
func (s *Server) prove() error {
	p := s.startProof()
	<-p.done
	return p.err
}

// startProof is like prove, but does not wait.
func (s *Server) startProof() *proof {
	s.proofs.mu.Lock()
	defer s.proofs.mu.Unlock()
	if s.proofs.next != nil {
		return s.proofs.next
	}
	p := &proof{done: make(chan struct{})}
	if s.proofs.running == 0 {
		s.runProofLocked(p)
		return p
	}
	s.proofs.next = p
	s.proofs.timer = s.clocks.Mono.AfterFunc(time.Duration(s.proofs.running)*proofSpacing, func() {
		s.proofs.mu.Lock()
		defer s.proofs.mu.Unlock()
		if s.proofs.next == p {
			s.runProofLocked(p)
		}
	})
	return p
}

// runProofLocked starts a round in the background. Later callers cannot join it.
func (s *Server) runProofLocked(p *proof) {
	s.proofs.next = nil
	s.proofs.running++
	go func() {
		p.err = s.proveOnce()
		close(p.done)
		s.proofs.mu.Lock()
		defer s.proofs.mu.Unlock()
		s.proofs.running--
		if s.proofs.next != nil {
			s.proofs.timer.Stop()
			s.runProofLocked(s.proofs.next)
		}
	}()
}

// proveOnce asks the leader for its read index and waits until this node's state has reached it.
func (s *Server) proveOnce() error {
	since, told := s.now(), make(chan error, 3)
	timer := s.clocks.Mono.AfterFunc(proofTimeout, func() { told <- errors.New("the leader did not respond in time") })
	defer timer.Stop()
	s.readIndex(func(index uint64, problem *lockstepv1.Problem) {
		if problem != nil {
			told <- &ProblemError{problem}
			return
		}
		s.replica.WhenReached(index, func() {
			s.fresh.note(since, index)
			if s.since(since) <= proofTimeout {
				s.lag.noteCaughtUp()
			}
			told <- nil
		})
	})
	select {
	case err := <-told:
		return err
	case <-s.stopped:
		return errors.New("the node is shutting down")
	}
}

// readIndex asks the leader for its read index. The leader may be this node.
func (s *Server) readIndex(done func(index uint64, problem *lockstepv1.Problem)) {
	if t := s.tracker.Current(); t != nil {
		t.Confirm(true, func(index uint64, err error) {
			if err != nil {
				done(0, s.problem(err))
				return
			}
			done(index, nil)
		})
		return
	}
	node, _ := s.raft.Leader()
	if node == "" || node == s.id.Node {
		done(0, s.noLeader(lockstepv1.Code_CODE_NO_LEADER, "no leader is known"))
		return
	}
	q := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_ReadIndex{ReadIndex: &lockstepv1.ReadIndexRequest{}}}
	s.asker.Ask(node, q, func(r *lockstepv1.PeerReply) {
		switch b := r.GetBody().(type) {
		case *lockstepv1.PeerReply_ReadIndex:
			s.checkLag(b.ReadIndex)
			done(b.ReadIndex.GetIndex(), nil)
		case *lockstepv1.PeerReply_Problem:
			done(0, b.Problem)
		default:
			done(0, s.noLeader(lockstepv1.Code_CODE_NO_LEADER, "the leader "+node+" cannot be reached"))
		}
	})
}

// Term implements peerrpc.Responder.
func (s *Server) Term() (uint64, bool) {
	if s.raft == nil {
		return 0, false
	}
	return s.raft.Term(), true
}

// ReadIndex implements peerrpc.Responder. It fails unless this node is the leader.
func (s *Server) ReadIndex(done func(*lockstepv1.ReadIndexReply, *lockstepv1.Problem)) {
	if s.tracker.Current() == nil {
		done(nil, &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, Detail: s.id.Node + " is not the leader"})
		return
	}
	s.readIndex(func(index uint64, problem *lockstepv1.Problem) {
		if problem != nil {
			done(nil, problem)
			return
		}
		done(&lockstepv1.ReadIndexReply{Index: index, LagThresholdIndex: s.applyTimes.overdueIndex(s.clocks.Mono.Now())}, nil)
	})
}
