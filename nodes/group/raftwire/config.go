package raftwire

import (
	"errors"
	"fmt"
	"time"

	"lockstep/transport"
)

// Config configures a Raft node. Start from DefaultConfig.
type Config struct {
	// Node is this node's ID. Address is where other nodes reach it.
	Node, Address string
	// HeartbeatTimeout is how long a follower waits without a leader before it starts an election.
	// The leader sends heartbeats about four times as often.
	HeartbeatTimeout time.Duration
	// ElectionTimeout is how long a candidate waits for votes. It is at least HeartbeatTimeout.
	ElectionTimeout time.Duration
	// LeaderLease is how long a leader without a quorum stays leader. It is at most
	// HeartbeatTimeout. Safety does not depend on it.
	LeaderLease time.Duration
	// CommitTimeout bounds how late followers learn of a commit if the leader sends nothing else:
	// at most twice this value. The leader does not repeat what they know.
	CommitTimeout time.Duration
	// MaxAppendEntries is the maximum number of entries in one request, 1 to 1024.
	MaxAppendEntries int
	// MaxEntry is the size of the largest entry, in bytes. MaxAppendEntries entries of this size
	// must fit into one frame.
	MaxEntry int
	// SnapshotThreshold is the number of entries after the last snapshot that trigger a new one.
	// SnapshotInterval is how often the node checks that number.
	SnapshotThreshold uint64
	SnapshotInterval  time.Duration
	// TrailingLogs is the number of entries before a snapshot that stay in the log for followers
	// that lag slightly. It is at least 1.
	TrailingLogs uint64
	// CallTimeout bounds votes and heartbeats, AppendTimeout bounds appends, and ChunkTimeout
	// bounds each chunk of a snapshot.
	CallTimeout, AppendTimeout, ChunkTimeout time.Duration
	// RestoreTimeout bounds how long a node takes to restore a snapshot that it received.
	RestoreTimeout time.Duration
	// WriteDeadline bounds a write to a store. If a write takes longer, the node halts.
	WriteDeadline time.Duration
	// TransferBound is how long a leadership transfer may cause proposals to be rejected before the
	// node halts.
	TransferBound time.Duration
	// MaxInstalls is how many times the same snapshot may arrive without the node accepting an
	// entry after it. At this number the node halts.
	MaxInstalls int
	// WallTime adds the leader's time of day to each entry, for Timed machines. The audit log uses it. Nodes need not agree on it.
	WallTime bool
}

// DefaultConfig returns a Config with all fields set except Node and Address.
func DefaultConfig() Config {
	return Config{
		HeartbeatTimeout:  750 * time.Millisecond,
		ElectionTimeout:   750 * time.Millisecond,
		LeaderLease:       750 * time.Millisecond,
		CommitTimeout:     25 * time.Millisecond,
		MaxAppendEntries:  32,
		MaxEntry:          1 << 20,
		SnapshotThreshold: 16384,
		SnapshotInterval:  30 * time.Second,
		TrailingLogs:      8192,
		CallTimeout:       2 * time.Second,
		AppendTimeout:     10 * time.Second,
		ChunkTimeout:      10 * time.Second,
		RestoreTimeout:    time.Minute,
		WriteDeadline:     10 * time.Second,
		TransferBound:     15 * time.Second,
		MaxInstalls:       8,
	}
}

// Validate returns an error that names an invalid field and the reason.
func (c Config) Validate() error {
	problems := []error{CheckAddress(c.Address)}
	reject := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf("raftwire: "+format, args...))
		}
	}
	reject(c.Node == "", "Node is empty")
	reject(c.HeartbeatTimeout < minTimeout, "HeartbeatTimeout %v is below %v", c.HeartbeatTimeout, minTimeout)
	reject(c.ElectionTimeout < c.HeartbeatTimeout, "ElectionTimeout %v is below HeartbeatTimeout %v", c.ElectionTimeout, c.HeartbeatTimeout)
	reject(c.LeaderLease < minTimeout, "LeaderLease %v is below %v", c.LeaderLease, minTimeout)
	reject(c.LeaderLease > c.HeartbeatTimeout, "LeaderLease %v is above HeartbeatTimeout %v", c.LeaderLease, c.HeartbeatTimeout)
	reject(c.CommitTimeout < time.Millisecond, "CommitTimeout %v is below 1ms", c.CommitTimeout)
	reject(c.MaxAppendEntries < 1 || c.MaxAppendEntries > maxEntries,
		"MaxAppendEntries %d is outside the range 1..%d", c.MaxAppendEntries, maxEntries)
	reject(c.MaxEntry < 1, "MaxEntry %d is below 1", c.MaxEntry)
	reject(c.MaxAppendEntries*(c.MaxEntry+entryOverhead)+entryOverhead > transport.MaxFrame,
		"MaxAppendEntries %d times MaxEntry %d does not fit into a frame of %d bytes", c.MaxAppendEntries, c.MaxEntry, transport.MaxFrame)
	reject(c.SnapshotThreshold < 1, "SnapshotThreshold is 0")
	reject(c.SnapshotInterval < minTimeout, "SnapshotInterval %v is below %v", c.SnapshotInterval, minTimeout)
	reject(c.TrailingLogs < 1, "TrailingLogs is 0: the entry at a snapshot's end must stay")
	reject(c.CallTimeout <= 0, "CallTimeout %v is not positive", c.CallTimeout)
	reject(c.AppendTimeout <= 0, "AppendTimeout %v is not positive", c.AppendTimeout)
	reject(c.ChunkTimeout <= 0, "ChunkTimeout %v is not positive", c.ChunkTimeout)
	reject(c.RestoreTimeout <= 0, "RestoreTimeout %v is not positive", c.RestoreTimeout)
	reject(c.WriteDeadline <= 0, "WriteDeadline %v is not positive", c.WriteDeadline)
	reject(c.TransferBound < 2*c.ElectionTimeout+c.CallTimeout,
		"TransferBound %v is below two ElectionTimeouts and a CallTimeout, which a transfer may take", c.TransferBound)
	reject(c.MaxInstalls < 2, "MaxInstalls %d is below 2", c.MaxInstalls)
	return errors.Join(problems...)
}
