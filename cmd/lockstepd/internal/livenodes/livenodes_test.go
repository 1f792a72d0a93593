//go:build unix

package livenodes

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
	"lockstep/transport/simnet"
)

// Starting a new epoch while a majority is running causes a split brain, so any response must be
// treated as a live node.
func TestRejectingNodeIsLive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodestest.Start(t, nodestest.Config{})
		defer c.Stop()
		c.AwaitLeader()
		c.Crash("n3")
		addresses := map[string]string{"n1": c.Address("n1"), "n2": c.Address("n2"), "n3": c.Address("n3"), "n4": c.Address("n1")}
		for caller, identity := range map[string]simnet.Identity{
			"a member": simnet.NodeIdentity("n3"), "a client": {Principal: "ops"}, "a stranger": {Principal: "node/n3", Node: "n3", Untrusted: true},
		} {
			liveNodes := probeNodes(t.Context(), c.Net().AddHost(caller, identity),
				&lockstepv1.Hello{Cluster: nodestest.DefaultClusterName, FromNode: identity.Node}, addresses)
			for _, node := range []string{"n1", "n2"} {
				assert.Contains(t, liveNodes, node, caller)
				assert.Equal(t, caller == "a member", liveNodes[node].RejectionReason == "", "%s: %+v", caller, liveNodes[node])
				assert.Equal(t, caller == "a member", liveNodes[node].LastLogIndex > 0, "%s: %+v", caller, liveNodes[node])
			}
			assert.NotContains(t, liveNodes, "n3", "n3 is unresponsive")
			assert.Equal(t, caller == "a stranger", liveNodes["n4"].RejectionReason != "", "another node responds at that address")
		}
	})
}
