package monitors

import (
	"github.com/hashicorp/raft"

	"lockstep/linearizability/history"
)

// SetNodes sets the nodes that may appear in a configuration of the cluster. It must be called before
// anything is observed.
func (i *Checker) SetNodes(nodes []string) {
	i.nodes = make(map[string]bool, len(nodes))
	for _, name := range nodes {
		i.nodes[name] = true
	}
}

// ownConfiguration checks that no node adopts the configuration of another cluster. The part of the single-history oracle
// that reads the history checks the rest. The caller holds mu.
func (i *Checker) ownConfiguration(node string, e *raft.Log) {
	const rule = "LogsStayInTheirCluster"
	if e.Type != raft.LogConfiguration || len(i.nodes) == 0 {
		return
	}
	i.checked(history.OracleSingleHistory)
	for _, s := range raft.DecodeConfiguration(e.Data).Servers {
		if !i.nodes[string(s.ID)] {
			i.found(history.OracleSingleHistory, rule,
				"%s stores a configuration with %s, at %d of term %d, which is not a node of the cluster", node, s.ID, e.Index, e.Term)
			return
		}
	}
}
