package nodes_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/audit"
	"lockstep/nodes/nodestest"
)

// slowSearchAuditLog is an audit log whose searches take 10 ms.
type slowSearchAuditLog struct{ nodestest.MemoryAuditLog }

func (*slowSearchAuditLog) Search(ctx context.Context, _ audit.Query) (audit.SearchResult, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	<-ctx.Done()
	return audit.SearchResult{}, nil
}

func TestHistorySearchNotChargedForWaiting(t *testing.T) {
	withCluster(t, nodestest.Config{AuditLog: &slowSearchAuditLog{}, Latency: 20 * time.Millisecond},
		func(t *testing.T, c *nodestest.Cluster) {
			_, victim := setUpACL(t, c)
			var took time.Duration
			for range 20 { // uses up the burst
				began := c.Clocks().Mono.Now()
				require.NotNil(t, victim.opsStream.MustCall(historyFrame(&lockstepv1.ListHistory{Prefix: "/victim"})).GetHistory())
				took = c.Clocks().Mono.Since(began)
			}
			assert.InDelta(t, 0.6, took.Seconds(), 0.05, "three nodes work for 10 ms each, and the share is a twentieth")
		})
}

type timeoutSearchAuditLog struct {
	nodestest.MemoryAuditLog
	totalSearchTime atomic.Int64
}

func (a *timeoutSearchAuditLog) Search(ctx context.Context, q audit.Query) (audit.SearchResult, error) {
	limit := time.Second
	if q.Timeout > 0 {
		limit = min(limit, q.Timeout)
	}
	a.totalSearchTime.Add(int64(limit))
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	<-ctx.Done()
	return audit.SearchResult{NextPosition: q.StartPosition()}, nil
}

func historyFrame(m *lockstepv1.ListHistory) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: m}}
}

func TestLongHistorySearchesStayWithinCPUShare(t *testing.T) {
	log := new(timeoutSearchAuditLog)
	withCluster(t, nodestest.Config{AuditLog: log}, func(t *testing.T, c *nodestest.Cluster) {
		_, victim := setUpACL(t, c)
		began := c.Clocks().Mono.Now()
		for _, wait := range slices.Repeat([]time.Duration{-1, 0, 1, time.Hour}, 10) {
			require.NotNil(t, victim.opsStream.MustCall(historyFrame(&lockstepv1.ListHistory{
				Prefix: "/victim", TimeoutNs: int64(wait),
			})).GetHistory())
		}
		assert.Less(t, time.Duration(log.totalSearchTime.Load())/3, c.Clocks().Mono.Since(began)/15, "the work of each node")
	})
}
