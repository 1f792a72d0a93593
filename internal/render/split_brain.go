package render

import (
	"slices"

	"lockstep/client/admin"
	"lockstep/internal/quote"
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

// outlier returns the node that differs from several others, if no other two nodes differ. Otherwise it returns "".
func (c *Cluster) outlier() string {
	pairs := map[[2]string]bool{}
	for _, s := range c.SplitBrain {
		if s.Kind == "diverged_replica" {
			pairs[[2]string{min(s.Node, s.ReportedBy), max(s.Node, s.ReportedBy)}] = true
		}
	}
	counts := map[string]int{}
	for pair := range pairs {
		counts[pair[0]]++
		counts[pair[1]]++
	}
	for node, count := range counts {
		if count > 1 && count == len(pairs) {
			return node
		}
	}
	return ""
}

func (p *page) splitBrain(c Cluster) {
	if len(c.SplitBrain) == 0 {
		return
	}
	var details []string
	for _, s := range c.SplitBrain {
		details = append(details, s.Detail)
	}
	slices.Sort(details)
	p.printf("\n")
	for _, detail := range slices.Compact(details) {
		p.printf("SPLIT BRAIN: %s.\n", quote.Text(detail))
	}
	if node := c.outlier(); node != "" {
		p.printf("Only %s differs from the others: stop it now.\n", node)
	}
	p.printf("See \"Split brain\" in docs/repair.md.\n")
}
