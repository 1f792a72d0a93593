package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// blockedPortsAdvice is the advice for nodes that respond to clients but cannot reach each other. This can
// happen because clients prefer TCP while nodes prefer UDP.
const blockedPortsAdvice = "check UDP and TCP between the nodes, and their `transport` setting"

// RunningNodePrefix starts the problem of a node that returned no status, but is known to be running.
const RunningNodePrefix = "running, but "

// OldEpochProblem describes a node that came back with its data from before a restore, and how to fix it.
func OldEpochProblem(node string) string {
	return RunningNodePrefix + "its data is from before the cluster was restored or recovered: stop " + node +
		", move the contents of its data directory elsewhere, and start it again"
}

// ClusterProblems returns a cluster's problems, most severe first. The caller must determine c.Leader beforehand.
func ClusterProblems(c *lockstepv1.Cluster) (all health.Problems) {
	if unknown := emptyNodeProblems(c); unknown != nil {
		return unknown
	}
	for _, n := range c.GetNodes() {
		for _, p := range nodeProblems(c, n) {
			if !slices.Contains(all, p) {
				all = append(all, p)
			}
		}
	}
	all = slices.Concat(splitBrainProblems(c), outageProblems(c, all), all, BrokenLinkWarnings(HealthyVoters(c, all)),
		missingBackupWarnings(c), nearLimitWarnings(c), highLatencyWarnings(c), mixedVersionWarnings(c))
	all.SortBySeverity()
	return all
}

// HealthSummary describes a cluster with the given problems in one line.
func HealthSummary(c *lockstepv1.Cluster, all health.Problems) string {
	if len(all.WithSeverity(health.SeverityCritical)) > 0 {
		return all[0].Message
	}
	up := 0
	for _, n := range c.GetNodes() {
		if len(all.NodeFailures(nodeName(n))) == 0 {
			up++
		}
	}
	return fmt.Sprintf("%d of %d nodes are up (leader: %s)", up, len(c.GetNodes()), c.GetLeader())
}

// FindLeader returns the node that reports being the leader with a quorum, or "".
func FindLeader(c *lockstepv1.Cluster) (leader string) {
	var term uint64
	for _, n := range c.GetNodes() {
		// A deposed leader may still claim leadership, so prefer the highest term.
		if s := n.GetStatus(); s.GetServing() && s.GetQuorum() && s.GetTerm() >= term {
			leader, term = nodeName(n), s.GetTerm()
		}
	}
	return leader
}

func nodeName(n *lockstepv1.Cluster_Node) string { return n.GetMember().GetNode() }

// nodeProblems returns a node's reported problems, adjusted using the other nodes' status.
func nodeProblems(c *lockstepv1.Cluster, n *lockstepv1.Cluster_Node) health.Problems {
	name, s := nodeName(n), n.GetStatus()
	all := health.FromProto(s.GetProblems()).WithoutCodes(health.SplitBrain, health.NoBackups) // reported once per cluster
	if s == nil && strings.HasPrefix(n.GetProblem(), RunningNodePrefix) {                      // the reason says what to do
		all.Add(health.NodeUnreachable, name, name+": "+n.GetProblem(), "")
		return all
	}
	if s == nil {
		all.Add(health.NodeUnreachable, name, name+": "+n.GetProblem(), "start "+name+", or check its log and the network"+
			prose.TextIf(c.GetLeader() != "", "; if it is permanently lost, see `lockstep members replace --help`"))
		return all
	}
	if n.GetProblem() != "" {
		all.Add(health.AddressUnreachable, name, n.GetProblem(), "")
	}
	if name != c.GetLeader() { // a follower's route table may be stale
		all = all.WithoutCodes(health.ClusterInactive, health.ClusterRemoved)
	}
	if c.GetLeader() == "" {
		return adjustAdviceForLostQuorum(all, s)
	}
	var leader *lockstepv1.Status
	for _, other := range c.GetNodes() {
		if nodeName(other) == c.GetLeader() {
			leader = other.GetStatus()
		}
	}
	member := slices.ContainsFunc(leader.GetMembers(), func(m *lockstepv1.Member) bool { return m.GetNode() == name })
	applied := s.GetPosition().GetIndex()
	hasOtherLeader := s.GetLeader().GetNode() != "" && s.GetLeader().GetNode() != c.GetLeader()
	switch {
	case !member && (hasOtherLeader || len(s.GetSplitBrain()) > 0): // the leader's member list may be the wrong one
	case len(leader.GetMembers()) > 0 && !member && !hasNotJoined(all): // it may never learn of its removal
		all = all.WithoutCodes(health.NoLeader)
		all.Add(health.NodeNotJoined, name, name+" is no longer a member of the cluster, but is still running", "stop it")
	case all.HasCode(health.NoLeader):
		all = all.WithoutCodes(health.NoLeader)
		all.Add(health.NoLeader, name, name+" is running, but is not receiving heartbeats from the leader "+c.GetLeader(),
			"if this persists, "+blockedPortsAdvice)
	case applied < leader.GetLagThresholdIndex() && !s.GetQuorum() && len(all.NodeFailures(name)) == 0:
		// The node may not have heard from the leader in time to notice. With a quorum, the lag would
		// only be a sampling artifact.
		all = append(all, LagProblems(name, leader.GetPosition().GetIndex()-applied)...)
	}
	return all
}

func hasNotJoined(all health.Problems) bool {
	return all.HasCode(health.NodeNotJoined) || all.HasCode(health.DiskRejected)
}

// adjustAdviceForLostQuorum adjusts a node's problems during an outage. A rejected node cannot tell whether the
// cluster has a quorum, so it suggests a member replacement, which is impossible without one.
func adjustAdviceForLostQuorum(all health.Problems, s *lockstepv1.Status) health.Problems {
	for i, p := range all {
		if p.Code == health.DiskRejected {
			all[i].Message = p.Node + " is using a disk that has been replaced or is an old copy"
			if s.GetClusterId() == "" {
				all[i].Message = p.Node + " has an empty disk, but the cluster expects its previous disk"
			}
			all[i].Advice = "start it with its latest data directory; a lost disk can only be replaced while the cluster has a quorum"
		}
	}
	return all.WithoutCodes(health.NoLeader)
}

// outageProblems explains why a cluster cannot commit, given the problems of its nodes.
func outageProblems(c *lockstepv1.Cluster, known health.Problems) (all health.Problems) {
	var voters, responding, withData, broken int
	formed := false
	faults := known.WithoutCodes(health.NoLeader, health.NodeLagging, health.NodeNotJoined, health.DiskRejected)
	for _, n := range c.GetNodes() {
		hasData := n.GetStatus().GetClusterId() != ""
		formed = formed || hasData
		if n.GetStatus() != nil {
			responding++
		}
		if !n.GetMember().GetVoter() {
			continue
		}
		voters++
		if hasData {
			withData++
		}
		if hasData && len(faults.NodeFailures(nodeName(n))) > 0 {
			broken++
		}
	}
	up := fmt.Sprintf("%d of %d voters are up", withData-broken, voters)
	var message, advice string
	switch {
	case broken > 0 && 2*(withData-broken) <= voters:
		message, advice = "too many nodes are failing: "+up, "fix the problems reported for each node"
	case c.GetLeader() != "":
		return nil
	case responding == 0:
		message, advice = "no node is responding", "start the nodes, or check the network; `lockstep config` shows the endpoints in use"
	case !formed:
		message = fmt.Sprintf("cluster %s has not formed: %d of %d nodes are running", c.GetName(), responding, len(c.GetNodes()))
		advice = "start all members, and see what each one is waiting for"
	case 2*withData <= voters:
		message = "no quorum: " + up
		advice = "start a majority of the nodes with their own data directories, or repair the network; " +
			prose.TextIf(known.HasCode(health.AddressUnreachable), `if their addresses have changed, see docs/operate/nodes.md; `) +
			"if a majority of the disks is permanently lost, see `lockstepd recover --help`"
	case len(highLatencyWarnings(c)) > 0:
		message, advice = "no leader, although "+up+": they are too far apart for their timeouts", highLatencyWarnings(c)[0].Advice
	case hasNotJoined(known):
		message, advice = "no leader yet", "see what each node is waiting for"
	default:
		message, advice = "no leader, although "+up, "an election takes a few seconds; if this persists, "+blockedPortsAdvice
	}
	all.Add(health.NoQuorum, "", message, advice)
	return all
}
