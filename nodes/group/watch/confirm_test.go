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

func TestConfirmationIsSentAfterPendingEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, err := watch.New(watch.DefaultConfig())
		require.NoError(t, err)
		confirmResults := make(chan *lockstepv1.Problem)
		c := connectWithDeps(t, hub, watch.Deps{
			IsOperator: func() bool { return false }, Clock: clockwork.NewRealClock(), ACL: func() *authz.ACL { return nil },
			ACLVersion: func() uint64 { return 7 }, ConfirmUpToDate: func(time.Duration) *lockstepv1.Problem { return <-confirmResults },
		})
		c.unblockWritesCh = make(chan struct{}, 1)
		c.unblockWritesCh <- struct{}{}
		c.startWatch(&lockstepv1.StartWatch{Watch: 1, Prefix: "/"})
		c.requireStarted(1)
		for range 2 {
			c.sendRequest(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Confirm{Confirm: &lockstepv1.ConfirmWatches{}}})
		}
		synctest.Wait()

		// The node catches up with far more events than the stream sends at once.
		events := make([]engine.Event, 30_000)
		for i := range events {
			events[i] = engine.Event{
				Kind: engine.EventGranted, Path: fmt.Sprint("/", i), Position: engine.Position{Index: 1, Ordinal: uint32(i + 1)},
			}
		}
		hub.OnApply(nil, &replica.AppliedEntry{Outcome: engine.ApplyResult{Events: events}})
		confirmResults <- nil
		synctest.Wait()
		close(c.unblockWritesCh)
		confirmResults <- &lockstepv1.Problem{Detail: "no leader"}
		c.readEventPaths(1, len(events))
		require.EqualValues(t, 7, c.nextFrame().GetConfirmed().GetAclVersion())
		require.Equal(t, "no leader", c.nextFrame().GetUnconfirmed().GetDetail())
	})
}
