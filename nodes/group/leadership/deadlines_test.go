package leadership_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/propose"
	"lockstep/transport/clocks"
)

// commitCommand commits a command while the deadline loop is asleep.
func (r *fakeRaft) commitCommand(c engine.Command) engine.Result {
	r.t.Helper()
	synctest.Wait()
	defer synctest.Wait()
	w := make(outcomeWaiter, 1)
	require.NoError(r.t, r.tracker.Current().Submit(r.t.Context(), propose.Caller{Principal: "p"}, c, w))
	return (<-w).result
}

func TestEarlierDeadlineWakesDeadlineLoop(t *testing.T) {
	runWithTracker(t, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		id := s.openSession(1)
		require.IsType(t, &engine.Granted{}, s.commitCommand(&engine.Acquire{
			Request: engine.Request{Session: id, Sequence: 1},
			Owner:   1, Path: "/a", Mode: engine.Exclusive, Hold: 100 * time.Millisecond,
		}))
		s.sleep(101 * time.Millisecond)
		var held bool
		s.replica.WithReadLock(func(e *engine.Engine) { _, held = e.FindGrant("/a", id, 1) })
		require.False(t, held)
	})
}

// The expiry table must schedule a check for the session even if a lease expires first. Otherwise it
// cannot detect that the leader stalled.
func TestStallExtendsLaterDeadlines(t *testing.T) {
	clockSet, mono := clocks.AllMonotonic(), clockwork.NewFakeClock()
	clockSet.Mono = mono
	runWithTrackerClocks(t, clockSet, func(t *testing.T, s *fakeRaft) {
		s.setTermAndRole(2, true)
		require.IsType(t, &engine.Keys{}, s.commitCommand(&engine.ChangeKeys{
			SecretHash: [32]byte{9}, Principal: "p", Keys: []engine.KeyChange{{Path: "/a", Action: engine.KeyPut, Hold: time.Hour}},
		}))
		id := s.openSession(1)
		synctest.Wait()
		mono.Advance(2 * ttl)
		synctest.Wait()
		require.False(t, s.isSessionExpired(id))
	})
}
