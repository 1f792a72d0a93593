package diagnosis

import (
	"slices"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
)

// SplitBrainAdvice is the advice for every kind of split brain.
const SplitBrainAdvice = `follow the split-brain procedure in docs/troubleshoot/disaster-recovery.md immediately`

// splitBrainProblems returns the split brains that the nodes report, without duplicates.
func splitBrainProblems(c *lockstepv1.Cluster) (all health.Problems) {
	var details []string
	diverged := map[[2]string]bool{}
	for _, n := range c.GetNodes() {
		for _, s := range n.GetStatus().GetSplitBrain() {
			details = append(details, s.GetDetail())
			if s.GetKind() == "diverged_replica" {
				diverged[[2]string{min(s.GetNode(), nodeName(n)), max(s.GetNode(), nodeName(n))}] = true
			}
		}
	}
	slices.Sort(details)
	for _, detail := range slices.Compact(details) {
		all.Add(health.SplitBrain, "", "split brain: "+detail, SplitBrainAdvice)
	}
	if node := soleDivergedNode(diverged); node != "" {
		all.Add(health.ReplicaDiverged, node, "only "+node+" differs from the others", "stop it now")
	}
	return all
}

// soleDivergedNode returns the single node that has diverged from several others that agree, or ""
// if there is none.
func soleDivergedNode(pairs map[[2]string]bool) string {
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
