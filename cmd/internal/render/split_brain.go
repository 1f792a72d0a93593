package render

import (
	"lockstep/client/admin"
	"lockstep/internal/diagnosis"
)

// SplitBrain is a split brain, with the node that reports it.
type SplitBrain struct {
	admin.SplitBrain
	ReportedBy string `json:"reported_by"`
}

func splitBrains(nodes []Node) (all []SplitBrain) {
	for _, n := range nodes {
		if n.Status == nil {
			continue
		}
		for _, s := range n.Status.SplitBrain {
			all = append(all, SplitBrain{s, n.Node})
		}
	}
	return all
}

func (p *page) splitBrain(c Cluster) {
	if len(c.SplitBrain) == 0 {
		return
	}
	details, remedy := diagnosis.SplitBrain(c.message())
	p.printf("\n")
	for _, detail := range details {
		p.printf("SPLIT BRAIN: %s.\n", detail)
	}
	p.printf("%s\n", remedy)
}
