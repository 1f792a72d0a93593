package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestTakeOver(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		s.takeoverWait = 3 * time.Second
		old := s.connect(t, "c1").session(t)
		lock := old.Lock("/a", WithOwner(7))
		g := acquired(t, lock)
		acquired(t, lock)
		waiting := inBackground(t.Context(), old.Lock("/b"))
		_ = (<-waiting).grant
		stuck := inBackground(t.Context(), old.Lock("/a"))

		heir, err := s.connect(t, "c2").TakeOver(t.Context(), old.Credential())
		require.NoError(t, err)
		require.ErrorIs(t, (<-stuck).err, ReasonTakenOver)
		assert.False(t, g.Held(), "the old process stops at once")
		assert.Equal(t, StateExpired, old.State())
		assert.Equal(t, StateAlive, heir.State())
		assert.Equal(t, old.ID(), heir.ID())
		synctest.Wait()
		assert.Zero(t, s.waiters("/a"), "what the old process waited for is withdrawn")

		grants := heir.Grants()
		require.Len(t, grants, 3, "one for each acquisition")
		assert.Equal(t, g.Token(), grants[0].Token())
		assert.True(t, grants[0].Held())
		began := mono.Now()
		for _, g := range grants {
			require.NoError(t, g.Release(t.Context()))
		}
		assert.GreaterOrEqual(t, mono.Since(began), 2*time.Second, "the takeover wait")
		assert.Zero(t, s.holders("/a"))
		assert.NotEqual(t, lock.Owner(), heir.Lock("/a").Owner())
	})
}

// A request of the old process may be granted before the new one has withdrawn it. The session then
// holds that grant, because otherwise nobody would ever release it.
func TestTakeOverHasWhatIsGrantedMeanwhile(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c := s.connect(t, "c1")
		other, old := c.session(t), c.session(t)
		acquired(t, other.Lock("/a"))
		stuck := inBackground(t.Context(), old.Lock("/a"))
		pass(time.Second)
		s.with(func() {
			s.swallow = func(f *lockstepv1.NodeFrame) bool {
				if f.GetSessionState() != nil {
					s.swallow = nil
					s.sessions[uint64(old.ID())].on.send(f) // the grant comes after the state
					s.expire(s.sessions[uint64(other.ID())], lockstepv1.EndReason_END_REASON_SESSION_EXPIRED)
				}
				return s.swallow == nil
			}
		})
		heir, err := s.connect(t, "c2").TakeOver(t.Context(), old.Credential())
		require.NoError(t, err)
		require.ErrorIs(t, (<-stuck).err, ReasonTakenOver)
		require.Len(t, heir.Grants(), 1)
		require.NoError(t, heir.Grants()[0].Release(t.Context()))
		assert.Zero(t, s.holders("/a"))
	})
}

// A process may take over its own session. If the event is lost, nobody tells the old Session that
// it is over, and its waiting requests would wait forever.
func TestTakeOverInTheSameProcess(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c := s.connect(t, "c")
		old := c.session(t)
		g := acquired(t, old.Lock("/a"))
		stuck := inBackground(t.Context(), old.Lock("/a"))
		pass(time.Second)
		s.with(func() { s.mute = true })
		heir, err := c.TakeOver(t.Context(), old.Credential())
		require.NoError(t, err)
		pass(30 * time.Second)
		select {
		case o := <-stuck:
			require.ErrorIs(t, o.err, ReasonTakenOver)
		default:
			require.Fail(t, "it waits forever")
		}
		assert.Equal(t, StateExpired, old.State())
		assert.False(t, g.Held())
		assert.Equal(t, StateAlive, heir.State())
		require.Len(t, heir.Grants(), 1)
		assert.True(t, heir.Grants()[0].Held())
	})
}

// An abandoned take-over must not keep the session alive. Otherwise a session that nobody has a
// handle on would hold its locks forever.
func TestTakeOverThatNobodyWaitedFor(t *testing.T) {
	for name, lost := range map[string]func(*lockstepv1.NodeFrame) bool{
		"the answer is late": func(f *lockstepv1.NodeFrame) bool { return f.GetSessionTakenOver() != nil },
		"its state is late":  func(f *lockstepv1.NodeFrame) bool { return f.GetSessionState() != nil },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T) {
				s := newService(t, "n1")
				old, c := s.connect(t, "c1").session(t, WithTTL(time.Minute)), s.connect(t, "c2")
				g := acquired(t, old.Lock("/a"))
				s.with(func() { s.swallow = lost })
				ctx, cancel := clockwork.WithTimeout(t.Context(), mono, time.Second)
				defer cancel()
				_, err := c.TakeOver(ctx, old.Credential())
				require.ErrorIs(t, err, ErrUnavailable)
				require.ErrorIs(t, err, ErrOutcomeUnknown)
				beats := 0
				s.with(func() {
					s.swallow = nil
					s.beat = func(r *lockstepv1.SendHeartbeats) bool { beats += len(r.GetHeartbeats()); return true }
				})
				s.net.CutConnections("c2", "n1") // so that the dropped request is sent again
				pass(30 * time.Second)
				assert.Zero(t, beats)
				assert.Equal(t, 1, s.holders("/a"), "nor was it ended")
				heir, err := c.TakeOver(t.Context(), old.Credential())
				require.NoError(t, err, "it may be taken over again")
				require.Len(t, heir.Grants(), 1)
				assert.Equal(t, g.Token(), heir.Grants()[0].Token())
			})
		})
	}
}

func TestTakeOverRefusesWrongCredentials(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c := s.connect(t, "c")
		right := c.session(t).Credential()
		for name, test := range map[string]struct {
			change func(*Credential)
			want   error
		}{
			"secret":  {func(c *Credential) { c.Secret = []byte("wrong") }, ErrNotPermitted},
			"session": {func(c *Credential) { c.Session = 99 }, ErrSessionExpired},
			"nothing": {func(c *Credential) { *c = Credential{} }, ErrInvalid},
			"epoch":   {func(c *Credential) { c.Epoch-- }, ReasonNewEpoch},
		} {
			credential := right
			test.change(&credential)
			_, err := c.TakeOver(t.Context(), credential)
			require.ErrorIs(t, err, test.want, name)
		}
	})
}

func TestLeaveKeepsTheGrantsForTheHeir(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		old := s.connect(t, "c1").session(t)
		g := acquired(t, old.Lock("/a"))
		require.NoError(t, old.Leave(t.Context()))
		assert.False(t, g.Held())
		heir, err := s.connect(t, "c2").TakeOver(t.Context(), old.Credential())
		require.NoError(t, err)
		require.Len(t, heir.Grants(), 1)
		assert.True(t, heir.Grants()[0].Held())
	})
}

// A session that its process has left no longer sends requests that were made while no node could
// be reached.
func TestLeaveDropsWhatNobodyHasHeardOf(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		old := s.connect(t, "c1").session(t, WithTTL(time.Minute))
		s.net.Cut("c1", "n1")
		s.net.Cut("n1", "c1")
		s.net.CutConnections("c1", "n1")
		pass(time.Second)
		acquiring := make(chan error, maxOutstanding+1)
		for range maxOutstanding + 1 { // one more than the window allows
			go func() {
				_, err := old.Lock("/a", WithOwner(7)).Acquire(context.Background())
				acquiring <- err
			}()
		}
		pass(time.Second)
		leaving := make(chan error, 1)
		go func() { leaving <- old.Leave(context.Background()) }()
		pass(time.Second)
		for range maxOutstanding + 1 {
			require.ErrorIs(t, <-acquiring, ErrSessionExpired)
		}
		s.net.Join("c1", "n1")
		s.net.Join("n1", "c1")
		require.NoError(t, <-leaving)
		assert.Zero(t, s.holders("/a"))
		s.exactlyOnce(t)
	})
}
