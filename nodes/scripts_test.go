package nodes_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
)

func scriptFrame(m *lockstepv1.ShareScript) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ShareScript{ShareScript: m}}
}

func TestScriptsAreSharedByNodesAndNotByPrincipals(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		get := func(h gatewayClient) string {
			return string(h.mustHandle(scriptFrame(&lockstepv1.ShareScript{Sha1: "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"})).GetScript().GetText())
		}
		newGatewayClient(t, c, node, "p").mustHandle(scriptFrame(&lockstepv1.ShareScript{Text: []byte("return 1")}))
		own, other := newGatewayClient(t, c, c.AwaitLeader(), "p"), newGatewayClient(t, c, node, "q")
		assert.Empty(t, get(other))
		large := make([]byte, serve.MaxScriptBytes)
		for range 70 { // exceeds the total cache size
			large[0]++
			other.mustHandle(scriptFrame(&lockstepv1.ShareScript{Text: large}))
		}
		assert.Equal(t, lockstepv1.Code_CODE_INVALID, other.handleForCode(scriptFrame(&lockstepv1.ShareScript{Text: append(large, 0)})))
		other.mustHandle(scriptFrame(&lockstepv1.ShareScript{Flush: true}))
		assert.Equal(t, "return 1", get(own))
		own.mustHandle(scriptFrame(&lockstepv1.ShareScript{Flush: true}))
		assert.Empty(t, get(own))
	})
}
