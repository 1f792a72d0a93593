package render

import (
	"lockstep/client/admin"
)

// SplitBrainReport pairs a split-brain finding with the node that reported it.
type SplitBrainReport struct {
	admin.SplitBrain
	ReportedBy string `json:"reported_by"`
}

func collectSplitBrains(nodes []NodeStatus) (all []SplitBrainReport) {
	for _, n := range nodes {
		if n.Status == nil {
			continue
		}
		for _, s := range n.Status.SplitBrain {
			all = append(all, SplitBrainReport{s, n.Node})
		}
	}
	return all
}
