package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestServiceLengthensAndShortensTheTTL(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "a").session(t)
		events := session.Events()
		require.Equal(t, StateAlive, (<-events).State)
		g := acquired(t, session.Lock("/a"))
		x := s.sessions[uint64(session.ID())]
		s.with(func() { s.retime(x, int64(time.Minute), int64(24*time.Second)) })
		pass(10 * time.Second)
		require.Equal(t, time.Minute, session.TTL())
		require.Greater(t, mono.Until(g.HeldUntil()), 20*time.Second, "validity lasts longer, too")

		// The client uses the shorter TTL before the service learns of it.
		s.with(func() {
			x.offered = 10 * time.Second
			s.intercept = func(f *lockstepv1.ClientFrame) bool {
				if f.GetShortenTtl() != nil {
					assert.Equal(t, 10*time.Second, session.TTL())
					assert.LessOrEqual(t, mono.Until(g.HeldUntil()), 6*time.Second)
				}
				return false
			}
		})
		pass(15 * time.Second)
		require.Equal(t, 10*time.Second, session.TTL())
		s.with(func() {
			assert.EqualValues(t, 10*time.Second, x.info.GetTtlNs())
			assert.EqualValues(t, 2, x.ttlVersion)
		})
		pass(10 * time.Second)
		assert.True(t, g.Held())
		assert.Empty(t, events, "the session was always valid")
	})
}

func TestTTLThatIsLengthenedAgainMeanwhileStays(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "a").session(t)
		x := s.sessions[uint64(session.ID())]
		s.with(func() { s.retime(x, int64(time.Minute), int64(24*time.Second)) })
		pass(10 * time.Second)
		s.with(func() {
			x.offered = 10 * time.Second
			s.intercept = func(f *lockstepv1.ClientFrame) bool {
				if f.GetShortenTtl() != nil {
					s.retime(x, int64(2*time.Minute), int64(48*time.Second))
					x.offered, s.intercept = 0, nil
				}
				return false
			}
		})
		pass(30 * time.Second)
		assert.Equal(t, 2*time.Minute, session.TTL())
	})
}

// The client uses an offer before the service does, which is safe only if the TTL becomes shorter.
func TestOfferThatIsNotShorterIsIgnored(t *testing.T) {
	for _, offered := range []time.Duration{time.Minute, time.Hour} {
		l := lifetime{ttl: time.Minute}
		assert.False(t, l.retime(&lockstepv1.HeartbeatResult{OfferedTtlNs: int64(offered)}))
		assert.Equal(t, time.Minute, l.ttl)
	}
}
