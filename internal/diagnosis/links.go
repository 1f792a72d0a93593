package diagnosis

import (
	"slices"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
)

// HealthyVoters returns the voters that are in contact with a quorum and have no failures.
func HealthyVoters(c *lockstepv1.Cluster, known health.Problems) []*lockstepv1.Cluster_Node {
	return slices.DeleteFunc(slices.Clone(c.GetNodes()), func(n *lockstepv1.Cluster_Node) bool {
		return !n.GetMember().GetVoter() || !n.GetStatus().GetQuorum() || len(known.NodeFailures(nodeName(n))) > 0
	})
}

// BrokenLinkWarnings returns a warning for each pair of voters that cannot reach each other.
func BrokenLinkWarnings(voters []*lockstepv1.Cluster_Node) (all health.Problems) {
	for i, a := range voters {
		for _, b := range voters[i+1:] {
			if isLinkBroken(a, b) {
				all.Add(health.PeerUnreachable, "", nodeName(a)+" and "+nodeName(b)+" cannot reach each other, so an election could fail",
					"if this persists, "+blockedPortsAdvice)
			}
		}
	}
	return all
}

// HasFullyConnectedVoters reports whether there are size voters that all reach each other. It is not enough
// for one voter to reach the rest, because its log may be too short to win an election.
func HasFullyConnectedVoters(voters []*lockstepv1.Cluster_Node, size int) bool {
	if size == 0 || len(voters) < size {
		return size == 0
	}
	first, rest := voters[0], voters[1:]
	neighbors := slices.DeleteFunc(slices.Clone(rest), func(n *lockstepv1.Cluster_Node) bool { return isLinkBroken(first, n) })
	return HasFullyConnectedVoters(neighbors, size-1) || HasFullyConnectedVoters(rest, size)
}

func isLinkBroken(a, b *lockstepv1.Cluster_Node) bool {
	return slices.Contains(a.GetStatus().GetUnreachableVoters(), nodeName(b)) ||
		slices.Contains(b.GetStatus().GetUnreachableVoters(), nodeName(a))
}
