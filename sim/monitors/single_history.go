package monitors

import (
	"github.com/hashicorp/raft"

	"lockstep/linearizability/history"
)

// SetClusterNodes sets the nodes that are allowed to be cluster members. It must be called before
// monitoring starts.
func (ch *Checker) SetClusterNodes(nodes []string) {
	ch.clusterNodes = make(map[string]bool, len(nodes))
	for _, name := range nodes {
		ch.clusterNodes[name] = true
	}
}

// checkNoForeignConfig checks that a node never adopts another cluster's configuration. The remaining
// single-history checks run on the recorded history. The caller holds mu.
func (ch *Checker) checkNoForeignConfig(node string, e *raft.Log) {
	const rule = "NoForeignConfiguration"
	if e.Type != raft.LogConfiguration || len(ch.clusterNodes) == 0 {
		return
	}
	ch.countCheck(history.OracleSingleHistory)
	for _, s := range raft.DecodeConfiguration(e.Data).Servers {
		if !ch.clusterNodes[string(s.ID)] {
			ch.reportViolation(history.OracleSingleHistory, rule,
				"%s stores a configuration with %s, at %d of term %d, which is not a node of the cluster", node, s.ID, e.Index, e.Term)
			return
		}
	}
}
