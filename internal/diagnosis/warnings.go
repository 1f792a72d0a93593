package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

const (
	// Latency is too high if a round trip exceeds the heartbeat timeout divided by highLatencyTimeoutDivisor.
	highLatencyTimeoutDivisor     = 2
	roundTripsPerHeartbeatTimeout = 4
)

func missingBackupWarnings(c *lockstepv1.Cluster) (all health.Problems) {
	mayHave := func(n *lockstepv1.Cluster_Node) bool {
		return !health.FromProto(n.GetStatus().GetProblems()).HasCode(health.NoBackups)
	}
	if len(c.GetNodes()) > 0 && !slices.ContainsFunc(c.GetNodes(), mayHave) {
		all.Add(health.NoBackups, "", "no backups are configured",
			"set backup.directory on at least one node and restart it; if you schedule backups yourself, set backup.optional")
	}
	return all
}

func mixedVersionWarnings(c *lockstepv1.Cluster) (all health.Problems) {
	var each []string
	seen := map[string]bool{}
	for _, n := range c.GetNodes() {
		if version := n.GetStatus().GetVersion(); version != "" {
			seen[version] = true
			each = append(each, nodeName(n)+" "+version)
		}
	}
	if len(seen) < 2 {
		return nil
	}
	all.Add(health.MixedVersions, "", "nodes are running different versions: "+strings.Join(each, ", "),
		`finish the upgrade: see docs/operate/upgrades.md`)
	return all
}

func highLatencyWarnings(c *lockstepv1.Cluster) (all health.Problems) {
	var pair string // the nodes that are farthest apart
	var longest, timeout time.Duration
	for _, n := range c.GetNodes() {
		own := time.Duration(n.GetStatus().GetHeartbeatTimeoutNs())
		for _, d := range n.GetStatus().GetPeerLatencies() {
			trip := time.Duration(d.GetRoundTripNs())
			if trip <= own/highLatencyTimeoutDivisor {
				continue
			}
			timeout = max(timeout, own)
			names := min(nodeName(n), d.GetNode()) + " and " + max(nodeName(n), d.GetNode())
			if trip > longest || trip == longest && names < pair {
				pair, longest = names, trip
			}
		}
	}
	if pair == "" {
		return nil
	}
	need := (roundTripsPerHeartbeatTimeout*longest + time.Second - 1).Truncate(time.Second)
	all.Add(health.HighLatency, "",
		fmt.Sprintf("%s are too far apart for their timeouts: a round trip takes %s, and raft.heartbeat-timeout is %s",
			pair, prose.FormatDuration(longest), prose.FormatDuration(timeout)),
		fmt.Sprintf("set raft.heartbeat-timeout and raft.election-timeout to %s on all nodes, and restart them one at a time", need))
	return all
}
