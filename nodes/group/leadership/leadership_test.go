package leadership_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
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

const ttl = 10 * time.Second

func TestLeadershipBeginsWhenBecomeLeaderIsApplied(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setHoldCommits(true)
		s.setTermAndRole(2, true)
		assert.Nil(t, s.tracker.Current(), "elected, and not leading")
		entries := s.setHoldCommits(false)
		require.Len(t, entries, 1)
		s.commit(entries[0])
		require.NotNil(t, s.tracker.Current())
		assert.EqualValues(t, 2, s.tracker.Current().Term())
	})
}

// An entry in flight may be applied after the node has begun to stop.
func TestLeadershipBegunAfterShutdownIsClosed(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setHoldCommits(true)
		s.setTermAndRole(2, true)
		s.stopTracker()
		entries := s.setHoldCommits(false)
		require.Len(t, entries, 1)
		s.commit(entries[0])
		assert.Nil(t, s.tracker.Current())
		// synctest fails the test if the Leadership leaks a goroutine.
	})
}

// An entry proposed in one term may be committed in a later one (rule U10 in
// nodes/group/raftwire/DESIGN.md).
func TestBecomeLeaderIgnoredInLaterTerm(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setHoldCommits(true)
		s.setTermAndRole(2, true)
		s.setTermAndRole(3, false)
		entries := s.setHoldCommits(false)
		require.Len(t, entries, 1)
		s.commit(entries[0])
		assert.Nil(t, s.tracker.Current())
		s.setTermAndRole(4, true)
		assert.EqualValues(t, 4, s.tracker.Current().Term())
	})
}

func TestStaleLeaderDecisionsAreRejected(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		s.setHoldCommits(true)
		s.sleep(ttl / 4) // long enough for the leader to propose Unresponsive
		synctest.Wait()
		entries := s.setHoldCommits(false)
		require.Len(t, entries, 1)
		s.setTermAndRole(3, true)
		s.commit(entries[0])
		info, _ := s.findSession(id)
		assert.Zero(t, info.Unresponsive, "observed in term 2, committed in term 3")
	})
}

// Entries of a previous leader may be applied after this node's election. The state contains every
// committed entry only once the node's own BecomeLeader has been applied.
func TestStaleEntryDoesNotStartLeadership(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setHoldCommits(true)
		s.setTermAndRole(4, true)
		tick := replica.AppendEntry(nil, 3, engine.Batch{Commands: []engine.Command{&engine.Tick{Term: 3}}})
		s.mu.Lock()
		s.lastIndex++
		index := s.lastIndex
		s.mu.Unlock()
		s.replica.Apply(index, 3, tick)
		assert.Nil(t, s.tracker.Current())
		for _, e := range s.setHoldCommits(false) {
			s.commit(e)
		}
		assert.NotNil(t, s.tracker.Current())
	})
}

// A rejected Alive command does not clear the unresponsive time recorded in the log, so a later leader
// would still deduct that time from the TTL.
func TestRejectedAliveDoesNotAcknowledgeHeartbeat(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		s.sleep(3 * time.Second) // long enough to mark the session unresponsive
		s.setHoldCommits(true)
		done := make(chan error, 1)
		s.tracker.Current().HandleHeartbeats([]engine.SessionID{id},
			[]leadership.HeartbeatCallback{func(_ expiry.SessionState, err error) { done <- err }})
		synctest.Wait()
		entries := s.setHoldCommits(false)
		require.Len(t, entries, 1)
		s.setTermAndRole(4, true)
		s.commit(entries[0])
		require.ErrorIs(t, <-done, leadership.ErrLeadershipLost)
		info, _ := s.findSession(id)
		assert.Equal(t, engine.SessionJeopardy, info.State)
	})
}

func TestNewTermEndsLeadership(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		old := s.tracker.Current()
		s.mu.Lock()
		s.term = 3 // change the term without notifying the Tracker
		s.mu.Unlock()
		assert.False(t, old.IsStillLeader())
		assert.Nil(t, s.tracker.Current())
		done := make(chan error, 1)
		old.HandleHeartbeats([]engine.SessionID{id}, []leadership.HeartbeatCallback{func(_ expiry.SessionState, err error) { done <- err }})
		require.Error(t, <-done, "a deposed leader acknowledges nothing")
		w := make(outcomeWaiter, 1)
		if old.Submit(t.Context(), propose.Caller{Principal: "p"}, &engine.Tick{Term: 2}, w) == nil {
			require.ErrorIs(t, (<-w).err, propose.ErrNotProposed)
		}
	})
}

func TestSessionExpiresOneTTLAfterLastHeartbeat(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		s.sleep(3 * time.Second)
		state, err := s.sendHeartbeat(id)
		require.NoError(t, err)
		require.Equal(t, expiry.StateHealthy, state)
		s.sleep(ttl - time.Millisecond)
		synctest.Wait()
		assert.False(t, s.isSessionExpired(id))
		s.sleep(2 * time.Millisecond)
		synctest.Wait()
		assert.True(t, s.isSessionExpired(id))
		state, err = s.sendHeartbeat(id)
		require.NoError(t, err)
		assert.Equal(t, expiry.StateUnknown, state)
	})
}

func TestNewLeaderSubtractsUnresponsiveTimeFromTTL(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		s.sleep(6 * time.Second) // records two unresponsive periods of 2.5 s each
		synctest.Wait()
		info, _ := s.findSession(id)
		require.Equal(t, 5*time.Second, info.Unresponsive)
		s.setTermAndRole(3, true)
		s.sleep(5*time.Second - time.Millisecond)
		synctest.Wait()
		assert.False(t, s.isSessionExpired(id))
		s.sleep(2 * time.Millisecond)
		synctest.Wait()
		assert.True(t, s.isSessionExpired(id))
	})
}

func TestUnresponsiveSessionIsAcknowledgedOnlyAfterAlive(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		s.sleep(3 * time.Second)
		synctest.Wait()
		s.setHoldCommits(true)
		done := make(chan expiry.SessionState, 1)
		s.tracker.Current().HandleHeartbeats([]engine.SessionID{id},
			[]leadership.HeartbeatCallback{func(v expiry.SessionState, _ error) { done <- v }})
		s.sleep(time.Second)
		synctest.Wait()
		require.Empty(t, done, "Alive is not in the log yet")
		for _, e := range s.setHoldCommits(false) {
			s.commit(e)
		}
		assert.Equal(t, expiry.StateHealthy, <-done)
		info, _ := s.findSession(id)
		assert.Equal(t, engine.SessionAlive, info.State)
	})
}

func TestPendingHeartbeatsFailOnLeadershipLoss(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id, old := s.openSession(1), s.tracker.Current()
		s.sleep(3 * time.Second)
		synctest.Wait()
		s.setTermAndRole(3, false)
		done := make(chan error, 1)
		for range 10 {
			old.HandleHeartbeats([]engine.SessionID{id}, []leadership.HeartbeatCallback{func(_ expiry.SessionState, err error) { done <- err }})
			require.ErrorIs(t, <-done, propose.ErrNotProposed)
		}
	})
}

// Heartbeats for unknown or unresponsive sessions are cheap to send, so they must not fill the shared queues.
func TestHeartbeatMemoryIsBounded(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.voters = []string{"n1", "n2", "n3"} // the other voters never respond
		s.setTermAndRole(2, true)
		id, unresponsive := s.openSession(1), s.openSession(2)
		sendHeartbeats := func(session engine.SessionID, n int) (states chan expiry.SessionState) {
			states = make(chan expiry.SessionState, n)
			ids, done := make([]engine.SessionID, n), make([]leadership.HeartbeatCallback, n)
			for i := range n {
				ids[i], done[i] = session, func(state expiry.SessionState, _ error) { states <- state }
			}
			s.tracker.Current().HandleHeartbeats(ids, done)
			return states
		}
		sendHeartbeats(77, 2*quorum.DefaultConfig().MaxQueuedRequests)
		_, err := s.sendHeartbeat(id)
		require.ErrorIs(t, err, quorum.ErrNoQuorum, "not ErrQueueFull")

		s.sleep(3 * time.Second)
		s.setHoldCommits(true)
		before := s.tracker.Current().Stats().CommittedCommands
		states := sendHeartbeats(unresponsive, 1000)
		synctest.Wait()
		for _, e := range s.setHoldCommits(false) {
			s.commit(e)
		}
		synctest.Wait()
		assert.Less(t, s.tracker.Current().Stats().CommittedCommands-before, uint64(10))
		require.Len(t, states, 1000)
		healthy := 0
		for range 1000 {
			if <-states == expiry.StateHealthy {
				healthy++
			}
		}
		assert.Positive(t, healthy)
	})
}

func TestTickProposedAtDeadline(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		w := make(outcomeWaiter, 1)
		require.NoError(t, s.tracker.Current().Submit(t.Context(), propose.Caller{Principal: "p"}, &engine.Acquire{
			Request: engine.Request{Session: id, Sequence: 1},
			Owner:   1, Path: "/a", Mode: engine.Exclusive, Hold: 1500 * time.Millisecond,
		}, w))
		require.IsType(t, &engine.Granted{}, (<-w).result)
		before := s.replica.AppliedIndex()
		s.sleep(1100 * time.Millisecond)
		synctest.Wait()
		assert.Greater(t, s.replica.AppliedIndex(), before, "at least one entry a second while a deadline is pending")
		held := func() bool {
			ok := false
			s.replica.WithReadLock(func(e *engine.Engine) { _, ok = e.FindGrant("/a", id, 1) })
			return ok
		}
		s.sleep(399 * time.Millisecond)
		synctest.Wait()
		assert.True(t, held(), "never early")
		s.sleep(2 * time.Millisecond)
		synctest.Wait()
		assert.False(t, held(), "promptly")
	})
}

func TestExpiryIsProposedAgainWhenRaftRejectsIt(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		s.sleep(ttl - time.Second)
		synctest.Wait()
		s.setProposeError(raftwire.ErrNotLeader) // simulate a failed leadership transfer
		s.sleep(2 * time.Second)
		synctest.Wait()
		require.False(t, s.isSessionExpired(id))
		s.setProposeError(nil)
		s.sleep(200 * time.Millisecond)
		synctest.Wait()
		assert.True(t, s.isSessionExpired(id), "expiring sessions must not stay forever")
	})
}

func TestBecomeLeaderIsRetriedInSameTerm(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setProposeError(raftwire.ErrNotLeader)
		s.setTermAndRole(2, true)
		require.Nil(t, s.tracker.Current())
		s.setProposeError(nil)
		s.sleep(500 * time.Millisecond)
		synctest.Wait()
		assert.NotNil(t, s.tracker.Current())
	})
}

// A new leader resumes log time from the last entry. A batch that was timestamped in an earlier term
// must not advance it.
func TestStaleTimestampDoesNotAdvanceLogTime(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		s.openSession(1)
		s.sleep(time.Hour)
		s.setHoldCommits(true)
		w := make(outcomeWaiter, 1)
		require.NoError(t, s.tracker.Current().Submit(t.Context(), propose.Caller{Principal: "p"},
			&engine.OpenSession{SecretHash: [32]byte{2}, TTL: ttl, Grace: ttl * 2 / 5, Principal: "p"}, w))
		synctest.Wait()
		entries := s.setHoldCommits(false)
		var before engine.LogTime
		s.replica.WithReadLock(func(e *engine.Engine) { before = e.Time() })
		s.setTermAndRole(3, false)
		for _, e := range entries {
			s.commit(e)
		}
		s.replica.WithReadLock(func(e *engine.Engine) { assert.Equal(t, before, e.Time()) })
	})
}

func (r *fakeRaft) sleep(d time.Duration) {
	r.t.Helper()
	<-clocks.AllMonotonic().Mono.After(d)
	synctest.Wait()
}
