package client

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Invalid options are rejected, not adjusted or ignored, regardless of their order.
func TestInapplicableOptionsAreRejected(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "a")
		session := c.openSession(t)
		g := mustAcquireLock(t, session.Lock("/held"))
		s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
			t.Errorf("the service was asked: %v", f)
			return false
		}
		acquire := func(opts ...LockOption) error {
			_, err := session.Lock("/a", opts...).TryAcquire(t.Context())
			return err
		}
		together := func(requested ...LockRequest) error {
			_, err := session.Locks(requested).TryAcquire(t.Context())
			return err
		}
		write := func(opts ...ValueOption) error {
			_, err := session.SetValue(t.Context(), "/held", []byte("x"), opts...)
			return err
		}
		_, gracelessErr := c.NewSession(t.Context(), WithGrace(0))
		_, ownWriteErr := g.SetValue(t.Context(), nil, ForToken(g.Token()+1))
		for name, err := range map[string]error{
			"a mode, then permits":       acquire(WithMode(ModeShared), WithPermits(1, 3)),
			"permits, then a mode":       acquire(WithPermits(1, 3), WithMode(ModeShared)),
			"an owner of the client's":   acquire(WithOwner(1 << 40)),
			"the client's next owner":    acquire(WithOwner(session.Lock("/b").Owner() + 100)),
			"no owner":                   acquire(WithOwner(0)),
			"a hold of no time":          acquire(WithHold(0)),
			"one of several, with both":  together(LockRequest{Path: "/a", Mode: ModeShared, Permits: 1, TotalPermits: 3}),
			"a conversion with priority": g.Convert(t.Context(), ModeShared, WithPriority(1)),
			"a grace period of no time":  gracelessErr,
			"a write for no grant":       write(ForToken(0)),
			"a write for two grants":     write(ForToken(g.Token()), ForToken(g.Token()+1)),
			"a holder's for another":     ownWriteErr,
		} {
			var e *Error
			if assert.ErrorIs(t, err, ErrInvalid, name) && assert.True(t, errors.As(err, &e), name) {
				assert.NotEmpty(t, e.Detail, name)
			}
		}
		s.dropRequest = nil
	})
}

func TestWithOwnerRequiresSameClient(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "a")
		session := c.openSession(t)
		first := session.Lock("/a")
		for _, owner := range []OwnerID{1, firstAutoOwnerID - 1, first.Owner(), c.NewOwner()} {
			g, err := session.Lock("/a", WithOwner(owner), WithWait(time.Second)).Acquire(t.Context())
			require.NoError(t, err)
			assert.Equal(t, owner, g.Owner())
			require.NoError(t, g.Release(t.Context()))
		}
	})
}
