package diagnosis

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

func TestDivergedNodeIsNamedOnlyIfOthersAgree(t *testing.T) {
	for reports, want := range map[string]string{
		"n1-n3 n3-n1":             "",
		"n1-n3 n2-n3":             "n3",
		"n1-n3 n2-n3 n3-n1 n3-n2": "n3",
		"n1-n3 n2-n3 n1-n2":       "",
		"n1-n4 n2-n4 n1-n5 n2-n5": "",
	} {
		var c lockstepv1.Cluster
		for report := range strings.FieldsSeq(reports) {
			by, node, _ := strings.Cut(report, "-")
			status := &lockstepv1.Status{SplitBrain: []*lockstepv1.SplitBrain{{Kind: "diverged_replica", Node: node}}}
			c.Nodes = append(c.Nodes, newVoter(by, status))
		}
		all := splitBrainProblems(&c)
		assert.Equal(t, want, all[len(all)-1].Node, reports)
	}
}

var testNow = time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)

func newVoter(name string, s *lockstepv1.Status) *lockstepv1.Cluster_Node {
	return &lockstepv1.Cluster_Node{Member: &lockstepv1.Member{Node: name, Voter: true}, Status: s}
}

// clusterWithProblems returns a cluster in which each node reports the corresponding problem code. An empty code
// means that the node is healthy.
func clusterWithProblems(leader string, codes ...health.Code) *lockstepv1.Cluster {
	c := &lockstepv1.Cluster{Leader: leader}
	for i, code := range codes {
		name := fmt.Sprint("n", i+1)
		var all health.Problems
		if code != "" {
			all.Add(code, name, "it has a problem: run `lockstep members replace`", "")
		}
		s := &lockstepv1.Status{
			ClusterId: prose.TextIf(code != health.NodeNotJoined && code != health.DiskRejected, "id"), Problems: all.ToProto(),
		}
		if code == health.NodeUnreachable {
			s = nil
		}
		c.Nodes = append(c.Nodes, newVoter(name, s))
	}
	return c
}

func TestClusterStateAndProblemCodes(t *testing.T) {
	for want, c := range map[string]*lockstepv1.Cluster{
		"OK":                            clusterWithProblems("n1", health.NoBackups, health.NoBackups, health.ClusterInactive),
		"OK no_backups":                 clusterWithProblems("n1", health.NoBackups, health.NoBackups),
		"DEGRADED unreachable disk_low": clusterWithProblems("n1", health.DiskLow, "", health.NodeUnreachable),
		"DEGRADED no_leader":            clusterWithProblems("n1", "", "", health.NoLeader),
		"DOWN cluster_inactive":         clusterWithProblems("n1", health.ClusterInactive, health.ClusterInactive),
		"DOWN no_quorum":                clusterWithProblems("", health.NoLeader, health.NoLeader),
		"DOWN no_quorum disk_stalled unreachable": clusterWithProblems("n1", "", health.DiskStalled, health.NodeUnreachable),
	} {
		all := ClusterProblems(c)
		got := string(all.ClusterState())
		for _, p := range all {
			got += " " + string(p.Code)
		}
		assert.Equal(t, want, got)
	}
}

func TestOutageAdviceDoesNotRequireQuorum(t *testing.T) {
	all := ClusterProblems(clusterWithProblems("", health.NoLeader, health.DiskRejected, health.NodeUnreachable))
	assert.Regexp(t, "^no quorum: 1 of 3 .*lockstepd recover", all[0].String())
	assert.NotContains(t, fmt.Sprint(all), "lockstep members")
	assert.Contains(t, fmt.Sprint(all), "n2 has an empty disk")

	sameText := ClusterProblems(clusterWithProblems("", health.NoLeader, health.NodeNotJoined, health.NodeUnreachable))
	assert.Contains(t, fmt.Sprint(sameText), "lockstep members", "only the code matters")

	moved := clusterWithProblems("", health.NoLeader, health.NodeUnreachable, health.NodeUnreachable)
	moved.Nodes[0].Problem = "n1 responds only at the endpoint"
	assert.Contains(t, ClusterProblems(moved)[0].Advice, "if their addresses have changed")
}

func TestProblemsFromComparingNodes(t *testing.T) {
	leader := newVoter("n1", &lockstepv1.Status{Version: "1", Position: &lockstepv1.Position{Index: 5000}, LagThresholdIndex: 1})
	problems := func(s *lockstepv1.Status) health.Problems {
		return ClusterProblems(&lockstepv1.Cluster{Leader: "n1", Nodes: []*lockstepv1.Cluster_Node{leader, newVoter("n2", s)}})
	}
	assert.Empty(t, problems(&lockstepv1.Status{Quorum: true}), "it merely responded earlier")
	assert.Empty(t, problems(&lockstepv1.Status{Position: &lockstepv1.Position{Index: 1}}), "the other entries are recent")
	far := []*lockstepv1.PeerLatency{{Node: "n1", RoundTripNs: int64(800 * time.Millisecond)}}
	for want, status := range map[string]*lockstepv1.Status{
		"unapplied log entries: 5000":     {},
		"different versions: n1 1, n2 2":  {Quorum: true, Version: "2"},
		"watches limit on n2 is 80% used": {Quorum: true, Capacity: []*lockstepv1.Capacity{{Name: "watches", Used: 8, Limit: 10}}},
		"raft.election-timeout to 4s":     {Quorum: true, HeartbeatTimeoutNs: int64(time.Second), PeerLatencies: far},
		"split brain: it differs":         {Quorum: true, SplitBrain: []*lockstepv1.SplitBrain{{Detail: "it differs"}}},
	} {
		if all := problems(status); assert.Len(t, all, 1, want) {
			assert.Contains(t, all[0].String(), want)
		}
	}
}

func TestBrokenLinkIsReportedOnlyBetweenHealthyVoters(t *testing.T) {
	c := clusterWithProblems("n1", "", "", "", health.NodeUnreachable)
	for _, n := range c.Nodes[:3] {
		n.Status.Quorum, n.Status.UnreachableVoters = true, []string{"n4"}
	}
	assert.False(t, ClusterProblems(c).HasCode(health.PeerUnreachable))
	c.Nodes[2].Status.UnreachableVoters = []string{"n2"}
	assert.Contains(t, fmt.Sprint(ClusterProblems(c)), "n2 and n3 cannot reach each other")
}

func TestEmptyNodeDoesNotReportAnOutage(t *testing.T) {
	const empty, unreachable = health.NodeNotJoined, health.NodeUnreachable
	state := func(collector string, codes ...health.Code) health.State {
		c := clusterWithProblems("", codes...)
		c.Node = collector
		return ClusterProblems(c).ClusterState()
	}
	assert.Equal(t, health.StateUnknown, state("", empty), "it has no member list")
	assert.Equal(t, health.StateUnknown, state("n1", empty, unreachable, unreachable))
	assert.Equal(t, health.StateDown, state("", empty, unreachable, unreachable), "the client tried the others")
	assert.Equal(t, health.StateDown, state("n1", empty, empty, unreachable))
	assert.Equal(t, health.StateDown, state("n1", empty, health.NoLeader, unreachable))
}

func TestExpiryWarnings(t *testing.T) {
	assert.Empty(t, ExpiryWarnings("x", testNow.AddDate(0, 0, 30), testNow))
	assert.Equal(t, []string{"x expires in 7 hours, on " + testNow.Add(7*time.Hour).Format("2006-01-02 15:04 MST")},
		ExpiryWarnings("x", testNow.Add(7*time.Hour), testNow))
	assert.Equal(t, []string{"x expires in 29 days, on 2027-01-20"}, ExpiryWarnings("x", testNow.AddDate(0, 0, 29), testNow))
	assert.Equal(t, []string{"x expired on 2026-12-21"}, ExpiryWarnings("x", testNow.AddDate(0, 0, -1), testNow))
}

func TestOnlyAnExpiredCertificateInUseFailsANode(t *testing.T) {
	own := &lockstepv1.Certificates{ValidUntilS: testNow.Unix(), Issuer: "new", Cas: []*lockstepv1.CA{{Id: "old", ValidUntilS: 1}}}
	assert.Len(t, CertificateProblems("n1", own, testNow).WithSeverity(health.SeverityWarning), 2)
	assert.Len(t, CertificateProblems("n1", own, testNow.Add(time.Second)).NodeFailures("n1"), 1)
	own.Issuer = "old"
	assert.Len(t, CertificateProblems("n1", own, testNow).NodeFailures("n1"), 1)
}
