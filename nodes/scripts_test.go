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
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		get := func(h handled) string {
			return string(h.must(scriptFrame(&lockstepv1.ShareScript{Sha1: "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"})).GetScript().GetText())
		}
		admit(t, c, node, "p").must(scriptFrame(&lockstepv1.ShareScript{Text: []byte("return 1")}))
		own, other := admit(t, c, c.Leader(), "p"), admit(t, c, node, "q")
		assert.Empty(t, get(other))
		large := make([]byte, serve.MaxScript)
		for range 70 { // exceeds the total cache size
			large[0]++
			other.must(scriptFrame(&lockstepv1.ShareScript{Text: large}))
		}
		assert.Equal(t, lockstepv1.Code_CODE_INVALID, other.code(scriptFrame(&lockstepv1.ShareScript{Text: append(large, 0)})))
		other.must(scriptFrame(&lockstepv1.ShareScript{Flush: true}))
		assert.Equal(t, "return 1", get(own))
		own.must(scriptFrame(&lockstepv1.ShareScript{Flush: true}))
		assert.Empty(t, get(own))
	})
}
