package model

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
)

// script applies one command per entry to a service.
type script struct {
	t *testing.T
	*Service
	at       time.Duration
	sequence map[uint64]uint64
	changes  []history.Change
}

func begin(t *testing.T, limits history.Limits) *script {
	t.Helper()
	s := &script{t: t, Service: New(limits), sequence: make(map[uint64]uint64)}
	s.do(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: 1})
	return s
}

func (s *script) do(c history.Command) history.Result {
	s.t.Helper()
	results, changes := s.Apply(history.Entry{Index: s.index + 1, Term: 1, Time: s.at, Commands: []history.Command{c}})
	s.changes = changes
	require.Len(s.t, results, 1)
	return results[0]
}

func (s *script) open(name string) uint64 {
	s.t.Helper()
	r := s.do(history.Command{
		Kind: history.CommandOpenSession, SecretHash: name, Principal: name, TTL: 10 * time.Second, Grace: 4 * time.Second,
	})
	require.Equal(s.t, history.ResultOpened, r.Kind)
	return r.Session
}

// request applies a command using the session's next sequence number.
func (s *script) request(session uint64, c history.Command) history.Result {
	s.t.Helper()
	s.sequence[session]++
	c.Session, c.Sequence = session, s.sequence[session]
	return s.do(c)
}

func (s *script) acquire(session, owner uint64, path string, m history.Mode, wait time.Duration) history.Result {
	s.t.Helper()
	return s.request(session, history.Command{Kind: history.CommandAcquire, Owner: owner, Path: path, Mode: m, Wait: wait})
}

func (s *script) release(session, owner uint64, path string, token uint64) history.Result {
	s.t.Helper()
	return s.request(session, history.Command{Kind: history.CommandRelease, Owner: owner, Path: path, Token: token})
}

func (s *script) tick(at time.Duration) {
	s.t.Helper()
	s.at = at
	s.do(history.Command{Kind: history.CommandTick, Term: 1})
}

func (s *script) kinds() []history.ChangeKind {
	var kinds []history.ChangeKind
	for _, c := range s.changes {
		kinds = append(kinds, c.Kind)
	}
	return kinds
}

func TestReadersDoNotOvertakeAWaitingWriter(t *testing.T) {
	s := begin(t, history.Limits{})
	a, b, c := s.open("a"), s.open("b"), s.open("c")
	require.Equal(t, history.ResultGranted, s.acquire(a, 1, "/x", history.Shared, 0).Kind)
	require.Equal(t, history.ResultQueued, s.acquire(b, 1, "/x", history.Exclusive, -1).Kind)
	require.Equal(t, history.ReasonHeld, s.acquire(c, 1, "/x", history.Shared, 0).Reason)
	require.Equal(t, uint32(1), s.acquire(c, 1, "/x", history.Shared, -1).WaitersAhead)
	require.Equal(t, history.ResultReleased, s.release(a, 1, "/x", 1).Kind)
	require.Equal(t, []history.ChangeKind{history.ChangeGrantEnded, history.ChangeGranted}, s.kinds())
	assert.Equal(t, b, s.changes[1].Session)
	assert.Equal(t, uint64(1), s.changes[1].Floor, "the last reader's token")
}

func TestReentryIsCountedUnderOneToken(t *testing.T) {
	s := begin(t, history.Limits{})
	a := s.open("a")
	require.Equal(t, uint64(1), s.acquire(a, 1, "/x", history.Exclusive, 0).Grant.Token)
	r := s.acquire(a, 1, "/x", history.Exclusive, 0)
	require.Equal(t, uint64(1), r.Grant.Token)
	require.Equal(t, uint32(2), r.Grant.HoldCount)
	require.Equal(t, history.ReasonConversionRequired, s.acquire(a, 1, "/x", history.Shared, 0).Reason)
	require.Equal(t, history.ReasonHeld, s.acquire(a, 2, "/x", history.Exclusive, 0).Reason, "two owners of a session exclude each other")
	require.Equal(t, uint32(1), s.release(a, 1, "/x", 1).RemainingHolds)
	require.Equal(t, history.ResultReleased, s.release(a, 1, "/x", 1).Kind)
	require.Equal(t, history.ReasonNotHolder, s.release(a, 1, "/x", 1).Reason)
}

func TestFullLockRequestWoundsPermitHolders(t *testing.T) {
	s := begin(t, history.Limits{})
	older, younger := s.open("older"), s.open("younger")
	s.request(older, history.Command{Kind: history.CommandSetRules, Path: "/t", DeadlockScheme: history.WoundWait})
	s.acquire(older, 1, "/x", history.Exclusive, 0)
	permits := history.Command{Kind: history.CommandAcquire, Owner: 1, Path: "/t/n", Mode: history.Permit, Permits: 2, TotalPermits: 4}
	require.Equal(t, history.ResultGranted, s.request(younger, permits).Kind)
	whole := history.Command{
		Kind: history.CommandAcquire, Owner: 1, Path: "/t", Mode: history.Exclusive, Wait: -1,
		AdditionalLocks: history.ListOf(history.LockRequest{Path: "/t/n", Mode: history.Permit, Permits: 2, TotalPermits: 4}),
	}
	require.Equal(t, history.ResultQueued, s.request(older, whole).Kind)
	assert.Equal(t, []history.ChangeKind{history.ChangeQueued, history.ChangeQueued, history.ChangeRevoking}, s.kinds(),
		"though there are permits enough")
}

func TestRetryIsIdempotent(t *testing.T) {
	s := begin(t, history.Limits{})
	a := s.open("a")
	c := history.Command{
		Kind: history.CommandAcquire, Session: a, Sequence: 1, Owner: 1, Path: "/x", Mode: history.Exclusive,
	}
	first := s.do(c)
	require.Equal(t, first, s.do(c))
	require.Empty(t, s.changes)
	other := c
	other.Path = "/y"
	require.Equal(t, history.ReasonSequenceReused, s.do(other).Reason)
	other.Sequence, other.AckedThrough = 2, 1
	require.Equal(t, history.ResultGranted, s.do(other).Kind)
	require.Equal(t, history.ReasonSequenceAcknowledged, s.do(c).Reason)
}

func TestLockDelayFollowsAnUngracefulEnd(t *testing.T) {
	s := begin(t, history.Limits{})
	a, b := s.open("a"), s.open("b")
	s.request(a, history.Command{
		Kind: history.CommandAcquire, Owner: 1, Path: "/x", Mode: history.Exclusive, Hold: time.Second, LockDelay: 5 * time.Second,
	})
	require.Equal(t, history.ResultQueued, s.acquire(b, 1, "/x", history.Exclusive, 3*time.Second).Kind)
	s.tick(time.Second)
	require.Equal(t, []history.ChangeKind{history.ChangeGrantEnded, history.ChangeDelayStarted}, s.kinds())
	s.tick(3 * time.Second)
	require.Equal(t, []history.ChangeKind{history.ChangeWaitEnded}, s.kinds())
	s.tick(6 * time.Second)
	require.Equal(t, []history.ChangeKind{history.ChangeDelayEnded}, s.kinds())
	require.Zero(t, s.Counts().Locks)
}

func TestExpiredSessionIsFreedInBatches(t *testing.T) {
	s := begin(t, history.Limits{CleanupsPerEntry: 1})
	a, b := s.open("a"), s.open("b")
	s.acquire(a, 1, "/x", history.Exclusive, 0)
	s.acquire(a, 1, "/y", history.Exclusive, 0)
	s.acquire(b, 1, "/y", history.Exclusive, -1)
	s.do(history.Command{Kind: history.CommandExpireSession, Term: 1, Session: a})
	require.Equal(t, []history.ChangeKind{history.ChangeSessionExpired, history.ChangeGrantEnded}, s.kinds())
	s.tick(0)
	require.Equal(t, []history.ChangeKind{history.ChangeGrantEnded, history.ChangeGranted}, s.kinds())
	s.tick(0)
	require.Equal(t, []history.ChangeKind{history.ChangeSessionDeleted}, s.kinds())
}

func TestDecisionsOfAnotherLeadershipAreRejected(t *testing.T) {
	s := begin(t, history.Limits{})
	a := s.open("a")
	for _, k := range []history.CommandKind{
		history.CommandTick, history.CommandUnresponsive, history.CommandAlive, history.CommandExpireSession,
	} {
		r := s.do(history.Command{Kind: k, Term: 2, Session: a, HeartbeatAge: time.Second})
		require.Equal(t, history.ReasonStaleTerm, r.Reason, "%v", k)
	}
	require.Equal(t, history.ResultDone,
		s.do(history.Command{Kind: history.CommandUnresponsive, Term: 1, Session: a, HeartbeatAge: time.Second}).Kind)
	require.Equal(t, []history.ChangeKind{history.ChangeSessionJeopardy}, s.kinds())
}

func TestReadsRespectPrefix(t *testing.T) {
	s := begin(t, history.Limits{})
	a := s.open("a")
	for _, p := range []string{"/a/b", "/a/b-c", "/a/b/c", "/a/bc", "/a"} {
		s.acquire(a, 1, p, history.Exclusive, 0)
	}
	locks, more := s.Locks("/a/b", "", 0)
	require.False(t, more)
	require.Len(t, locks, 2)
	locks, more = s.Locks("/", "/a/b", 1)
	require.True(t, more)
	require.Equal(t, "/a/b-c", locks[0].Path)
	g, stands := s.Validate(a, 1, "/a", 5)
	require.True(t, stands)
	require.Equal(t, uint64(5), g.Token)
	_, stands = s.Validate(a, 2, "/a", 5)
	require.False(t, stands)
}

func TestEntriesComeInOrder(t *testing.T) {
	s := begin(t, history.Limits{})
	require.Panics(t, func() { s.Apply(history.Entry{Index: 1, Term: 1}) })
}
