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
	t           *testing.T
	replica     *replica.Replica
	tracker     *leadership.Tracker
	stopTracker func()

	mu             sync.Mutex
	term           uint64
	isLeader       bool
	leaderChangeCh chan struct{}
	lastIndex      uint64
	holdsCommits   bool // if set, proposed entries are not committed automatically
	inFlight       []inFlightEntry
	proposeErr     error
	voters         []string
}

type inFlightEntry struct {
	data     []byte
	complete func(response any, index, term uint64, err error)
}

func (r *fakeRaft) Term() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.term
}

func (r *fakeRaft) IsLeader() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isLeader
}

func (r *fakeRaft) Leader() (node, address string)     { return "", "" }
func (r *fakeRaft) LeaderChanges() <-chan struct{}     { return r.leaderChangeCh }
func (r *fakeRaft) CommitIndex() uint64                { return 0 }
func (r *fakeRaft) RequestTerm(string, uint64, uint64) {}
func (r *fakeRaft) VoterIDs() []string                 { return r.voters }

func (*fakeRaft) IsWaitingForNetwork() bool { return false }

func (r *fakeRaft) Propose(data []byte, _ ...byte) *raftwire.Proposal {
	p, complete := raftwire.NewProposal()
	r.mu.Lock()
	reject, held := r.proposeErr, r.holdsCommits
	if held {
		r.inFlight = append(r.inFlight, inFlightEntry{data, complete})
	}
	r.mu.Unlock()
	switch {
	case reject != nil:
		complete(nil, 0, 0, reject)
	case !held:
		r.commit(inFlightEntry{data, complete})
	}
	return p
}

// commit appends an entry in the current term and applies it.
func (r *fakeRaft) commit(e inFlightEntry) {
	r.mu.Lock()
	r.lastIndex++
	index, term := r.lastIndex, r.term
	r.mu.Unlock()
	e.complete(r.replica.Apply(index, term, e.data), index, term, nil)
}

func (r *fakeRaft) setTermAndRole(term uint64, leading bool) {
	r.mu.Lock()
	r.term, r.isLeader = term, leading
	r.mu.Unlock()
	r.leaderChangeCh <- struct{}{}
	synctest.Wait()
}

func (r *fakeRaft) setHoldCommits(held bool) []inFlightEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holdsCommits = held
	entries := r.inFlight
	r.inFlight = nil
	return entries
}

func (r *fakeRaft) setProposeError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.proposeErr = err
}

// runWithTracker starts a Tracker for node n1 and runs f in virtual time.
func runWithTracker(t *testing.T, f func(t *testing.T, s *fakeRaft)) {
	t.Helper()
	runWithTrackerClocks(t, clocks.AllMonotonic(), f)
}

// runWithTrackerClocks is like runWithTracker, but uses the given clocks.
func runWithTrackerClocks(t *testing.T, clockSet clocks.Clocks, f func(t *testing.T, s *fakeRaft)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		logger := slog.New(slog.NewTextHandler(io.Discard, nil))
		s := &fakeRaft{t: t, leaderChangeCh: make(chan struct{}, 1), voters: []string{"n1"}, term: 1}
		var err error
		s.replica, err = replica.New(engine.DefaultConfig(1), logger, func(reason error) { panic(reason) })
		require.NoError(t, err)
		s.tracker = leadership.New("n1",
			leadership.Config{Proposer: propose.DefaultConfig(), QuorumCheck: quorum.DefaultConfig()}, leadership.Deps{
				VoterClient: s, Clocks: clockSet, Logger: logger, OnLeaderChange: func() {}, IsOperator: func(string) bool { return false },
			})
		s.replica.Subscribe(s.tracker)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			s.tracker.Run(ctx, s)
		}()
		s.stopTracker = func() {
			cancel()
			<-ended
		}
		defer s.stopTracker()
		f(t, s)
	})
}

type commandOutcome struct {
	result engine.Result
	err    error
}

type outcomeWaiter chan commandOutcome

func (w outcomeWaiter) OnResult(r engine.Result) { w <- commandOutcome{result: r} }
func (w outcomeWaiter) OnFailure(err error)      { w <- commandOutcome{err: err} }

func (r *fakeRaft) openSession(secret byte) engine.SessionID {
	r.t.Helper()
	w := make(outcomeWaiter, 1)
	require.NoError(r.t, r.tracker.Current().Submit(r.t.Context(), propose.Caller{Principal: "p"}, &engine.OpenSession{
		SecretHash: [32]byte{secret}, TTL: ttl, Grace: ttl * 2 / 5, Principal: "p",
	}, w))
	return (<-w).result.(*engine.Opened).Session
}

func (r *fakeRaft) findSession(id engine.SessionID) (info engine.SessionInfo, found bool) {
	r.replica.WithReadLock(func(e *engine.Engine) { info, found = e.Session(id) })
	return info, found
}

func (r *fakeRaft) isSessionExpired(id engine.SessionID) bool {
	info, found := r.findSession(id)
	return !found || info.State == engine.SessionExpired
}

func (r *fakeRaft) sendHeartbeat(id engine.SessionID) (expiry.SessionState, error) {
	type response struct {
		state expiry.SessionState
		err   error
	}
	done := make(chan response, 1)
	r.tracker.Current().HandleHeartbeats([]engine.SessionID{id}, []leadership.HeartbeatCallback{
		func(v expiry.SessionState, err error) { done <- response{v, err} },
	})
	a := <-done
	return a.state, a.err
}
