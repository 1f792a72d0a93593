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
		for who, identity := range map[string]simnet.Identity{
			"a member": simnet.NodeIdentity("n3"), "a client": {Principal: "ops"}, "a stranger": {Principal: "node/n3", Node: "n3", Untrusted: true},
		} {
			run := ask(t.Context(), c.Net().AddHost(who, identity), &lockstepv1.Hello{Cluster: nodestest.DefaultClusterName, FromNode: identity.Node}, addresses)
			for _, node := range []string{"n1", "n2"} {
				assert.Contains(t, run, node, who)
				assert.Equal(t, who == "a member", run[node].Rejects == "", "%s: %+v", who, run[node])
				assert.Equal(t, who == "a member", run[node].Index > 0, "%s: %+v", who, run[node])
			}
			assert.NotContains(t, run, "n3", "n3 is unresponsive")
			assert.Equal(t, who == "a stranger", run["n4"].Rejects != "", "another node responds at that address")
		}
	})
}
