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

// Machine is the replicated state machine. Apply, NoteConfiguration, Snapshot and
// Restore are called from one goroutine at a time.
type Machine interface {
	// Apply executes a committed entry. On the node that proposed the entry, Proposal.Wait returns
	// Apply's result.
	Apply(index, term uint64, data []byte) any
	// NoteConfiguration reports that Raft passed a configuration entry at index.
	NoteConfiguration(index uint64)
	// Snapshot returns the current state in O(1). The image is encoded concurrently with later
	// calls of Apply.
	Snapshot() (Image, error)
	// Restore replaces the state with the one that Image.WriteSnapshot wrote at index. An error
	// stops the node.
	Restore(index, term uint64, r io.Reader) error
}

// Timed is implemented by a Machine that wants to know when entries were proposed.
type Timed interface {
	// ProposedAt is called before each Apply with the time of day at which the leader proposed the
	// entry, by its own clock, and with the note that the proposer has added. It is the zero time if the
	// entry does not say; see Config.WallTime. Nothing that is replicated may depend on either.
	ProposedAt(wall time.Time, note []byte)
}

// Image is a state that can be encoded while the machine continues to apply entries.
type Image interface {
	WriteSnapshot(w io.Writer) error
}

// Stores hold Raft's durable state. Open wraps each of them.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
}

// Peers opens and accepts streams between nodes. *peers.Manager implements it.
type Peers interface {
	Open(
		ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.Purpose, hello *lockstepv1.Hello,
	) (*peers.Outbound, error)
	Await(ctx context.Context, node string) error
	Handle(kind lockstepv1.Hello_Kind, purpose transport.Purpose, h peers.Handler)
}

var _ Peers = (*peers.Manager)(nil)

// Deps are the dependencies of Open. All fields except Acknowledged are required.
type Deps struct {
	// Peers must not have been started yet: Open registers its handlers.
	Peers   Peers
	Stores  Stores
	Machine Machine
	Clocks  clocks.Clocks
	Logger  *slog.Logger
	// Acknowledged, if not nil, is called for each append that another node acknowledges to this
	// leader. It gets the term and the index of a committed entry that the other node has stored.
	Acknowledged func(node string, term, index uint64)
	// Halt stops the process at once. It must not return. The reason is a *StoreError if the disk is to blame.
	Halt func(reason error)
}

// Server is a member of a Raft configuration.
type Server struct {
	Node    string
	Address string
	// Disk is the ID of the member's disk. It is empty until some node has seen that disk.
	Disk string
	// Voter reports whether the member has a vote. Joining reports that the member gets a vote as
	// soon as its disk is known and has caught up. A voter that is joining first loses its vote,
	// because a new disk is to replace the one that voted. A member that is neither a voter nor
	// joining is a replica: it has all data, but no vote.
	Voter, Joining bool
	// Replaces names the member that this one is to replace, or is empty. That member is removed
	// when this one has caught up.
	Replaces string
}
