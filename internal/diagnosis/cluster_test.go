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

func TestOutlierIsNamedOnlyIfTheOthersAgree(t *testing.T) {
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
			c.Nodes = append(c.Nodes, voter(by, status))
		}
		all := splitBrain(&c)
		assert.Equal(t, want, all[len(all)-1].Node, reports)
	}
}

var today = time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)

func voter(name string, s *lockstepv1.Status) *lockstepv1.Cluster_Node {
	return &lockstepv1.Cluster_Node{Member: &lockstepv1.Member{Node: name, Voter: true}, Status: s}
}

// reporting returns a cluster in which each node reports the corresponding problem code. An empty code
// means that the node is healthy.
func reporting(leader string, codes ...health.Code) *lockstepv1.Cluster {
	c := &lockstepv1.Cluster{Leader: leader}
	for i, code := range codes {
		name := fmt.Sprint("n", i+1)
		var all health.Problems
		if code != "" {
			all.Add(code, name, "it has a problem: run `lockstep members replace`", "")
		}
		s := &lockstepv1.Status{ClusterId: prose.If(code != health.NotJoined && code != health.DiskRejected, "id"), Problems: all.Proto()}
		if code == health.Unreachable {
			s = nil
		}
		c.Nodes = append(c.Nodes, voter(name, s))
	}
	return c
}

func TestProblems(t *testing.T) {
	for want, c := range map[string]*lockstepv1.Cluster{
		"OK":                            reporting("n1", health.NoBackups, health.NoBackups, health.ClusterInactive),
		"OK no_backups":                 reporting("n1", health.NoBackups, health.NoBackups),
		"DEGRADED unreachable disk_low": reporting("n1", health.DiskLow, "", health.Unreachable),
		"DEGRADED no_leader":            reporting("n1", "", "", health.NoLeader),
		"DOWN cluster_inactive":         reporting("n1", health.ClusterInactive, health.ClusterInactive),
		"DOWN no_quorum":                reporting("", health.NoLeader, health.NoLeader),
		"DOWN no_quorum disk_stalled unreachable": reporting("n1", "", health.DiskStalled, health.Unreachable),
	} {
		all := Problems(c)
		got := string(all.State())
		for _, p := range all {
			got += " " + string(p.Code)
		}
		assert.Equal(t, want, got)
	}
}

func TestAdviceDuringAnOutageNeedsNoQuorum(t *testing.T) {
	all := Problems(reporting("", health.NoLeader, health.DiskRejected, health.Unreachable))
	assert.Regexp(t, "^no quorum: 1 of 3 .*lockstepd recover", all[0].String())
	assert.NotContains(t, fmt.Sprint(all), "lockstep members")
	assert.Contains(t, fmt.Sprint(all), "n2 has an empty disk")

	sameText := Problems(reporting("", health.NoLeader, health.NotJoined, health.Unreachable))
	assert.Contains(t, fmt.Sprint(sameText), "lockstep members", "only the code matters")

	moved := reporting("", health.NoLeader, health.Unreachable, health.Unreachable)
	moved.Nodes[0].Problem = "n1 responds only at the endpoint"
	assert.Contains(t, Problems(moved)[0].Advice, "if their addresses have changed")
}

func TestProblemsFromComparingNodes(t *testing.T) {
	leader := voter("n1", &lockstepv1.Status{Version: "1", Position: &lockstepv1.Position{Index: 5000}, LagThresholdIndex: 1})
	problems := func(s *lockstepv1.Status) health.Problems {
		return Problems(&lockstepv1.Cluster{Leader: "n1", Nodes: []*lockstepv1.Cluster_Node{leader, voter("n2", s)}})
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
	c := reporting("n1", "", "", "", health.Unreachable)
	for _, n := range c.Nodes[:3] {
		n.Status.Quorum, n.Status.UnreachableVoters = true, []string{"n4"}
	}
	assert.False(t, Problems(c).Has(health.PeerUnreachable))
	c.Nodes[2].Status.UnreachableVoters = []string{"n2"}
	assert.Contains(t, fmt.Sprint(Problems(c)), "n2 and n3 cannot reach each other")
}

func TestEmptyNodeDoesNotReportAnOutage(t *testing.T) {
	const empty, unreachable = health.NotJoined, health.Unreachable
	state := func(collector string, codes ...health.Code) health.State {
		c := reporting("", codes...)
		c.Node = collector
		return Problems(c).State()
	}
	assert.Equal(t, health.Unknown, state("", empty), "it has no member list")
	assert.Equal(t, health.Unknown, state("n1", empty, unreachable, unreachable))
	assert.Equal(t, health.Down, state("", empty, unreachable, unreachable), "the client tried the others")
	assert.Equal(t, health.Down, state("n1", empty, empty, unreachable))
	assert.Equal(t, health.Down, state("n1", empty, health.NoLeader, unreachable))
}

func TestExpiry(t *testing.T) {
	assert.Empty(t, Expiry("x", today.AddDate(0, 0, 30), today))
	assert.Equal(t, []string{"x expires in 7 hours, on " + today.Add(7*time.Hour).Format("2006-01-02 15:04 MST")},
		Expiry("x", today.Add(7*time.Hour), today))
	assert.Equal(t, []string{"x expires in 29 days, on 2027-01-20"}, Expiry("x", today.AddDate(0, 0, 29), today))
	assert.Equal(t, []string{"x expired on 2026-12-21"}, Expiry("x", today.AddDate(0, 0, -1), today))
}

func TestOnlyAnExpiredCertificateInUseFailsANode(t *testing.T) {
	own := &lockstepv1.Certificates{ValidUntilS: today.Unix(), Issuer: "new", Cas: []*lockstepv1.CA{{Id: "old", ValidUntilS: 1}}}
	assert.Len(t, Certificates("n1", own, today).WithSeverity(health.Warning), 2)
	assert.Len(t, Certificates("n1", own, today.Add(time.Second)).Failures("n1"), 1)
	own.Issuer = "old"
	assert.Len(t, Certificates("n1", own, today).Failures("n1"), 1)
}
