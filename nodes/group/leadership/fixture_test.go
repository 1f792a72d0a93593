package leadership_test

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/expiry"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/quorum"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
	"lockstep/transport/clocks"
)

// fakeRaft lets a test control term changes, and the time and term at which entries commit.
type fakeRaft struct {
	t       *testing.T
	replica *replica.Replica
	tracker *leadership.Tracker
	stop    func()

	mu      sync.Mutex
	term    uint64
	leading bool
	changes chan struct{}
	index   uint64
	held    bool // if set, proposed entries are not committed automatically
	flight  []inFlight
	reject  error
	voters  []string
}

type inFlight struct {
	data   []byte
	settle func(response any, index, term uint64, err error)
}

func (s *fakeRaft) Term() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.term
}

func (s *fakeRaft) Leading() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leading
}

func (s *fakeRaft) Leader() (node, address string) { return "", "" }
func (s *fakeRaft) LeaderChanges() <-chan struct{} { return s.changes }
func (s *fakeRaft) CommitIndex() uint64            { return 0 }
func (s *fakeRaft) Ask(string, uint64, uint64)     {}
func (s *fakeRaft) Voters() []string               { return s.voters }

func (*fakeRaft) IsWaitingForNetwork() bool { return false }

func (s *fakeRaft) Propose(data []byte, _ ...byte) *raftwire.Proposal {
	p, settle := raftwire.NewProposal()
	s.mu.Lock()
	reject, held := s.reject, s.held
	if held {
		s.flight = append(s.flight, inFlight{data, settle})
	}
	s.mu.Unlock()
	switch {
	case reject != nil:
		settle(nil, 0, 0, reject)
	case !held:
		s.commit(inFlight{data, settle})
	}
	return p
}

// commit appends an entry in the current term and applies it.
func (s *fakeRaft) commit(e inFlight) {
	s.mu.Lock()
	s.index++
	index, term := s.index, s.term
	s.mu.Unlock()
	e.settle(s.replica.Apply(index, term, e.data), index, term, nil)
}

// become changes the term and the node's role.
func (s *fakeRaft) become(term uint64, leading bool) {
	s.mu.Lock()
	s.term, s.leading = term, leading
	s.mu.Unlock()
	s.changes <- struct{}{}
	synctest.Wait()
}

func (s *fakeRaft) hold(held bool) []inFlight {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = held
	flight := s.flight
	s.flight = nil
	return flight
}

func (s *fakeRaft) rejecting(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reject = err
}

// play starts a Tracker for node n1 and runs f in virtual time.
func play(t *testing.T, f func(t *testing.T, s *fakeRaft)) {
	t.Helper()
	simulateOn(t, clocks.Steady(), f)
}

// simulateOn is like play, but uses the given clocks.
func simulateOn(t *testing.T, with clocks.Clocks, f func(t *testing.T, s *fakeRaft)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		logger := slog.New(slog.NewTextHandler(io.Discard, nil))
		s := &fakeRaft{t: t, changes: make(chan struct{}, 1), voters: []string{"n1"}, term: 1}
		var err error
		s.replica, err = replica.New(engine.DefaultConfig(1), logger, func(reason error) { panic(reason) })
		require.NoError(t, err)
		s.tracker = leadership.New("n1",
			leadership.Config{Propose: propose.DefaultConfig(), Confirm: quorum.DefaultConfig()}, leadership.Deps{
				Voters: s, Clocks: with, Logger: logger, Changed: func() {}, Operator: func(string) bool { return false },
			})
		s.replica.Subscribe(s.tracker)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			s.tracker.Run(ctx, s)
		}()
		s.stop = func() {
			cancel()
			<-ended
		}
		defer s.stop()
		f(t, s)
	})
}

type result struct {
	result engine.Result
	err    error
}

type waiter chan result

func (w waiter) Decided(r engine.Result) { w <- result{result: r} }
func (w waiter) Failed(err error)        { w <- result{err: err} }

// open opens a session on the current leader.
func (s *fakeRaft) open(secret byte) engine.SessionID {
	s.t.Helper()
	w := make(waiter, 1)
	require.NoError(s.t, s.tracker.Current().Submit(s.t.Context(), propose.Caller{Principal: "p"}, &engine.OpenSession{
		SecretHash: [32]byte{secret}, TTL: ttl, Grace: ttl * 2 / 5, Principal: "p",
	}, w))
	return (<-w).result.(*engine.Opened).Session
}

func (s *fakeRaft) session(id engine.SessionID) (info engine.SessionInfo, found bool) {
	s.replica.Read(func(e *engine.Engine) { info, found = e.Session(id) })
	return info, found
}

func (s *fakeRaft) over(id engine.SessionID) bool {
	info, found := s.session(id)
	return !found || info.State == engine.SessionExpired
}

func (s *fakeRaft) beat(id engine.SessionID) (expiry.State, error) {
	type answer struct {
		state expiry.State
		err   error
	}
	done := make(chan answer, 1)
	s.tracker.Current().Heartbeat([]engine.SessionID{id}, []leadership.HeartbeatDone{
		func(v expiry.State, err error) { done <- answer{v, err} },
	})
	a := <-done
	return a.state, a.err
}
