package nodes

import (
	"errors"
	"fmt"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/detector"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/lease"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/quorum"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/peers"
	"lockstep/nodes/share"
)

// Config configures a Node. Start from DefaultConfig.
type Config struct {
	// Node is this node's ID, as stated in its certificate.
	Node string
	// Cluster is the cluster's name. Epoch is the epoch of the node's data.
	Cluster string
	Epoch   uint64
	// Version is the program's name and version, for logs and status. It may be empty.
	Version string
	// Listen is the address that the node listens on. Address is the one at which others reach it.
	Listen, Address string
	// Members maps the voters of a new cluster to their addresses. It includes this node and must
	// be the same on all of them. It is used only while the node's log is empty. A node without
	// Members waits until a cluster adds it.
	Members map[string]string
	// FormAfter is how long the node looks for nodes that have data of a cluster with this name
	// before it forms a new one.
	FormAfter time.Duration

	// HeartbeatTimeout is how long a follower waits without a leader before it starts an election.
	// ElectionTimeout is how long a candidate waits for votes. LeaderLease is how long a leader
	// keeps its role without contact to a quorum.
	HeartbeatTimeout, ElectionTimeout, LeaderLease time.Duration
	// CommitTimeout is how long the leader waits before it reports a commit to its followers when
	// it has nothing else to send. The delay can be about twice as long.
	CommitTimeout time.Duration
	// SnapshotThreshold is the number of new entries that justify a snapshot. SnapshotInterval is
	// how often the node checks for them. TrailingLogs is how many entries before a snapshot the
	// node keeps for followers that are slightly behind.
	SnapshotThreshold uint64
	SnapshotInterval  time.Duration
	TrailingLogs      uint64
	// RestoreTimeout is how long a node may take to restore a snapshot before the leader sends it
	// again.
	RestoreTimeout time.Duration
	// WriteDeadline is how long a write to a store may take before the node halts.
	WriteDeadline time.Duration

	// WallTime adds the leader's time of day to each log entry, for the audit log. Nodes need not agree
	// on it.
	WallTime bool

	// Limits bound the replicated state. They must be the same on all nodes and never change during
	// the life of a cluster.
	Limits engine.Limits
	// ProposalQueue is how many commands may wait for the next entry. When the queue is full,
	// clients are told to retry later. An entry holds up to BatchCommands commands and about
	// BatchBytes bytes.
	ProposalQueue, BatchCommands, BatchBytes int
	// BatchLinger is the longest time that the next entry waits, after an entry of several
	// commands, for the same number of new commands. 0 disables the wait.
	BatchLinger time.Duration

	// RoundLinger is how long a quorum check waits for more heartbeats when only heartbeats need
	// it. RoundAgain is when the node starts another check if the last one has no majority.
	// RoundTimeout is when waiting requests fail for lack of a quorum.
	RoundLinger, RoundAgain, RoundTimeout time.Duration
	// Lengthening is the factor by which this node may lengthen the TTLs that clients asked for
	// while it leads and falls behind with heartbeats. It is at most lease.MaxLengthening. 1 leaves
	// TTLs unchanged.
	Lengthening int

	// WatchEvents and WatchBytes bound the history from which watches can resume. WatchesPerStream
	// is how many watches one client stream may carry.
	WatchEvents, WatchBytes, WatchesPerStream int

	// Operators are the principals that may change members, policies and rights, and take locks away,
	// while the cluster has no rights. A "*" at the end of a name stands for any further characters.
	// None means everybody.
	Operators []string

	// MaxConnections is how many connections the clients of one principal may have to the node. All clients
	// together may have twice as many. Shares bounds in the same way what else they may use.
	MaxConnections int
	Shares         share.Limits
	// StopTimeout bounds a clean stop, including the transfer of leadership.
	StopTimeout time.Duration
}

// DefaultConfig returns a Config that lacks only Node, Cluster, Epoch, Listen and Address.
func DefaultConfig() Config {
	raft, batches := raftwire.DefaultConfig(), propose.DefaultConfig()
	rounds, watches := quorum.DefaultConfig(), watch.DefaultConfig()
	return Config{
		HeartbeatTimeout: raft.HeartbeatTimeout, ElectionTimeout: raft.ElectionTimeout, LeaderLease: raft.LeaderLease,
		CommitTimeout:     raft.CommitTimeout,
		SnapshotThreshold: raft.SnapshotThreshold, SnapshotInterval: raft.SnapshotInterval, TrailingLogs: raft.TrailingLogs,
		RestoreTimeout: raft.RestoreTimeout, WriteDeadline: raft.WriteDeadline,
		Limits:        engine.DefaultLimits(),
		ProposalQueue: batches.Queue, BatchCommands: batches.BatchCommands, BatchBytes: batches.BatchBytes,
		BatchLinger: batches.Linger,
		RoundLinger: rounds.Linger, RoundAgain: rounds.Again, RoundTimeout: rounds.Timeout,
		Lengthening: 4,
		WatchEvents: watches.Events, WatchBytes: watches.Bytes, WatchesPerStream: watches.Watches,
		MaxConnections: peers.DefaultConfig().MaxConnections, Shares: share.DefaultLimits(),
		StopTimeout: 10 * time.Second,
		FormAfter:   3 * time.Second,
	}
}

// Validate reports which fields are invalid, and why.
func (c Config) Validate() error {
	var problems []error
	refuse := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf("nodes: "+format, args...))
		}
	}
	refuse(c.Listen == "", "Listen is empty")
	refuse(len(c.Node) > engine.MaxNodeBytes, "Node has %d bytes, more than %d", len(c.Node), engine.MaxNodeBytes)
	refuse(c.StopTimeout <= 0, "StopTimeout %v is not positive", c.StopTimeout)
	if address, member := c.Members[c.Node]; len(c.Members) > 0 {
		refuse(!member, "Members do not have this node, %q", c.Node)
		refuse(member && address != c.Address, "Members say that %q is at %q, Address says %q", c.Node, address, c.Address)
	}
	for _, node := range sortedKeys(c.Members) {
		problems = append(problems, raftwire.CheckAddress(c.Members[node]))
	}
	refuse(c.RoundLinger < 0, "RoundLinger %v is negative", c.RoundLinger)
	refuse(c.RoundAgain <= 0, "RoundAgain %v is not positive", c.RoundAgain)
	refuse(c.RoundTimeout < c.RoundAgain, "RoundTimeout %v is below RoundAgain %v", c.RoundTimeout, c.RoundAgain)
	refuse(c.Lengthening < 1 || c.Lengthening > lease.MaxLengthening, "Lengthening %d is not within 1 to %d", c.Lengthening, lease.MaxLengthening)
	return errors.Join(append(problems,
		c.peers().Validate(), c.raft().Validate(), c.batches().Validate(), c.watches().Validate(), c.engine().Validate())...)
}

func (c Config) peers() peers.Config {
	cfg := peers.DefaultConfig()
	cfg.Node, cfg.Cluster, cfg.Epoch, cfg.Agent = c.Node, c.Cluster, c.Epoch, c.Version
	cfg.MaxConnections, cfg.Shares = c.MaxConnections, c.Shares
	return cfg
}

func (c Config) raft() raftwire.Config {
	cfg := raftwire.DefaultConfig()
	cfg.Node, cfg.Address = c.Node, c.Address
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLease = c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLease
	cfg.CommitTimeout = c.CommitTimeout
	cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs
	cfg.RestoreTimeout, cfg.WriteDeadline = c.RestoreTimeout, c.WriteDeadline
	cfg.WallTime = c.WallTime
	return cfg
}

// detector returns the timing of the failure detector. It considers a leader dead after about 0.4
// HeartbeatTimeout.
func (c Config) detector() detector.Config {
	return detector.Config{Every: c.HeartbeatTimeout / 10, Misses: 4}
}

func (c Config) batches() propose.Config {
	return propose.Config{Queue: c.ProposalQueue, BatchCommands: c.BatchCommands, BatchBytes: c.BatchBytes, Linger: c.BatchLinger}
}

func (c Config) rounds() quorum.Config {
	cfg := quorum.DefaultConfig()
	cfg.Linger, cfg.Again, cfg.Timeout = c.RoundLinger, c.RoundAgain, c.RoundTimeout
	return cfg
}

func (c Config) leaderships() leadership.Config {
	return leadership.Config{Propose: c.batches(), Confirm: c.rounds(), Lengthening: c.Lengthening}
}

func (c Config) watches() watch.Config {
	cfg := watch.DefaultConfig()
	cfg.Events, cfg.Bytes, cfg.Watches = c.WatchEvents, c.WatchBytes, c.WatchesPerStream
	return cfg
}

func (c Config) engine() engine.Config { return engine.Config{Epoch: c.Epoch, Limits: c.Limits} }
