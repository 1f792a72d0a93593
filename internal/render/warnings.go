package render

import (
	"fmt"
	"time"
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
)

// HealthWarnings returns warnings about conditions that will stop a node unless an operator acts.
func (c *Cluster) HealthWarnings() []string {
	var all []string
	for _, n := range c.Nodes {
		if n.Status == nil {
			continue
		}
		if free := n.Status.DiskFree; free != nil && *free < lowDisk {
			all = append(all, diskWarning(n.Node, *free))
		}
		if took := n.Status.SlowWrite; took > n.Status.HeartbeatTimeout {
			all = append(all, fmt.Sprintf("the disk of %s is slow: a write took %s within the last minute; find out what else uses the disk, "+
				"because the node halts at raft.write-deadline", n.Node, span(took)))
		}
		if c.Quorum && n.Status.Role == "candidate" && n.Problem == "" {
			all = append(all, fmt.Sprintf("%s is running, but gets no heartbeats from the leader %s; if this persists, %s",
				n.Node, c.Leader, checkPorts))
		}
		if lost := n.Status.AuditLost; lost > 0 {
			all = append(all, fmt.Sprintf("the audit log of %s lacks %s, because they came too fast or could not be written; "+
				"its own log says which", n.Node, counted(lost, "record")))
		}
	}
	if far := c.tooFar(); far != "" {
		all = append(all, far)
	}
	return all
}

// tooFar says which nodes are too far apart for their timeouts, and what to change, or returns "".
func (c *Cluster) tooFar() string {
	var pair string // the nodes that are farthest apart
	var trip, timeout time.Duration
	for _, n := range c.Nodes {
		if n.Status == nil {
			continue
		}
		for _, d := range n.Status.Distances {
			if d.RoundTrip <= n.Status.HeartbeatTimeout/roundTripDivisor {
				continue
			}
			timeout = max(timeout, n.Status.HeartbeatTimeout)
			names := min(n.Node, d.Node) + " and " + max(n.Node, d.Node)
			if d.RoundTrip > trip || d.RoundTrip == trip && names < pair {
				pair, trip = names, d.RoundTrip
			}
		}
	}
	if pair == "" {
		return ""
	}
	need := (roundTripsPerTimeout*trip + time.Second - 1).Truncate(time.Second)
	return fmt.Sprintf("%s are too far apart for their timeouts: a round trip takes %s, and raft.heartbeat-timeout is %s; "+
		"set raft.heartbeat-timeout and raft.election-timeout to %s on all nodes, and restart one after the other",
		pair, span(trip), span(timeout), need)
}

// diskWarning returns the warning for a node whose disk has less than lowDisk bytes free.
func diskWarning(node string, free uint64) string {
	state := fmt.Sprintf("nearly full: %s are free", Size(int64(free)))
	if free == 0 {
		state = "full"
	}
	then := "a node stops when it cannot write, and does not start with less than disk.min-free (%s by default), so free some space"
	if free < minFree {
		then = "THE NODE WOULD NOT START AGAIN, unless its disk.min-free is lower than the default of %s; free some space before you stop it"
	}
	return fmt.Sprintf("the disk of %s is %s; "+then, node, state, Size(minFree))
}
