package nodes

import (
	"time"

	"lockstep/api/capacity"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/peers"
	"lockstep/nodes/serve"
	"lockstep/nodes/splitbrain"
)

// Stats holds a node's statistics. The fields are not read atomically.
type Stats struct {
	// Routes is nil unless the cluster belongs to a federation.
	Routes *routes.Table
	// IsServingAsLeader is set while this node is serving as leader.
	IsServingAsLeader bool
	// AppliedIndex is the index of the last applied entry. EngineCounts is the size of the state.
	AppliedIndex uint64
	EngineCounts engine.Counts
	// DirectClients and RelayedClients count client connections. RequestCount counts requests on direct
	// connections.
	DirectClients, RelayedClients int
	RequestCount                  uint64
	// PanicCount counts requests that failed with a panic.
	PanicCount uint64
	// FailedGrantValidations counts Validate requests for grants that were no longer held.
	FailedGrantValidations uint64
	// AuditRecordsLost counts the records that this node could not write to its audit log.
	AuditRecordsLost uint64
	Raft             raftwire.Stats
	Peers            peers.Stats
	Watches          watch.Stats
	// SplitBrainFindings lists any split-brain conditions that the node has detected.
	SplitBrainFindings []splitbrain.Finding
	// PasswordExpiries lists the passwords that have an expiry time.
	PasswordExpiries []PasswordExpiry
}

// PasswordExpiry holds a password's public ID and expiry time.
type PasswordExpiry struct {
	ID        string
	ExpiresAt time.Time
}

// Stats returns the node's counters. Raft's counters are missing before Run has opened Raft.
func (n *Node) Stats() Stats {
	stats := Stats{
		RequestCount: n.server.RequestCount(), PanicCount: n.server.PanicCount(), FailedGrantValidations: n.server.FailedGrantValidations(),
		AuditRecordsLost: n.server.AuditRecordsLost(), Peers: n.peers.Stats(), Watches: n.watchHub.Stats(),
		SplitBrainFindings: n.SplitBrainFindings(),
	}
	stats.Routes = n.server.Routes()
	stats.DirectClients, stats.RelayedClients = n.server.ConnectionCounts()
	n.replica.WithReadLock(func(e *engine.Engine) { stats.AppliedIndex, stats.EngineCounts = e.Index(), e.Counts() })
	stats.IsServingAsLeader = n.leaderTracker.Current() != nil
	if raft := n.raft.Load(); raft != nil {
		stats.Raft = raft.Stats()
	}
	if list := n.server.ACL(); list != nil {
		for _, p := range list.Passwords {
			if p.Expires != 0 {
				stats.PasswordExpiries = append(stats.PasswordExpiries, PasswordExpiry{p.ID, time.Unix(p.Expires, 0)})
			}
		}
	}
	return stats
}

// Lag asks the leader how far behind this node is. It returns within two seconds, and returns zero if
// the node is not running.
func (n *Node) Lag() serve.ReplicationLag {
	if !n.isRunning() {
		return serve.ReplicationLag{}
	}
	return n.server.Lag()
}

// BlockingAges returns the ages of current waits and the grants blocking them; see serve.Server.BlockingAges.
func (n *Node) BlockingAges() serve.BlockingAges { return n.server.BlockingAges() }

// WaitGraph returns the wait-for graph; see serve.Server.WaitGraph.
func (n *Node) WaitGraph() *lockstepv1.WaitGraph { return n.server.WaitGraph() }

// Replica returns the node's state, for bug reports and test oracles.
func (n *Node) Replica() *replica.Replica { return n.replica }

// Capacity returns the usage of all limits; see serve.Server.Capacity.
func (n *Node) Capacity() capacity.UsageReport { return n.server.Capacity() }

// AddCapacitySource registers a function that reports additional limits, such as those on a listener.
func (n *Node) AddCapacitySource(measure func(capacity.UsageReport)) {
	n.server.AddCapacitySource(measure)
}
