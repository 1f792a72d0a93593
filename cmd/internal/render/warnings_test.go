package render

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/client/admin"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes/backup"
)

func TestStatusWarnsInTime(t *testing.T) {
	node := func(name string, change func(*admin.Status)) Node {
		s := &admin.Status{Node: name, HeartbeatTimeout: 750 * time.Millisecond, DiskFree: new(uint64(5e9)), Distances: []admin.Distance{
			{Node: "n9", RoundTrip: 300 * time.Millisecond},
		}}
		change(s)
		return Node{Node: name, Status: s}
	}
	limit := uint64(nodeconfig.Default().Disk.MinFree)
	fine := node("n1", func(*admin.Status) {})
	for name, c := range map[string]struct {
		change func(*admin.Status)
		want   string
	}{
		"disk": {func(s *admin.Status) { *s.DiskFree = 4e8 }, "the disk of n2 is nearly full"},
		"disk at the limit": {
			func(s *admin.Status) { *s.DiskFree = limit }, "does not start with less than disk.min-free (256.0 MiB by default)",
		},
		"disk below it": {func(s *admin.Status) { *s.DiskFree = limit - 1 }, "THE NODE WOULD NOT START AGAIN"},
		"full disk":     {func(s *admin.Status) { *s.DiskFree = 0 }, "the disk of n2 is full; THE NODE"},
		"slow disk":     {func(s *admin.Status) { s.SlowWrite = 5 * time.Second }, "the disk of n2 is slow: a write took 5"},
		"audit":         {func(s *admin.Status) { s.AuditLost = 3 }, "the audit log of n2 lacks 3 records"},
		"far": {
			func(s *admin.Status) { s.Distances[0].RoundTrip = 800 * time.Millisecond },
			"n2 and n9 are too far apart for their timeouts: a round trip takes 800ms, and raft.heartbeat-timeout is 750ms; " +
				"set raft.heartbeat-timeout and raft.election-timeout to 4s",
		},
	} {
		t.Run(name, func(t *testing.T) {
			healthy := Cluster{Nodes: []Node{fine, node("n2", func(s *admin.Status) { s.DiskFree = nil }), {Node: "n3"}}}
			assert.Empty(t, healthy.HealthWarnings())
			ill := Cluster{Nodes: []Node{fine, node("n2", c.change), {Node: "n3"}}}
			if all := ill.HealthWarnings(); assert.Len(t, all, 1) {
				assert.Contains(t, all[0], c.want)
			}
		})
	}
}

func TestNodeThatDoesNotHearTheLeaderIsATrouble(t *testing.T) {
	c := Cluster{Nodes: []Node{{Node: "n2", Status: &admin.Status{Role: "candidate"}}}}
	assert.Empty(t, c.HealthWarnings(), "it is an election")
	c.Quorum, c.Leader = true, "n1"
	assert.Contains(t, strings.Join(c.HealthWarnings(), ""), "n2 is running, but gets no heartbeats from the leader n1")
}

func TestBackupOfAStoppedNodeSaysSoOnALineOfItsOwn(t *testing.T) {
	var out strings.Builder
	assert.NoError(t, Fprintf(&out, "%s", BackupLine("a\nb", 1, backup.Header{Offline: true}, noon)))
	assert.Contains(t, out.String(), ".\nIt comes from the data directory of a stopped node.")
	assert.Equal(t, 1, strings.Count(out.String(), "\n"), "the name of the file begins no line")
}

func TestUnreadableBackupsAreNotCalledNone(t *testing.T) {
	assert.Contains(t, backupState("n1", &admin.ScheduledBackups{}, noon), "none yet")
	assert.NotContains(t, backupState("n1", &admin.ScheduledBackups{Problem: "permission denied"}, noon), "none yet")
}
