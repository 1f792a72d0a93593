package fault

import (
	"context"
	"strings"
	"time"
)

// Target is the system that a plan runs against. Nodes are named n1, n2, ... and clients c1, c2, etc. A name
// identifies a process along with its host, clocks and (for nodes) disk, all of which survive restarts.
//
// All methods are safe for concurrent use. Methods that take no context start an action and return immediately.
// Redundant calls, such as cutting a link twice, are no-ops. Methods return ErrUnsupported for missing
// capabilities and ErrUnknownName for unknown names. Any other error indicates a broken run.
type Target interface {
	// Capabilities returns what the target can do. The result does not change during a run.
	Capabilities() Capabilities
	ReferenceClock
	ClusterView
	NetworkControl
	ProcessControl
	DiskControl
	IdentityControl
	ClockControl
	MembershipControl
	ACLControl
	FederationControl
	ClientControl
}

// ReferenceClock is the reference clock, also called true time. The processes under test cannot read it.
type ReferenceClock interface {
	// Now returns the true time since the run began.
	Now() time.Duration
	// WaitUntil blocks until the given true time. If ctx is canceled first, it returns the cause.
	WaitUntil(ctx context.Context, until time.Duration) error
}

// ClusterView exposes process state so that faults can select their victims. Its methods are read-only and do
// not contact the processes.
type ClusterView interface {
	// Leader returns the running leader with the highest term, or "".
	Leader() string
	// Nodes returns all nodes, including stopped ones, ordered by number.
	Nodes() []NodeState
	// Clients returns all client processes, running or not, ordered by number.
	Clients() []ClientState
}

// NodeState is the state of a node.
type NodeState struct {
	Name string
	// Running is true if the process is alive, even if paused, and is not shutting down.
	Running bool
	// Paused means that the process is alive but frozen.
	Paused bool
	// IsLoading is true while a restarted process is still reading its disk. Only the simulator sets it.
	IsLoading bool
	// IsMember and IsVoter reflect the leader's latest configuration or, if there is no leader, the latest
	// configuration seen by any node.
	IsMember, IsVoter bool
	// HasStableMembership is true if the node is running, and its own configuration matches the leader's
	// and has no member that is joining or replacing another. Only the simulator sets it.
	HasStableMembership bool
	// AppliedIndex is the node's last known applied index.
	AppliedIndex uint64
	// HasJoined is true once the other nodes have admitted and recorded the current process.
	HasJoined bool
}

// ClientState is the state of a client process.
type ClientState struct {
	Name            string
	Running, Paused bool
	// Done is true if the process has finished its steps and exited.
	Done bool
	// CertSerial is the serial number of the client's certificate. It is only needed with CanSetACL.
	CertSerial string
}

// NetworkControl changes the links between hosts. Each direction of a link is separate.
type NetworkControl interface {
	// CutLink holds back everything sent in one direction until RestoreLink. Idle timeouts keep
	// running.
	CutLink(from, to string) error
	// RestoreLink undoes CutLink. Streams on surviving connections resume, but datagrams sent during
	// the cut are lost.
	RestoreLink(from, to string) error
	// SetLinkQuality degrades one direction of a link until the next call. The zero LinkQuality restores the
	// plan's settings.
	SetLinkQuality(from, to string, q LinkQuality) error
	// ResetConnections immediately closes all connections between two hosts, on both ends.
	ResetConnections(a, b string) error
}

// LinkQuality describes impairments to one direction of a link, on top of the plan's settings.
type LinkQuality struct {
	// Latency is a fixed delay added to the link. Jitter is the maximum random delay added on top of it.
	Latency, Jitter time.Duration
	// MaxBulkDelay is the largest random delay added to an entire stream of bulk data, such as a
	// snapshot. It needs CanDelayBulkData.
	MaxBulkDelay time.Duration
	// LossPPM is the packet loss rate in parts per million. Over TCP, each loss stalls the connection for
	// LossStall to simulate a retransmission.
	LossPPM   int
	LossStall time.Duration
	// ResetPPM is the probability that a write resets its stream, in parts per million.
	ResetPPM int
	// StallPPM is the probability, in parts per million, that a read stalls its stream for up to MaxStall.
	// It requires CanResetStreams.
	StallPPM int
	MaxStall time.Duration
	// DuplicatePPM and ReorderPPM are the datagram duplication and reordering rates, in parts per million.
	// They need CanMangleDatagrams.
	DuplicatePPM, ReorderPPM int
	// Bandwidth is the link's bandwidth limit in bytes per second. If it is zero, the plan's setting applies.
	Bandwidth int
	// DropIdleAfter is the idle time after which a middlebox blackholes a TCP connection. Zero disables it.
	DropIdleAfter time.Duration
	// MaxPacketSize is the size in bytes above which packets are dropped, or 0 for no limit. It
	// needs CanDropLargePackets.
	MaxPacketSize int
	// BlockUDP and BlockTCP drop all packets of one protocol.
	BlockUDP, BlockTCP bool
}

// ProcessControl controls node and client processes.
type ProcessControl interface {
	// Crash kills a process immediately, like kill -9 or a power failure. The unsynced argument controls
	// what happens to unsynced writes.
	Crash(name string, unsynced UnsyncedWrites) error
	// StartNode starts a stopped node from its disk. A node that is still shutting down is killed first. Use
	// StartClient for clients.
	StartNode(node string) error
	// Stop initiates a graceful shutdown, which can take up to the node's StopTimeout.
	Stop(name string) error
	// Pause freezes a process. Incoming data queues up in its sockets, and it sends nothing. The mode
	// argument selects which clocks keep running. A paused process can be crashed.
	Pause(name string, mode PauseMode) error
	// Resume continues a paused process.
	Resume(name string) error
	// SetPreemption sets how often and for how long a node's threads are descheduled. The zero value disables
	// preemption. It requires CanPreemptThreads.
	SetPreemption(node string, p Preemption) error
}

// Preemption deschedules threads just before they measure elapsed time, so that they resume with stale state.
type Preemption struct {
	// ProbabilityPPM is the probability of an interruption, and MaxPause is its maximum length.
	ProbabilityPPM int
	MaxPause       time.Duration
	// ApplyDelay is a delay added after each applied log entry.
	ApplyDelay time.Duration
	// ExhaustedResources is a bitmask of node resources, such as connections, streams or memory, that other
	// principals have exhausted.
	ExhaustedResources uint8
}

// UnsyncedWrites specifies what happens to unsynced writes in a crash.
type UnsyncedWrites uint8

const (
	// UnsyncedWritesKept preserves the writes, as in a process crash.
	UnsyncedWritesKept UnsyncedWrites = 1
	// UnsyncedWritesLost discards the writes, as in a power failure. It requires CanLoseUnsyncedWrites.
	UnsyncedWritesLost UnsyncedWrites = 2
	// UnsyncedWritesTorn simulates a power failure that preserves only some of the data: a prefix of the
	// writes, out-of-order fragments, or part of the last write. It requires CanLoseUnsyncedWrites.
	UnsyncedWritesTorn UnsyncedWrites = 3
)

// PauseMode specifies how a pause affects the process's clocks.
type PauseMode uint8

const (
	// PauseModeProcess keeps the monotonic, boot and wall clocks running, as SIGSTOP does.
	PauseModeProcess PauseMode = 1
	// PauseModeMachine simulates a system suspend, which stops the monotonic clock but not the boot and wall
	// clocks. It requires CanSuspendMachine.
	PauseModeMachine PauseMode = 2
)

// DiskControl injects disk faults.
type DiskControl interface {
	// SetDiskQuality sets a node's disk impairments. The zero DiskQuality restores a healthy disk, but does not
	// restart a node that has already halted.
	SetDiskQuality(node string, q DiskQuality) error
	// CorruptDisk permanently damages a node's disk. The node's data is then considered lost, so the caller may
	// only corrupt a minority of the voters. It requires CanCorruptDisk.
	CorruptDisk(node string, c DiskCorruption) error
}

// DiskCorruption describes damage to synced data. The zero value flips one bit anywhere.
type DiskCorruption struct {
	// InLogHeader directs the damage at a frame header near the end of the log.
	InLogHeader bool
	// ZeroesSector zeroes a whole sector instead of flipping a bit, if the disk has a suitable one.
	ZeroesSector bool
}

// DiskQuality describes disk impairments on top of the plan's settings.
type DiskQuality struct {
	// SyncDelay is added to every sync. It requires CanSlowDisk.
	SyncDelay time.Duration
	// StallIO blocks every operation until the stall ends. It requires CanStallDisk.
	StallIO bool
	// FailSyncs makes each sync fail without making its data durable. It requires CanFailDisk.
	FailSyncs bool
	// NoSpace fails any write that needs more space. It requires CanFillDisk.
	NoSpace bool
}

// ClockControl injects clock faults.
type ClockControl interface {
	// SetClockRate sets the drift of a process's clocks and timers. It requires CanSkewNodeClocks
	// or CanSkewClientClocks.
	SetClockRate(name string, rate ClockRate) error
	// JumpWallClock moves a process's wall clock forward, or back if d is negative. It requires CanJumpWallClock.
	JumpWallClock(name string, d time.Duration) error
}

// MembershipControl reconfigures the cluster through its leader. Calls block until the leader responds or ctx
// is done. After an error, the outcome is unknown.
type MembershipControl interface {
	// AddNonvoter adds a non-voter. It starts a spare that has never run, but does not restart a crashed one.
	AddNonvoter(ctx context.Context, node string) error
	// AddVoter is like AddNonvoter, but the cluster promotes the node once it has caught up.
	AddVoter(ctx context.Context, node string) error
	// ReplaceMember is like AddVoter, but the cluster then also removes old. That may happen at any later time.
	ReplaceMember(ctx context.Context, old, node string) error
	// SetAddress changes a member's address. The old address remains reachable.
	SetAddress(ctx context.Context, node string) error
	// Demote makes a member a non-voter.
	Demote(ctx context.Context, node string) error
	// TransferViaAdminAPI is like TransferLeadership, but goes through the admin API.
	TransferViaAdminAPI(ctx context.Context, to string) error
	// Promote makes a member a voter.
	Promote(ctx context.Context, node string) error
	// RemoveMember removes a member. Its process keeps running.
	RemoveMember(ctx context.Context, node string) error
	// TransferLeadership transfers the leadership to a voter.
	TransferLeadership(ctx context.Context, to string) error
	// Snapshot makes a node take a snapshot now.
	Snapshot(ctx context.Context, node string) error
}

// ClientControl starts client processes and sends them commands.
type ClientControl interface {
	// StartClient starts a stopped client process from its first step.
	StartClient(name string) error
	// SendCommand sends a command to a client process. A paused process handles it first thing after
	// resuming. Commands to a stopped process are dropped.
	SendCommand(client string, cmd ClientCommand) error
}

// ClientCommand is an out-of-band instruction to a client process.
type ClientCommand struct {
	Kind ClientCommandKind
}

// ClientCommandKind is the kind of a ClientCommand.
type ClientCommandKind uint8

const (
	// CommandCheckGrants makes the process check whether its grants are still valid. It is sent whenever the
	// process resumes.
	CommandCheckGrants ClientCommandKind = 1
	// CommandWriteUnchecked makes the process write to the resource protected by each of its grants
	// without checking that the grant is valid. This simulates a pause between the check and the
	// write.
	CommandWriteUnchecked ClientCommandKind = 2
	// CommandSendProbes makes the process keep several writes in flight for a few dozen round trips. The writes
	// change no state, but their session stays open, so the process must be killed afterward.
	CommandSendProbes ClientCommandKind = 3
)

// Capabilities is a set of actions that a target supports.
type Capabilities uint64

// Each capability enables the Target methods listed in its comment.
const (
	// CanCutLinks enables CutLink and RestoreLink.
	CanCutLinks Capabilities = 1 << iota
	// CanImpairLinks enables SetLinkQuality with latency, jitter, loss and bandwidth.
	CanImpairLinks
	// CanResetStreams enables SetLinkQuality with ResetPPM.
	CanResetStreams
	// CanMangleDatagrams enables SetLinkQuality with DuplicatePPM and ReorderPPM.
	CanMangleDatagrams
	// CanDelayBulkData enables SetLinkQuality with MaxBulkDelay.
	CanDelayBulkData
	// CanResetConns enables ResetConnections.
	CanResetConns
	// CanCrash enables Crash, StartNode and Stop for nodes.
	CanCrash
	// CanLoseUnsyncedWrites enables Crash with UnsyncedWritesLost and UnsyncedWritesTorn.
	CanLoseUnsyncedWrites
	// CanPause enables Pause and Resume for nodes and client processes.
	CanPause
	// CanSuspendMachine enables Pause with PauseModeMachine.
	CanSuspendMachine
	// CanSlowDisk enables SetDiskQuality with SyncDelay.
	CanSlowDisk
	// CanStallDisk enables SetDiskQuality with StallIO.
	CanStallDisk
	// CanFailDisk enables SetDiskQuality with FailSyncs.
	CanFailDisk
	// CanFillDisk enables SetDiskQuality with NoSpace.
	CanFillDisk
	// CanCorruptDisk enables CorruptDisk.
	CanCorruptDisk
	// CanSkewNodeClocks enables SetClockRate for nodes.
	CanSkewNodeClocks
	// CanSkewClientClocks enables SetClockRate for client processes.
	CanSkewClientClocks
	// CanJumpWallClock enables JumpWallClock.
	CanJumpWallClock
	// CanChangeMembers enables all MembershipControl methods except TransferLeadership and Snapshot.
	CanChangeMembers
	// CanTransferLeader enables TransferLeadership.
	CanTransferLeader
	// CanSnapshot enables Snapshot.
	CanSnapshot
	// CanCrashClients enables Crash, Stop and StartClient for client processes.
	CanCrashClients
	// CanCommandClients enables SendCommand.
	CanCommandClients
	// CanPreemptThreads enables SetPreemption.
	CanPreemptThreads
	// CanSwapDisks enables CopyDisk and SwapDisk.
	CanSwapDisks
	// CanReplaceDisks enables AcceptNewDisk.
	CanReplaceDisks
	// CanStartIntruders enables StartIntruder and RemoveIntruder.
	CanStartIntruders
	// CanRunRivalCluster enables AddToRivalCluster.
	CanRunRivalCluster
	// CanRestore enables Restore.
	CanRestore
	// CanSetACL enables SetACL.
	CanSetACL
	// CanForgeMessages enables StartIntruder with Intruder.ForgesMessages set.
	CanForgeMessages
	// CanReportEvents means that the target reports each Event to its nemesis.
	CanReportEvents
	// CanDropIdleConns enables SetLinkQuality with DropIdleAfter.
	CanDropIdleConns
	// CanBlockProtocol enables SetLinkQuality with BlockUDP or BlockTCP. Processes must be able to
	// use either transport.
	CanBlockProtocol
	// CanFederate enables all FederationControl methods.
	CanFederate
	// CanDropLargePackets enables SetLinkQuality with MaxPacketSize.
	CanDropLargePackets
	// CanRollBackToInit enables SwapDisk with DiskInitCopy and DiskTornInitCopy.
	CanRollBackToInit

	capabilityBitLimit
)

// AllCapabilities is the set of all capabilities.
const AllCapabilities = capabilityBitLimit - 1

var capabilityNames = [...]string{
	"cut", "impair", "reset-streams", "mangle", "delay-bulk", "reset", "crash", "lose-unsynced", "pause", "suspend",
	"slow-disk", "stall-disk", "fail-disk", "fill-disk", "rot", "skew-nodes", "skew-clients", "jump",
	"change-members", "transfer", "snapshot", "crash-clients", "tell", "preempt",
	"exchange-disks", "replace-disks", "intrude", "annex", "restore", "govern", "lie", "report-events", "forget", "block", "federate",
	"drop-large", "roll-back-to-init",
}

// Has reports whether the set contains all of others.
func (c Capabilities) Has(others Capabilities) bool { return c&others == others }

// String lists the capabilities.
func (c Capabilities) String() string {
	var names []string
	for i, name := range capabilityNames {
		if c.Has(1 << i) {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}
