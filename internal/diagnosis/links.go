package diagnosis

import (
	"slices"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
)

// HealthyVoters returns the voters that are in contact with a quorum and have no failures.
func HealthyVoters(c *lockstepv1.Cluster, known health.Problems) []*lockstepv1.Cluster_Node {
	return slices.DeleteFunc(slices.Clone(c.GetNodes()), func(n *lockstepv1.Cluster_Node) bool {
		return !n.GetMember().GetVoter() || !n.GetStatus().GetQuorum() || len(known.Failures(nameOf(n))) > 0
	})
}

// BrokenLinks returns a warning for each pair of voters that cannot reach each other.
func BrokenLinks(voters []*lockstepv1.Cluster_Node) (all health.Problems) {
	for i, a := range voters {
		for _, b := range voters[i+1:] {
			if isLinkBroken(a, b) {
				all.Add(health.PeerUnreachable, "", nameOf(a)+" and "+nameOf(b)+" cannot reach each other, so an election could fail",
					"if this persists, "+checkPorts)
			}
		}
	}
	return all
}

// HasConnectedGroup reports whether there are size voters that all reach each other. It is not enough
// for one voter to reach the rest, because its log may be too short to win an election.
func HasConnectedGroup(voters []*lockstepv1.Cluster_Node, size int) bool {
	if size == 0 || len(voters) < size {
		return size == 0
	}
	first, rest := voters[0], voters[1:]
	neighbors := slices.DeleteFunc(slices.Clone(rest), func(n *lockstepv1.Cluster_Node) bool { return isLinkBroken(first, n) })
	return HasConnectedGroup(neighbors, size-1) || HasConnectedGroup(rest, size)
}

func isLinkBroken(a, b *lockstepv1.Cluster_Node) bool {
	return slices.Contains(a.GetStatus().GetUnreachableVoters(), nameOf(b)) || slices.Contains(b.GetStatus().GetUnreachableVoters(), nameOf(a))
}
