package lockcmd

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/client/clienttest"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/nodes/nodestest"
)

func TestWaiterRetriesAcrossSlowRangeMove(t *testing.T) {
	const stall = 13 * time.Second // longer than the request timeout
	for name, tc := range map[string]struct {
		flags          lockFlags
		drain, handoff time.Duration
		want           error
	}{
		"unlimited wait":         {handoff: stall},
		"long wait":              {flags: lockFlags{maxWait: time.Minute, hasMaxWait: true}, handoff: stall},
		"short wait":             {flags: lockFlags{maxWait: time.Second, hasMaxWait: true}, handoff: stall, want: client.ReasonMoving},
		"try":                    {flags: lockFlags{tryOnly: true}, handoff: stall, want: client.ReasonMoving},
		"last attempt of --skip": {flags: lockFlags{skipIfHeld: true, maxWait: time.Second, hasMaxWait: true}, drain: stall},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, clusters := t.Context(), clienttest.StartFederation(t, nodestest.Config{NodeCount: 1}, "a", "b")
				c, _ := clusters.Clusters["a"].Connect(t)
				given, moved := make(chan struct{}), make(chan error, 1)
				opts := federation.MoveOptions{OnProgress: func(s federation.Step) {
					if s.Phase == federation.PhaseTransferred {
						close(given)
						cli.Sleep(ctx, tc.handoff)
					}
				}}
				connectCtx, cancel := tc.flags.connectContext(ctx)
				defer cancel()
				err := tc.flags.withOwningCluster(ctx, connectCtx, c, "/x/1",
					func(connectCtx context.Context, owner *client.Cluster, _ lockFlags) error {
						if owner.Name() == "b" {
							return connectCtx.Err()
						}
						cli.Sleep(ctx, tc.drain)
						go func() { moved <- clusters.Operator.Move(ctx, routes.Range{Prefix: "/x"}, "b", opts) }()
						<-given
						return client.ReasonMoved
					})
				require.NoError(t, <-moved)
				assert.ErrorIs(t, err, tc.want)
			})
		})
	}
}
