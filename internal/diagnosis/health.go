package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

const (
	// lowDisk is the free space in bytes below which status warns, like the alert LockstepDiskFull.
	lowDisk = 1_000_000_000
	// minFree is the default of disk.min-free. A status does not say what a node has set.
	minFree = 256 << 20
	// roundTripDivisor: nodes are too far apart if a round trip takes longer than the heartbeat timeout divided by this.
	roundTripDivisor = 2
	// roundTripsPerTimeout is how many round trips a heartbeat timeout should span.
	roundTripsPerTimeout = 4
	// maxLag is how many log entries a node may be behind without a warning.
	maxLag = 1000
)

// Health returns warnings about conditions that will stop a node or cause rejections unless an operator acts.
func Health(c *lockstepv1.Cluster) (all []Warning) {
	for _, n := range c.GetNodes() {
		s, node := n.GetStatus(), nameOf(n)
		if s == nil {
			continue
		}
		if s.DiskFree != nil && s.GetDiskFree() < lowDisk {
			all = append(all, fullDisk(node, s.GetDiskFree()))
		}
		if took := s.GetSlowWriteNs(); took > s.GetHeartbeatTimeoutNs() {
			all = append(all, Warning{
				fmt.Sprintf("the disk of %s is slow: a write took %s within the last minute", node, prose.Duration(time.Duration(took))),
				"find out what else uses the disk, because the node halts at raft.write-deadline",
			})
		}
		if c.GetLeader() != "" && n.GetProblem() == "" {
			all = append(all, notFollowing(c, n)...)
		}
		if lost := s.GetAuditLost(); lost > 0 {
			all = append(all, Warning{
				fmt.Sprintf("the audit log of %s lacks %s, because they came too fast or could not be written", node, prose.Count(lost, "record")),
				"its own log says which",
			})
		}
	}
	return slices.Concat(all, nearLimits(c), tooFar(c), versions(c))
}

// notFollowing warns if a node does not hear the leader, or cannot keep up with it.
func notFollowing(c *lockstepv1.Cluster, n *lockstepv1.Cluster_Node) []Warning {
	s := n.GetStatus()
	if s.GetRole() == "candidate" {
		return []Warning{{nameOf(n) + " is running, but gets no heartbeats from the leader " + c.GetLeader(), "if this persists, " + checkPorts}}
	}
	var furthest uint64
	for _, other := range c.GetNodes() {
		furthest = max(furthest, other.GetStatus().GetPosition().GetIndex())
	}
	// The nodes answer at different times. A node that reports a quorum has just been up to date.
	if lag := furthest - s.GetPosition().GetIndex(); lag > maxLag && !s.GetQuorum() {
		return []Warning{{
			fmt.Sprintf("%s is %d log entries behind", nameOf(n), lag), "unless it has just started, check its disk, processor and network",
		}}
	}
	return nil
}

// versions warns if the nodes run different versions.
func versions(c *lockstepv1.Cluster) []Warning {
	var each []string
	seen := map[string]bool{}
	for _, n := range c.GetNodes() {
		if version := n.GetStatus().GetVersion(); version != "" {
			seen[version] = true
			each = append(each, nameOf(n)+" "+version)
		}
	}
	if len(seen) < 2 {
		return nil
	}
	return []Warning{{"the nodes run different versions: " + strings.Join(each, ", "), `finish the upgrade: see "Upgrading" in docs/run.md`}}
}

// tooFar warns if nodes are too far apart for their timeouts.
func tooFar(c *lockstepv1.Cluster) []Warning {
	var pair string // the nodes that are farthest apart
	var longest, timeout time.Duration
	for _, n := range c.GetNodes() {
		own := time.Duration(n.GetStatus().GetHeartbeatTimeoutNs())
		for _, d := range n.GetStatus().GetDistances() {
			trip := time.Duration(d.GetRoundTripNs())
			if trip <= own/roundTripDivisor {
				continue
			}
			timeout = max(timeout, own)
			names := min(nameOf(n), d.GetNode()) + " and " + max(nameOf(n), d.GetNode())
			if trip > longest || trip == longest && names < pair {
				pair, longest = names, trip
			}
		}
	}
	if pair == "" {
		return nil
	}
	need := (roundTripsPerTimeout*longest + time.Second - 1).Truncate(time.Second)
	return []Warning{{
		fmt.Sprintf("%s are too far apart for their timeouts: a round trip takes %s, and raft.heartbeat-timeout is %s",
			pair, prose.Duration(longest), prose.Duration(timeout)),
		fmt.Sprintf("set raft.heartbeat-timeout and raft.election-timeout to %s on all nodes, and restart one after the other", need),
	}}
}

// fullDisk returns the warning for a node whose disk has less than lowDisk bytes free.
func fullDisk(node string, free uint64) Warning {
	state := fmt.Sprintf("nearly full: %s are free", prose.Size(int64(free)))
	if free == 0 {
		state = "full"
	}
	then := "a node stops when it cannot write, and does not start with less than disk.min-free (%s by default), so free some space"
	if free < minFree {
		then = "THE NODE WOULD NOT START AGAIN, unless its disk.min-free is lower than the default of %s; free some space before you stop it"
	}
	return Warning{"the disk of " + node + " is " + state, fmt.Sprintf(then, prose.Size(minFree))}
}
