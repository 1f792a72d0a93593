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

// Stats describes a node. Its fields are not read at one instant.
type Stats struct {
	// Routes is nil unless the cluster belongs to a federation.
	Routes *routes.Table
	// Serving is set while this node serves as leader. Term is Raft's current term.
	Serving bool
	// Index is the index of the last applied entry. Counts is the size of the state.
	Index  uint64
	Counts engine.Counts
	// Clients is the number of open client connections to this node, and Relayed that of connections
	// to other nodes that relay to this one. Requests counts the requests on the former.
	Clients, Relayed int
	Requests         uint64
	// Bugs counts the requests that could not be answered because of a bug.
	Bugs uint64
	// FailedValidations counts the requests to validate a grant that had ended.
	FailedValidations uint64
	// AuditLost counts the records that this node could not write to its audit log.
	AuditLost uint64
	Raft      raftwire.Stats
	Peers     peers.Stats
	Watches   watch.Stats
	// SplitBrain is empty unless the node sees a split brain.
	SplitBrain []splitbrain.Finding
	// Passwords lists the passwords that expire, or have expired.
	Passwords []PasswordExpiry
}

// PasswordExpiry says when the password with a public ID expires.
type PasswordExpiry struct {
	ID string
	At time.Time
}

// Stats returns the node's counters. Raft's counters are missing before Run has opened Raft.
func (n *Node) Stats() Stats {
	stats := Stats{
		Requests: n.server.Requests(), Bugs: n.server.Bugs(), FailedValidations: n.server.FailedValidations(),
		AuditLost: n.server.AuditLost(), Peers: n.peers.Stats(), Watches: n.hub.Stats(), SplitBrain: n.SplitBrain(),
	}
	stats.Routes = n.server.Routes()
	stats.Clients, stats.Relayed = n.server.Connections()
	n.replica.Read(func(e *engine.Engine) { stats.Index, stats.Counts = e.Index(), e.Counts() })
	stats.Serving = n.tracker.Current() != nil
	if raft := n.raft.Load(); raft != nil {
		stats.Raft = raft.Stats()
	}
	if list := n.server.ACL(); list != nil {
		for _, p := range list.Passwords {
			if p.Expires != 0 {
				stats.Passwords = append(stats.Passwords, PasswordExpiry{p.ID, time.Unix(p.Expires, 0)})
			}
		}
	}
	return stats
}

// Lag asks the leader how far this node is behind. It returns within two seconds. A node that does not run has no lag.
func (n *Node) Lag() serve.Lag {
	if !n.isRunning() {
		return serve.Lag{}
	}
	return n.server.Lag()
}

// Blocked returns the ages of the waits, and of the grants that somebody waits or polls for; see serve.Server.Blocked.
func (n *Node) Blocked() serve.Blocked { return n.server.Blocked() }

// WaitGraph returns who waits for whom; see serve.Server.WaitGraph.
func (n *Node) WaitGraph() *lockstepv1.WaitGraph { return n.server.WaitGraph() }

// Replica returns the node's state, for bug reports and test oracles.
func (n *Node) Replica() *replica.Replica { return n.replica }

// Capacity returns the usage of all limits; see serve.Server.Capacity.
func (n *Node) Capacity() capacity.Report { return n.server.Capacity() }

// AddCapacitySource registers a function that measures further limits, such as a listener's.
func (n *Node) AddCapacitySource(measure func(capacity.Report)) { n.server.AddCapacitySource(measure) }
