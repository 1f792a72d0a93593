package election_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/election"
)

func TestOneLeaderAtEachStep(t *testing.T) {
	clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
		var latest atomic.Pointer[context.Context]
		var terms atomic.Int32
		campaign := func(ctx context.Context, c *client.Client, work func() bool) error {
			return election.Run(ctx, c, electionPath, func(ctx context.Context, _ *client.Grant) error {
				if before := latest.Swap(&ctx); before != nil {
					assert.Error(t, (*before).Err(), "two processes lead")
				}
				terms.Add(1)
				work()
				return nil
			})
		}
		r.Run(func(ctx context.Context) { _ = campaign(ctx, r.Holder, r.SimulateWork) }, func(ctx context.Context) {
			require.NoError(t, campaign(ctx, r.HealthyClient, func() bool { return true }))
		})
		if r.HolderSurvives() {
			assert.EqualValues(t, 2, terms.Load())
		}
	})
}
