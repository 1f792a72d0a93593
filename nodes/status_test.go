package nodes_test

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
)

type closableLog struct {
	*memstore.Store
	closed *atomic.Bool
}

func (l closableLog) FirstIndex() (uint64, error) {
	if l.closed.Load() {
		return 0, errors.New("closed")
	}
	return l.Store.FirstIndex()
}

// A status request during shutdown must not be mistaken for a disk failure.
func TestStatusAfterLogCloseDoesNotHalt(t *testing.T) {
	closed := new(atomic.Bool)
	cfg := nodestest.Config{NodeCount: 1, NewStores: func(string) raftwire.Stores {
		store := memstore.New()
		return raftwire.Stores{Log: closableLog{store, closed}, Stable: store, Snapshots: store}
	}}
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		node := c.Node(c.AwaitLeader())
		c.Shutdown("n1")
		closed.Store(true)
		assert.Equal(t, "n1", node.Status().GetNode())
		assert.False(t, node.Stats().IsServingAsLeader)
		assert.Error(t, node.CheckLiveness())
	})
}
