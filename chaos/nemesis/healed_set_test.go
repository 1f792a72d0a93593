package nemesis

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/chaos/fault"
)

func TestLaggingNodesExcludesPartitioned(t *testing.T) {
	healed := HealedSet{Nodes: []string{"n1", "n2"}}
	state := func(name string, applied uint64) fault.NodeState {
		return fault.NodeState{Name: name, Running: true, IsMember: true, AppliedIndex: applied}
	}
	nodes := []fault.NodeState{state("n1", 9), state("n2", 7), state("n3", 9)}
	cut := func(a, b string) bool { return a == "n2" && b == "n3" }
	joined := func(string, string) bool { return false }

	assert.Empty(t, healed.LaggingNodes(nodes, 9, "n3", cut), "n1 follows n3, which n2 cannot hear")
	assert.Equal(t, []string{"n2"}, healed.LaggingNodes(nodes, 9, "n3", joined), "n3 could send to it")
	assert.Equal(t, []string{"n2"}, healed.LaggingNodes(nodes, 9, "n1", cut), "a leader of the core can")
	assert.Equal(t, []string{"n2"}, healed.LaggingNodes(nodes, 9, "", cut), "the core has no leader")

	nodes[0].Running = false
	assert.Equal(t, []string{"n1"}, healed.LaggingNodes(nodes, 7, "", joined), "what does not run is behind")
	nodes[0].IsMember = false
	assert.Empty(t, healed.LaggingNodes(nodes, 7, "", joined), "who is not a member has nothing to catch up with")
}
