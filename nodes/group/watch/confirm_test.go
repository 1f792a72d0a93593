package watch_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/group/watch"
)

func TestConfirmationFollowsItsEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, err := watch.New(watch.DefaultConfig())
		require.NoError(t, err)
		proofs := make(chan *lockstepv1.Problem)
		c := connectAs(t, hub, watch.Deps{
			Operator: func() bool { return false }, Clock: clockwork.NewRealClock(), ACL: func() *authz.ACL { return nil },
			ACLVersion: func() uint64 { return 7 }, Confirm: func(time.Duration) *lockstepv1.Problem { return <-proofs },
		})
		c.held = make(chan struct{}, 1)
		c.held <- struct{}{}
		c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/"})
		c.started(1)
		for range 2 {
			c.send(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Confirm{Confirm: &lockstepv1.ConfirmWatches{}}})
		}
		synctest.Wait()

		// The node catches up with far more events than the stream sends at once.
		events := make([]engine.Event, 30_000)
		for i := range events {
			events[i] = engine.Event{
				Kind: engine.EventGranted, Path: fmt.Sprint("/", i), Position: engine.Position{Index: 1, Ordinal: uint32(i + 1)},
			}
		}
		hub.Applied(nil, &replica.Applied{Outcome: engine.ApplyResult{Events: events}})
		proofs <- nil
		synctest.Wait()
		close(c.held)
		proofs <- &lockstepv1.Problem{Detail: "no leader"}
		c.events(1, len(events))
		require.EqualValues(t, 7, c.next().GetConfirmed().GetAclVersion())
		require.Equal(t, "no leader", c.next().GetUnconfirmed().GetDetail())
	})
}
