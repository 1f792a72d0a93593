package nodes_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/audit"
	"lockstep/nodes/nodestest"
)

// slowAudit is an audit log whose searches take 10 ms.
type slowAudit struct{ nodestest.Notes }

func (*slowAudit) Search(ctx context.Context, _ audit.Query) (audit.Found, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	<-ctx.Done()
	return audit.Found{}, nil
}

func TestSearchOfTheHistoryCostsWorkAndNotWaiting(t *testing.T) {
	inCluster(t, nodestest.Config{Audit: &slowAudit{}, Latency: 20 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
		_, victim := governed(t, c)
		var took time.Duration
		for range 20 { // uses up the burst
			began := c.Clocks().Mono.Now()
			history := &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/victim"}}
			require.NotNil(t, victim.ops.Must(&lockstepv1.ClientFrame{Body: history}).GetHistory())
			took = c.Clocks().Mono.Since(began)
		}
		assert.InDelta(t, 0.6, took.Seconds(), 0.05, "three nodes work for 10 ms each, and the share is a twentieth")
	})
}
