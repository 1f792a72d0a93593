package diagnosis

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// SplitBrain returns the split brains that the nodes report, without duplicates, and sentences that say what to do about them.
func SplitBrain(c *lockstepv1.Cluster) (details []string, remedy string) {
	diverged := map[[2]string]bool{}
	for _, n := range c.GetNodes() {
		for _, s := range n.GetStatus().GetSplitBrain() {
			details = append(details, s.GetDetail())
			if s.GetKind() == "diverged_replica" {
				diverged[[2]string{min(s.GetNode(), nameOf(n)), max(s.GetNode(), nameOf(n))}] = true
			}
		}
	}
	slices.Sort(details)
	node := outlier(diverged)
	remedy = prose.If(node != "", "Only "+node+" differs from the others: stop it now. ") + `See "Split brain" in docs/repair.md.`
	return slices.Compact(details), remedy
}

// outlier returns the node that differs from several others, if no other two nodes differ. Otherwise it returns "".
func outlier(pairs map[[2]string]bool) string {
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
