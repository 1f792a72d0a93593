package leadership_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/expiry"
	"lockstep/nodes/group/replica"
)

// terms returns what the session's client would be offered.
func (s *fakeRaft) terms(id engine.SessionID) (offer expiry.Terms, sound bool) {
	s.replica.Read(func(e *engine.Engine) {
		info, _ := e.Session(id)
		offer, sound = s.tracker.Current().Terms(&info)
	})
	synctest.Wait()
	return offer, sound
}

// beatSlowly sends a heartbeat for a silent session and delays its acknowledgement by the given
// time.
func (s *fakeRaft) beatSlowly(id engine.SessionID, by time.Duration) {
	s.t.Helper()
	info, _ := s.session(id)
	s.pass(info.TTL * 3 / 10)
	s.hold(true)
	done := make(chan error, 1)
	go func() {
		_, err := s.beat(id)
		done <- err
	}()
	s.pass(by)
	for _, e := range s.hold(false) {
		s.commit(e)
	}
	require.NoError(s.t, <-done)
}

func TestLongerTTLCountsFromTheLastHeartbeat(t *testing.T) {
	play(t, func(t *testing.T, s *fakeRaft) {
		s.become(2, true)
		id := s.open(1)
		_, sound := s.terms(id)
		require.True(t, sound)
		info, _ := s.session(id)
		require.Equal(t, ttl, info.TTL, "nothing took long")

		s.beatSlowly(id, time.Second)
		offer, sound := s.terms(id)
		assert.Zero(t, offer)
		assert.True(t, sound)
		info, _ = s.session(id)
		assert.Equal(t, 2*ttl, info.TTL)
		assert.Equal(t, 2*ttl*2/5, info.Grace)
		s.pass(2*ttl - time.Second - time.Millisecond) // the heartbeat arrived a second ago
		assert.False(t, s.over(id))
		s.pass(2 * time.Millisecond)
		assert.True(t, s.over(id))
	})
}

// The longer TTL may be committed before the session's expiry, which was decided by the shorter
// TTL. A client that learned the longer TTL would consider its locks valid for too long.
func TestExpiringSessionIsToldOfNoLongerTTL(t *testing.T) {
	play(t, func(t *testing.T, s *fakeRaft) {
		s.become(2, true)
		id := s.open(1)
		s.beatSlowly(id, time.Second)
		s.hold(true)
		_, sound := s.terms(id)
		require.True(t, sound)
		s.pass(ttl)
		flight := s.hold(false)
		require.NotEmpty(t, flight)
		s.hold(true)
		s.commit(flight[0])
		info, _ := s.session(id)
		require.Equal(t, 2*ttl, info.TTL)
		require.Equal(t, engine.SessionAlive, info.State, "its end is still to be committed")
		_, sound = s.terms(id)
		assert.False(t, sound)
		for _, e := range s.hold(false) {
			s.commit(e)
		}
	})
}

// While a Lengthen is pending, further heartbeats must not propose it again, because that would add
// load.
func TestLongerTTLIsProposedOnce(t *testing.T) {
	play(t, func(t *testing.T, s *fakeRaft) {
		s.become(2, true)
		id := s.open(1)
		s.beatSlowly(id, time.Second)
		s.hold(true)
		for range 3 {
			_, sound := s.terms(id)
			require.True(t, sound)
		}
		var proposed []engine.Command
		for flight := s.hold(true); len(flight) > 0; flight = s.hold(true) {
			for _, one := range flight {
				e, err := replica.DecodeEntry(1, 2, one.data)
				require.NoError(t, err)
				proposed = append(proposed, e.Commands...)
				s.commit(one)
			}
			synctest.Wait()
		}
		require.Len(t, proposed, 1)
		require.IsType(t, &engine.Lengthen{}, proposed[0])
		info, _ := s.session(id)
		require.Equal(t, 2*ttl, info.TTL)

		s.hold(false)
		s.beatSlowly(id, 3*time.Second)
		s.terms(id)
		info, _ = s.session(id)
		require.Equal(t, 4*ttl, info.TTL)
	})
}
