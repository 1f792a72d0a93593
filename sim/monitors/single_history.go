package monitors

import (
	"github.com/hashicorp/raft"

	"lockstep/linearizability/history"
)

// SetClusterNodes sets the nodes that are allowed to be cluster members. It must be called before monitoring starts.
func (i *Checker) SetClusterNodes(nodes []string) {
	i.clusterNodes = make(map[string]bool, len(nodes))
	for _, name := range nodes {
		i.clusterNodes[name] = true
	}
}

// checkNoForeignConfig checks that a node never adopts another cluster's configuration. The remaining
// single-history checks run on the recorded history. The caller holds mu.
func (i *Checker) checkNoForeignConfig(node string, e *raft.Log) {
	const rule = "NoForeignConfiguration"
	if e.Type != raft.LogConfiguration || len(i.clusterNodes) == 0 {
		return
	}
	i.countCheck(history.OracleSingleHistory)
	for _, s := range raft.DecodeConfiguration(e.Data).Servers {
		if !i.clusterNodes[string(s.ID)] {
			i.reportViolation(history.OracleSingleHistory, rule,
				"%s stores a configuration with %s, at %d of term %d, which is not a node of the cluster", node, s.ID, e.Index, e.Term)
			return
		}
	}
}
