package fence_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/fence"
)

// Two processes increment a counter. The lock serializes them, and the fence rejects a late write from
// a paused process.
func TestCriticalSectionAtEachStep(t *testing.T) {
	clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
		guard, counter, writes := fence.New(new(fence.Memory)), 0, 0
		increment := func(ctx context.Context, c *client.Client, work func() bool) error {
			return c.Do(ctx, "/counter", func(_ context.Context, g *client.Grant) error { // ignore the context, like a paused process
				var read int
				err := guard.Do(ctx, g.Path(), g.Token(), g.Floor(), func(context.Context) error {
					read = counter
					return nil
				})
				if err != nil || !work() {
					return err
				}
				return guard.Do(ctx, g.Path(), g.Token(), g.Floor(), func(context.Context) error {
					counter, writes = read+1, writes+1
					return nil
				})
			})
		}
		r.Run(func(ctx context.Context) { _ = increment(ctx, r.Holder, r.SimulateWork) }, func(ctx context.Context) {
			_ = increment(ctx, r.HealthyClient, func() bool { return true })
		})
		assert.Positive(t, writes)
		assert.Equal(t, writes, counter, "an update is lost")
		if r.HolderSurvives() {
			assert.Equal(t, 2, writes)
		}
	})
}
