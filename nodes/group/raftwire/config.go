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
	// ElectionTimeout is how long a candidate waits for votes, not counting the time to write them to
	// disk. It is at least HeartbeatTimeout.
	ElectionTimeout time.Duration
	// LeaderLease is how long a leader without a quorum stays leader. It is at most
	// HeartbeatTimeout. Safety does not depend on it.
	LeaderLease time.Duration
	// CommitTimeout controls how quickly an otherwise idle leader notifies followers of a commit. The
	// delay is at most twice this value. Redundant notifications are suppressed.
	CommitTimeout time.Duration
	// MaxAppendEntries is the maximum number of entries in one request, 1 to 1024.
	MaxAppendEntries int
	// MaxEntryBytes is the maximum entry size in bytes. MaxAppendEntries entries of this size, or 32 if that
	// is fewer, must fit in one frame.
	MaxEntryBytes int
	// SnapshotThreshold is the number of new log entries that triggers a snapshot. SnapshotInterval is
	// how often the node checks whether the threshold has been reached.
	SnapshotThreshold uint64
	SnapshotInterval  time.Duration
	// TrailingLogs is the number of entries retained after a snapshot is taken, so that slightly lagging
	// followers can catch up from the log. It must be at least 1.
	TrailingLogs uint64
	// CallTimeout applies to votes and heartbeats, AppendTimeout to appends, and SnapshotChunkTimeout to each
	// snapshot chunk. The timeout of a vote restarts while the voter reports that it is waiting for its disk.
	CallTimeout, AppendTimeout, SnapshotChunkTimeout time.Duration
	// RestoreTimeout is how long a follower may take to restore a received snapshot.
	RestoreTimeout time.Duration
	// DiskWriteTimeout is how long a disk write may take before the node halts.
	DiskWriteTimeout time.Duration
	// RecordWallTime adds the leader's wall-clock time to each entry, for use by the audit log (see
	// ProposalInfoReceiver). The setting may differ between nodes.
	RecordWallTime bool
}

// DefaultConfig returns a Config with all fields set except Node and Address.
func DefaultConfig() Config {
	return Config{
		HeartbeatTimeout:     750 * time.Millisecond,
		ElectionTimeout:      750 * time.Millisecond,
		LeaderLease:          750 * time.Millisecond,
		CommitTimeout:        25 * time.Millisecond,
		MaxAppendEntries:     maxEntriesPerAppend,
		MaxEntryBytes:        1 << 20,
		SnapshotThreshold:    16384,
		SnapshotInterval:     30 * time.Second,
		TrailingLogs:         8192,
		CallTimeout:          2 * time.Second,
		AppendTimeout:        10 * time.Second,
		SnapshotChunkTimeout: 10 * time.Second,
		RestoreTimeout:       time.Minute,
		DiskWriteTimeout:     10 * time.Second,
	}
}

// Validate returns an error describing every invalid field.
func (c Config) Validate() error {
	problems := []error{CheckAddress(c.Address)}
	reject := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf("raftwire: "+format, args...))
		}
	}
	reject(c.Node == "", "Node is empty")
	reject(c.HeartbeatTimeout < minRaftTimeout, "HeartbeatTimeout %v must be at least %v", c.HeartbeatTimeout, minRaftTimeout)
	reject(c.ElectionTimeout < c.HeartbeatTimeout,
		"ElectionTimeout %v must be at least HeartbeatTimeout %v", c.ElectionTimeout, c.HeartbeatTimeout)
	reject(c.LeaderLease < minRaftTimeout, "LeaderLease %v must be at least %v", c.LeaderLease, minRaftTimeout)
	reject(c.LeaderLease > c.HeartbeatTimeout, "LeaderLease %v must not exceed HeartbeatTimeout %v", c.LeaderLease, c.HeartbeatTimeout)
	reject(c.CommitTimeout < time.Millisecond, "CommitTimeout %v must be at least 1ms", c.CommitTimeout)
	reject(c.MaxAppendEntries < 1 || c.MaxAppendEntries > maxEntriesPerAppend,
		"MaxAppendEntries %d is outside the range 1..%d", c.MaxAppendEntries, maxEntriesPerAppend)
	reject(c.MaxEntryBytes < 1, "MaxEntryBytes %d must be at least 1", c.MaxEntryBytes)
	entries := min(c.MaxAppendEntries, libraryMaxAppendEntries)
	reject(entries*(c.MaxEntryBytes+entryOverheadBytes)+entryOverheadBytes > transport.MaxFrameSize,
		"%d entries of MaxEntryBytes %d do not fit into a frame of %d bytes", entries, c.MaxEntryBytes, transport.MaxFrameSize)
	reject(c.SnapshotThreshold < 1, "SnapshotThreshold must be at least 1")
	reject(c.SnapshotInterval < minRaftTimeout, "SnapshotInterval %v must be at least %v", c.SnapshotInterval, minRaftTimeout)
	reject(c.TrailingLogs < 1, "TrailingLogs must be at least 1, to retain the snapshot's last entry")
	reject(c.CallTimeout <= 0, "CallTimeout %v must be positive", c.CallTimeout)
	reject(c.AppendTimeout <= 0, "AppendTimeout %v must be positive", c.AppendTimeout)
	reject(c.SnapshotChunkTimeout <= 0, "SnapshotChunkTimeout %v must be positive", c.SnapshotChunkTimeout)
	reject(c.RestoreTimeout <= 0, "RestoreTimeout %v must be positive", c.RestoreTimeout)
	reject(c.DiskWriteTimeout <= 0, "DiskWriteTimeout %v must be positive", c.DiskWriteTimeout)
	return errors.Join(problems...)
}
