package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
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
		_, remedy := SplitBrain(&c)
		assert.Equal(t, want != "", strings.HasPrefix(remedy, "Only "+want), reports)
	}
}

var today = time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)

func voter(name string, s *lockstepv1.Status) *lockstepv1.Cluster_Node {
	problem := s.GetWaits()
	if s == nil {
		problem = name + " does not answer n1"
	}
	return &lockstepv1.Cluster_Node{Member: &lockstepv1.Member{Node: name, Voter: true}, Status: s, Problem: problem}
}

func TestEachTroubleIsOneFinding(t *testing.T) {
	leader := voter("n1", &lockstepv1.Status{Version: "1", Position: &lockstepv1.Position{Index: maxLag + 1}})
	findings := func(s *lockstepv1.Status) []*lockstepv1.Cluster_Finding {
		return Findings(&lockstepv1.Cluster{Node: "n1", Leader: "n1", Nodes: []*lockstepv1.Cluster_Node{leader, voter("n2", s)}}, today)
	}
	assert.Empty(t, findings(&lockstepv1.Status{Quorum: true}), "it has only answered earlier")
	assert.Empty(t, findings(&lockstepv1.Status{Position: &lockstepv1.Position{Index: 1}}))
	for want, status := range map[string]*lockstepv1.Status{
		"n2 does not answer n1.":             nil,
		"n2 does not take part":              {Waits: "its disk is new"},
		"n2 is 1001 log entries behind.":     {},
		"different versions: n1 1, n2 2.":    {Quorum: true, Version: "2"},
		"The disk of n2 is full.":            {Quorum: true, DiskFree: new(uint64)},
		"watches limit on n2 is 80% used":    {Quorum: true, Capacity: []*lockstepv1.Capacity{{Name: "watches", Used: 8, Limit: 10}}},
		"n2 CANNOT WRITE BACKUPS":            {Quorum: true, Backups: &lockstepv1.ScheduledBackups{Problem: "no space"}},
		"The certificate of node n2 expired": {Quorum: true, Certificates: &lockstepv1.Certificates{NotAfterS: 1}},
		"Split brain: it differs.":           {Quorum: true, SplitBrain: []*lockstepv1.SplitBrain{{Detail: "it differs"}}},
	} {
		if all := findings(status); assert.Len(t, all, 1, want) {
			assert.Contains(t, all[0].GetWhat(), want)
			assert.Regexp(t, `^[A-Z].*\.$`, all[0].GetRemedy())
			assert.Equal(t, len(status.GetSplitBrain()) > 0, all[0].GetCritical(), want)
		}
	}
}

func TestExpiry(t *testing.T) {
	assert.Empty(t, Expiry("x", today.AddDate(0, 0, 30), today))
	assert.Equal(t, []string{"x expires in 7 hours, on " + today.Add(7*time.Hour).Format("2006-01-02 15:04 MST")},
		Expiry("x", today.Add(7*time.Hour), today))
	assert.Equal(t, []string{"x expires in 29 days, on 2027-01-20"}, Expiry("x", today.AddDate(0, 0, 29), today))
	assert.Equal(t, []string{"x expired on 2026-12-21"}, Expiry("x", today.AddDate(0, 0, -1), today))
}

func TestOnlyTheLeaderSaysThatAClusterIsUnconfirmed(t *testing.T) {
	c := &lockstepv1.Cluster{Leader: "n1", Nodes: []*lockstepv1.Cluster_Node{
		{Member: &lockstepv1.Member{Node: "n1"}, Status: &lockstepv1.Status{}},
		{Member: &lockstepv1.Member{Node: "n2"}, Status: &lockstepv1.Status{Unconfirmed: true}},
	}}
	assert.Empty(t, Findings(c, time.Time{}))
	c.Leader = "n2"
	assert.Contains(t, Findings(c, time.Time{})[0].GetWhat(), "serves no path")
}
