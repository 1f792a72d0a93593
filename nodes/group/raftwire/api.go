package raftwire

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peers"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// StateMachine is the replicated state machine. Apply, ApplyConfiguration, Snapshot and
// Restore are called from one goroutine at a time.
type StateMachine interface {
	// Apply executes a committed entry. On the node that proposed the entry, Proposal.Wait returns
	// Apply's result.
	Apply(index, term uint64, data []byte) any
	// ApplyConfiguration is called when Raft applies a configuration entry at index.
	ApplyConfiguration(index uint64)
	// Snapshot returns the current state in O(1). The image is encoded concurrently with later
	// calls of Apply.
	Snapshot() (SnapshotImage, error)
	// Restore replaces the state with a snapshot that was taken at the given index and written by
	// SnapshotImage.WriteSnapshot. If it returns an error, the node halts.
	Restore(index, term uint64, r io.Reader) error
}

// ProposalInfoReceiver is an optional interface for a StateMachine that needs proposal timestamps.
type ProposalInfoReceiver interface {
	// SetProposalInfo is called before each Apply with the leader's wall-clock time at proposal and the
	// proposer's note. The time is zero if the entry has no timestamp; see Config.RecordWallTime. Replicated
	// state must not depend on either value.
	SetProposalInfo(wall time.Time, note []byte)
}

// SnapshotImage is a point-in-time view of the state that can be encoded while the machine keeps applying entries.
type SnapshotImage interface {
	WriteSnapshot(w io.Writer) error
}

// Stores holds the stores for Raft's durable state. Open wraps them with integrity checks and watchdogs.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
}

// Peers opens and accepts streams between nodes. *peers.Manager implements it.
type Peers interface {
	OpenStream(
		ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, hello *lockstepv1.Hello,
	) (*peers.OutboundStream, error)
	AwaitConnected(ctx context.Context, node string) error
	RegisterHandler(kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, h peers.StreamHandler)
}

var _ Peers = (*peers.Manager)(nil)

// Deps are the dependencies of Open. All fields except OnAppendAcked and DeferSoleVoterElection are required.
type Deps struct {
	// Peers must not have been started yet, because Open registers stream handlers with it.
	Peers        Peers
	Stores       Stores
	StateMachine StateMachine
	Clocks       clocks.Clocks
	Logger       *slog.Logger
	// OnAppendAcked, if not nil, is called on the leader whenever a follower acknowledges an append. It
	// receives the term and the index of a committed entry that the follower has stored.
	OnAppendAcked func(node string, term, index uint64)
	// OnLeaderTransfer, if not nil, is called before Raft is asked to transfer leadership.
	OnLeaderTransfer func()
	// DeferSoleVoterElection keeps a node that starts as the only voter from electing itself until
	// Raft.AllowElections is called. Its term and log do not change in the meantime.
	DeferSoleVoterElection bool
	// Halt terminates the process immediately and must not return. For disk failures, reason is a *StoreError.
	Halt func(reason error)
}

// Server is a member of a Raft configuration.
type Server struct {
	Node    string
	Address string
	// DiskID is the member's disk ID. It is empty until the disk is first seen by the cluster.
	DiskID string
	// IsVoter is true for voting members. IsJoining is true if the member will be promoted once its disk ID
	// is known and it has caught up. If both are set, the member's disk is being replaced and it is
	// demoted first. If neither is set, the member is a non-voting replica.
	IsVoter, IsJoining bool
	// ReplacesNode optionally names a member to remove once this member has caught up.
	ReplacesNode string
}
