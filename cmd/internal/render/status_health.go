package render

import (
	"fmt"
	"slices"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/admin"
	"lockstep/internal/diagnosis"
	"lockstep/internal/prose"
)

// Diagnose computes the cluster's health from the node statuses and any problems detected by the client.
func (c *ClusterStatus) Diagnose(extra ...health.Problem) {
	m := c.toProto()
	c.Problems = emptyIfNil(append(diagnosis.ClusterProblems(m), extra...))
	if !c.HasQuorum && slices.ContainsFunc(c.Nodes, func(n NodeStatus) bool { return n.UsesOtherProtocol }) {
		c.Problems = c.Problems.WithoutCodes(health.NoQuorum)
		c.Problems.Add(health.NoQuorum, "", "some nodes use another protocol version, and may be serving clients of that version",
			`run the same version on all nodes and clients: see docs/operate/upgrades.md`)
	}
	c.Problems.SortBySeverity()
	c.Health, c.Summary = c.Problems.ClusterState(), diagnosis.HealthSummary(m, c.Problems)
}

func (b *textBuffer) printHealthSummary(state health.State, summary string, all health.Problems) {
	b.printf("%s: %s\n", string(state), summary)
	if len(all) > 0 && all[0].Message == summary {
		b.printAdvice(all[0])
		all = all[1:]
	}
	b.printProblems(all)
}

func (b *textBuffer) printProblems(all health.Problems) {
	for i, problem := range all {
		if i > 0 && problem.String() == all[i-1].String() { // several nodes may report the same problem
			continue
		}
		b.printf("%s: %s\n", prose.Capitalize(string(problem.Severity)), problem.Message)
		b.printAdvice(problem)
	}
}

func (b *textBuffer) printAdvice(problem health.Problem) {
	if problem.Advice != "" {
		b.printf("  %s.\n", prose.Capitalize(problem.Advice))
	}
}

// toProto converts c to the protobuf form used by package diagnosis.
func (c *ClusterStatus) toProto() *lockstepv1.Cluster {
	m := &lockstepv1.Cluster{Name: c.Cluster, Leader: c.Leader}
	for _, n := range c.Nodes {
		member := &lockstepv1.Member{Node: n.Node, Voter: !n.IsReplica}
		m.Nodes = append(m.Nodes, &lockstepv1.Cluster_Node{Member: member, Status: statusToProto(n.Status), Problem: n.ConnectionProblem})
	}
	return m
}

func statusToProto(s *admin.Status) *lockstepv1.Status {
	if s == nil {
		return nil
	}
	m := &lockstepv1.Status{
		Version: s.Version, ClusterId: s.ClusterID, Term: s.Term, Serving: s.Serving, Quorum: s.Quorum, Problems: s.Problems.ToProto(),
		Position: &lockstepv1.Position{Index: logIndex(s)}, HeartbeatTimeoutNs: int64(s.HeartbeatTimeout), UnreachableVoters: s.UnreachableVoters,
		LagThresholdIndex: s.LagThresholdIndex,
	}
	if s.Leader != nil {
		m.Leader = &lockstepv1.Member{Node: s.Leader.Node}
	}
	for _, member := range s.Members {
		m.Members = append(m.Members, &lockstepv1.Member{Node: member.Node})
	}
	for _, d := range s.PeerLatencies {
		m.PeerLatencies = append(m.PeerLatencies, &lockstepv1.PeerLatency{Node: d.Node, RoundTripNs: int64(d.RoundTrip)})
	}
	for _, c := range s.Capacity {
		m.Capacity = append(m.Capacity, &lockstepv1.Capacity{Name: c.Name, Used: c.Used, Limit: c.Limit, Subject: c.Subject})
	}
	for _, b := range s.SplitBrain {
		m.SplitBrain = append(m.SplitBrain, &lockstepv1.SplitBrain{Kind: b.Kind, Node: b.Node, Detail: b.Detail})
	}
	return m
}

func formatBackupStatus(node string, b *admin.ScheduledBackups, now time.Time) string {
	last := "none yet"
	if b.LastTime != nil {
		last = prose.FormatDuration(now.Sub(*b.LastTime)) + " ago"
	} else if b.Problem != "" { // the node may be unable to read the directory
		last = "unknown"
	}
	return fmt.Sprintf("Last backup by %s in %s: %s.", node, b.Directory, last)
}
