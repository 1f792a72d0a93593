package nodes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
)

func TestEmptyNodesWaitForInit(t *testing.T) {
	for _, size := range []int{1, 3} {
		inCluster(t, nodestest.Config{Nodes: size, SkipInit: true}, func(t *testing.T, c *nodestest.Cluster) {
			for range 2 { // the first request must not apply to the wiped disks
				settle(c, time.Minute)
				for _, name := range c.Names() {
					require.ErrorContains(t, c.Node(name).Ready(), "lockstep init")
					require.NoError(t, c.Node(name).Healthy(), "a supervisor must not restart a waiting node")
				}
				require.Nil(t, c.Node("n1").InitCluster(t.Context()))
				c.Leader()
				assert.Equal(t, lockstepv1.Code_CODE_MEMBERSHIP, c.Node("n1").InitCluster(t.Context()).GetCode())
				for _, name := range c.Names() {
					c.Crash(name)
					c.Exchange(name, nil)
				}
				for _, name := range c.Names() {
					c.Restart(name)
				}
			}
		})
	}
}
