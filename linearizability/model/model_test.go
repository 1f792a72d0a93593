package model

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
)

type scriptedService struct {
	t *testing.T
	*Service
	logTime               time.Duration
	lastSequenceBySession map[uint64]uint64
	lastChanges           []history.Change
}

func newScriptedService(t *testing.T, limits history.Limits) *scriptedService {
	t.Helper()
	s := &scriptedService{t: t, Service: New(limits), lastSequenceBySession: make(map[uint64]uint64)}
	s.applyCommand(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: 1})
	return s
}

func (s *scriptedService) applyCommand(c history.Command) history.Result {
	s.t.Helper()
	results, changes := s.Apply(history.Entry{Index: s.logIndex + 1, Term: 1, Time: s.logTime, Commands: []history.Command{c}})
	s.lastChanges = changes
	require.Len(s.t, results, 1)
	return results[0]
}

func (s *scriptedService) mustOpenSession(name string) uint64 {
	s.t.Helper()
	r := s.applyCommand(history.Command{
		Kind: history.CommandOpenSession, SecretHash: name, Principal: name, TTL: 10 * time.Second, Grace: 4 * time.Second,
	})
	require.Equal(s.t, history.ResultOpened, r.Kind)
	return r.Session
}

// applyRequest applies a command using the session's next sequence number.
func (s *scriptedService) applyRequest(session uint64, c history.Command) history.Result {
	s.t.Helper()
	s.lastSequenceBySession[session]++
	c.Session, c.Sequence = session, s.lastSequenceBySession[session]
	return s.applyCommand(c)
}

func (s *scriptedService) acquire(session, owner uint64, path string, m history.Mode, wait time.Duration) history.Result {
	s.t.Helper()
	return s.applyRequest(session, history.Command{Kind: history.CommandAcquire, Owner: owner, Path: path, Mode: m, Wait: wait})
}

func (s *scriptedService) release(session, owner uint64, path string, token uint64) history.Result {
	s.t.Helper()
	return s.applyRequest(session, history.Command{Kind: history.CommandRelease, Owner: owner, Path: path, Token: token})
}

func (s *scriptedService) tickAt(at time.Duration) {
	s.t.Helper()
	s.logTime = at
	s.applyCommand(history.Command{Kind: history.CommandTick, Term: 1})
}

func (s *scriptedService) lastChangeKinds() []history.ChangeKind {
	var kinds []history.ChangeKind
	for _, c := range s.lastChanges {
		kinds = append(kinds, c.Kind)
	}
	return kinds
}

func TestReadersDoNotOvertakeAWaitingWriter(t *testing.T) {
	s := newScriptedService(t, history.Limits{})
	a, b, c := s.mustOpenSession("a"), s.mustOpenSession("b"), s.mustOpenSession("c")
	require.Equal(t, history.ResultGranted, s.acquire(a, 1, "/x", history.Shared, 0).Kind)
	require.Equal(t, history.ResultQueued, s.acquire(b, 1, "/x", history.Exclusive, -1).Kind)
	require.Equal(t, history.ReasonHeld, s.acquire(c, 1, "/x", history.Shared, 0).Reason)
	require.Equal(t, uint32(1), s.acquire(c, 1, "/x", history.Shared, -1).WaitersAhead)
	require.Equal(t, history.ResultReleased, s.release(a, 1, "/x", 1).Kind)
	require.Equal(t, []history.ChangeKind{history.ChangeGrantEnded, history.ChangeGranted}, s.lastChangeKinds())
	assert.Equal(t, b, s.lastChanges[1].Session)
	assert.Equal(t, uint64(1), s.lastChanges[1].Floor, "the last reader's token")
}

func TestReentrantAcquireKeepsToken(t *testing.T) {
	s := newScriptedService(t, history.Limits{})
	a := s.mustOpenSession("a")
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
	s := newScriptedService(t, history.Limits{})
	older, younger := s.mustOpenSession("older"), s.mustOpenSession("younger")
	s.applyRequest(older, history.Command{Kind: history.CommandSetRules, Path: "/t", DeadlockScheme: history.WoundWait})
	s.acquire(older, 1, "/x", history.Exclusive, 0)
	permits := history.Command{Kind: history.CommandAcquire, Owner: 1, Path: "/t/n", Mode: history.Permit, Permits: 2, TotalPermits: 4}
	require.Equal(t, history.ResultGranted, s.applyRequest(younger, permits).Kind)
	whole := history.Command{
		Kind: history.CommandAcquire, Owner: 1, Path: "/t", Mode: history.Exclusive, Wait: -1,
		AdditionalLocks: history.ListOf(history.LockRequest{Path: "/t/n", Mode: history.Permit, Permits: 2, TotalPermits: 4}),
	}
	require.Equal(t, history.ResultQueued, s.applyRequest(older, whole).Kind)
	assert.Equal(t, []history.ChangeKind{history.ChangeQueued, history.ChangeQueued, history.ChangeRevoking}, s.lastChangeKinds(),
		"though there are permits enough")
}

func TestRetryIsIdempotent(t *testing.T) {
	s := newScriptedService(t, history.Limits{})
	a := s.mustOpenSession("a")
	c := history.Command{
		Kind: history.CommandAcquire, Session: a, Sequence: 1, Owner: 1, Path: "/x", Mode: history.Exclusive,
	}
	first := s.applyCommand(c)
	require.Equal(t, first, s.applyCommand(c))
	require.Empty(t, s.lastChanges)
	other := c
	other.Path = "/y"
	require.Equal(t, history.ReasonSequenceReused, s.applyCommand(other).Reason)
	other.Sequence, other.AckedThrough = 2, 1
	require.Equal(t, history.ResultGranted, s.applyCommand(other).Kind)
	require.Equal(t, history.ReasonSequenceAcknowledged, s.applyCommand(c).Reason)
}

func TestHoldExpiryStartsLockDelay(t *testing.T) {
	s := newScriptedService(t, history.Limits{})
	a, b := s.mustOpenSession("a"), s.mustOpenSession("b")
	s.applyRequest(a, history.Command{
		Kind: history.CommandAcquire, Owner: 1, Path: "/x", Mode: history.Exclusive, Hold: time.Second, LockDelay: 5 * time.Second,
	})
	require.Equal(t, history.ResultQueued, s.acquire(b, 1, "/x", history.Exclusive, 3*time.Second).Kind)
	s.tickAt(time.Second)
	require.Equal(t, []history.ChangeKind{history.ChangeGrantEnded, history.ChangeDelayStarted}, s.lastChangeKinds())
	s.tickAt(3 * time.Second)
	require.Equal(t, []history.ChangeKind{history.ChangeWaitEnded}, s.lastChangeKinds())
	s.tickAt(6 * time.Second)
	require.Equal(t, []history.ChangeKind{history.ChangeDelayEnded}, s.lastChangeKinds())
	require.Zero(t, s.Counts().Locks)
}

func TestExpiredSessionIsCleanedUpInBatches(t *testing.T) {
	s := newScriptedService(t, history.Limits{CleanupsPerEntry: 1})
	a, b := s.mustOpenSession("a"), s.mustOpenSession("b")
	s.acquire(a, 1, "/x", history.Exclusive, 0)
	s.acquire(a, 1, "/y", history.Exclusive, 0)
	s.acquire(b, 1, "/y", history.Exclusive, -1)
	s.applyCommand(history.Command{Kind: history.CommandExpireSession, Term: 1, Session: a})
	require.Equal(t, []history.ChangeKind{history.ChangeSessionExpired, history.ChangeGrantEnded}, s.lastChangeKinds())
	s.tickAt(0)
	require.Equal(t, []history.ChangeKind{history.ChangeGrantEnded, history.ChangeGranted}, s.lastChangeKinds())
	s.tickAt(0)
	require.Equal(t, []history.ChangeKind{history.ChangeSessionDeleted}, s.lastChangeKinds())
}

func TestLeaderCommandsFromOtherTermAreRejected(t *testing.T) {
	s := newScriptedService(t, history.Limits{})
	a := s.mustOpenSession("a")
	for _, k := range []history.CommandKind{
		history.CommandTick, history.CommandUnresponsive, history.CommandAlive, history.CommandExpireSession,
	} {
		r := s.applyCommand(history.Command{Kind: k, Term: 2, Session: a, HeartbeatAge: time.Second})
		require.Equal(t, history.ReasonStaleTerm, r.Reason, "%v", k)
	}
	require.Equal(t, history.ResultDone,
		s.applyCommand(history.Command{Kind: history.CommandUnresponsive, Term: 1, Session: a, HeartbeatAge: time.Second}).Kind)
	require.Equal(t, []history.ChangeKind{history.ChangeSessionJeopardy}, s.lastChangeKinds())
}

func TestReadsRespectPrefix(t *testing.T) {
	s := newScriptedService(t, history.Limits{})
	a := s.mustOpenSession("a")
	for _, p := range []string{"/a/b", "/a/b-c", "/a/b/c", "/a/bc", "/a"} {
		s.acquire(a, 1, p, history.Exclusive, 0)
	}
	locks, more := s.Locks("/a/b", "", 0)
	require.False(t, more)
	require.Len(t, locks, 2)
	locks, more = s.Locks("/", "/a/b", 1)
	require.True(t, more)
	require.Equal(t, "/a/b-c", locks[0].Path)
	g, valid := s.ValidateGrant(a, 1, "/a", 5)
	require.True(t, valid)
	require.Equal(t, uint64(5), g.Token)
	_, valid = s.ValidateGrant(a, 2, "/a", 5)
	require.False(t, valid)
}

func TestApplyPanicsOnOutOfOrderEntry(t *testing.T) {
	s := newScriptedService(t, history.Limits{})
	require.Panics(t, func() { s.Apply(history.Entry{Index: 1, Term: 1}) })
}
