package monitors

import (
	"github.com/hashicorp/raft"

	"lockstep/linearizability/history"
)

// SetClusterNodes sets the nodes that are allowed to be cluster members. It must be called before
// monitoring starts.
func (chk *Checker) SetClusterNodes(nodes []string) {
	chk.clusterNodes = make(map[string]bool, len(nodes))
	for _, name := range nodes {
		chk.clusterNodes[name] = true
	}
}

// checkNoForeignConfig checks that a node never adopts another cluster's configuration. The remaining
// single-history checks run on the recorded history. The caller holds mu.
func (chk *Checker) checkNoForeignConfig(node string, e *raft.Log) {
	const rule = "NoForeignConfiguration"
	if e.Type != raft.LogConfiguration || len(chk.clusterNodes) == 0 {
		return
	}
	chk.countCheck(history.OracleSingleHistory)
	for _, s := range raft.DecodeConfiguration(e.Data).Servers {
		if !chk.clusterNodes[string(s.ID)] {
			chk.reportViolation(history.OracleSingleHistory, rule,
				"%s stores a configuration with %s, at %d of term %d, which is not a node of the cluster", node, s.ID, e.Index, e.Term)
			return
		}
	}
}
