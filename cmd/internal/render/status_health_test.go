package render

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/api/health"
	"lockstep/client/admin"
	"lockstep/nodes/backup"
)

func TestFederationIsAsHealthyAsItsWorstCluster(t *testing.T) {
	for want, nodes := range map[health.State][]NodeStatus{
		health.StateOK:       {newTestNode("n1", "leader", 9)},
		health.StateDegraded: {newTestNode("n1", "leader", 9), newTestNode("n2", "follower", 9), newUnreachableNode("n3")},
		health.StateDown:     nil,
	} {
		home := NewClusterStatus([]NodeStatus{newTestNode("n1", "leader", 9)})
		home.SetFederation(&FederationStatus{Name: "shop", OtherClusters: []ClusterStatus{NewClusterStatus(nodes)}})
		var out strings.Builder
		assert.NoError(t, WriteStatus(&out, FormatTable, home))
		assert.Regexp(t, "^"+string(want)+": federation shop", out.String())
		assert.Contains(t, out.String(), "# Cluster dev\nOK: 1 of 1")
	}
}

func TestSharedProblemIsPrintedOnce(t *testing.T) {
	var all health.Problems
	all.Add(health.NodeNotJoined, "n1", "n3 is missing", "")
	all.Add(health.NodeNotJoined, "n2", "n3 is missing", "")
	var p textBuffer
	p.printProblems(all)
	assert.Equal(t, "Error: n3 is missing\n", p.String())
}

func TestOfflineBackupIsNotedOnSeparateLine(t *testing.T) {
	var out strings.Builder
	assert.NoError(t, Fprintf(&out, "%s", FormatBackupSummary("a\nb", 1, backup.Header{IsOfflineBackup: true}, testNoon)))
	assert.Contains(t, out.String(), ".\nThis backup was taken from a stopped node's data directory.")
	assert.Equal(t, 1, strings.Count(out.String(), "\n"), "the name of the file begins no line")
}

func TestUnreadableBackupsAreReported(t *testing.T) {
	assert.Contains(t, formatBackupStatus("n1", &admin.ScheduledBackups{}, testNoon), "none yet")
	assert.NotContains(t, formatBackupStatus("n1", &admin.ScheduledBackups{Problem: "permission denied"}, testNoon), "none yet")
}
