package client

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// The grant is converted and then expires. The client discovers both from a state fetch.
func TestConvertEndedGrant(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		g := mustAcquireLock(t, s.connect(t, "a").openSession(t).Lock("/a"))
		s.withMutex(func() {
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
				if f.GetConvert() == nil {
					return false
				}
				before := s.findGrant("/a", f.GetConvert().GetToken())
				x := s.sessions[before.GetSession()]
				converted := &lockstepv1.Grant{
					Path: "/a", Session: before.GetSession(), Owner: before.GetOwner(), Mode: lockstepv1.Mode_MODE_SHARED,
					Token: before.GetToken() + 1, Floor: before.GetToken(), FirstToken: before.GetToken(), HoldCount: 1,
				}
				x.responses[f.GetConvert().GetHeader().GetSequence()] = &lockstepv1.NodeFrame{
					Sequence: f.GetConvert().GetHeader().GetSequence(),
					Body:     &lockstepv1.NodeFrame_Granted{Granted: &lockstepv1.Granted{Grant: converted, Position: s.nextPosition()}},
				}
				s.dropEvents = true
				s.endGrant(before, lockstepv1.EndReason_END_REASON_HOLD_EXPIRED)
				return true
			}
		})
		err := g.Downgrade(t.Context())
		require.ErrorIs(t, err, ErrLost)
		require.ErrorContains(t, err, "has since ended")
		assert.False(t, g.Held())
	})
}
