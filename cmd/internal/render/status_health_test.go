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
	for want, nodes := range map[health.State][]Node{
		health.StateOK:       {node("n1", "leader", 9)},
		health.StateDegraded: {node("n1", "leader", 9), node("n2", "follower", 9), down("n3")},
		health.StateDown:     nil,
	} {
		home := NewCluster([]Node{node("n1", "leader", 9)})
		home.SetFederation(&Federation{Name: "shop", OtherClusters: []Cluster{NewCluster(nodes)}})
		var out strings.Builder
		assert.NoError(t, WriteStatus(&out, Table, home))
		assert.Regexp(t, "^"+string(want)+": federation shop", out.String())
		assert.Contains(t, out.String(), "# Cluster dev\nOK: 1 of 1")
	}
}

func TestSharedProblemIsPrintedOnce(t *testing.T) {
	var all health.Problems
	all.Add(health.NodeNotJoined, "n1", "n3 is missing", "")
	all.Add(health.NodeNotJoined, "n2", "n3 is missing", "")
	var p page
	p.problems(all)
	assert.Equal(t, "Error: n3 is missing\n", p.String())
}

func TestOfflineBackupIsNotedOnSeparateLine(t *testing.T) {
	var out strings.Builder
	assert.NoError(t, Fprintf(&out, "%s", BackupLine("a\nb", 1, backup.Header{Offline: true}, noon)))
	assert.Contains(t, out.String(), ".\nThis backup was taken from a stopped node's data directory.")
	assert.Equal(t, 1, strings.Count(out.String(), "\n"), "the name of the file begins no line")
}

func TestUnreadableBackupsAreReported(t *testing.T) {
	assert.Contains(t, backupState("n1", &admin.ScheduledBackups{}, noon), "none yet")
	assert.NotContains(t, backupState("n1", &admin.ScheduledBackups{Problem: "permission denied"}, noon), "none yet")
}
