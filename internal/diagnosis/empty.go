package diagnosis

import (
	"slices"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
)

// emptyNodeProblems returns the problems of a status that shows only an empty node's view, and nil for any
// other status. That node may not know the members, and they reject its connections, so their absence
// is no evidence of an outage.
func emptyNodeProblems(c *lockstepv1.Cluster) (all health.Problems) {
	responding := slices.DeleteFunc(slices.Clone(c.GetNodes()), func(n *lockstepv1.Cluster_Node) bool { return n.GetStatus() == nil })
	hasData := func(n *lockstepv1.Cluster_Node) bool { return n.GetStatus().GetClusterId() != "" }
	if c.GetLeader() != "" || len(responding) == 0 || slices.ContainsFunc(responding, hasData) {
		return nil
	}
	// A client behind a tunnel cannot reach the advertised addresses, and relies on the node's view too.
	isCollectedByNode := c.GetNode() != "" || responding[0].GetProblem() != ""
	isMajorityEmpty := 2*len(responding) > len(c.GetNodes())
	if len(c.GetNodes()) > 1 && (!isCollectedByNode || isMajorityEmpty) {
		return nil
	}
	all.Add(health.NoClusterData, "", nodeName(responding[0])+" has no cluster data and cannot report the cluster's health",
		"if the cluster exists, ask another node: `lockstep status --endpoints ADDRESS`")
	for _, n := range responding {
		all = append(all, health.FromProto(n.GetStatus().GetProblems()).WithoutCodes(health.NoBackups)...)
	}
	all.SortBySeverity()
	return all
}
