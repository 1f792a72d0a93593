package raftwire

import "errors"

var (
	// ErrMembersChanged means that a conditional membership change was not made. See PutMember.
	ErrMembersChanged = errors.New("raftwire: the membership has changed")
	// ErrNotLeader is returned when an operation requires the leader and this node is not the leader. If
	// Proposal.Wait returns it, the entry is not in the log and never will be.
	ErrNotLeader = errors.New("raftwire: not the leader")
	// ErrUnknownOutcome is returned by Proposal.Wait when the entry may already be committed, or
	// may be committed later.
	ErrUnknownOutcome = errors.New("raftwire: outcome unknown")
	// ErrEntryTooLarge is returned by Proposal.Wait for an entry larger than Config.MaxEntryBytes.
	ErrEntryTooLarge = errors.New("raftwire: entry too large")
	// ErrAlreadyBootstrapped is returned by Bootstrap on a node that already has a term, a log or a snapshot.
	ErrAlreadyBootstrapped = errors.New("raftwire: node already has state")
	// ErrNothingToSnapshot is returned by Snapshot when no entry was applied since the last snapshot.
	ErrNothingToSnapshot = errors.New("raftwire: nothing new since the last snapshot")
	// ErrStaleSnapshot is returned by the snapshot store if it already has a snapshot at the same or a later
	// index. It is only returned to Raft, which logs it.
	ErrStaleSnapshot = errors.New("raftwire: snapshot is not newer")
	// ErrLogGap is returned by Open when the log begins after the end of the newest snapshot. Entries
	// are lost, and the node must not rejoin the cluster.
	ErrLogGap = errors.New("raftwire: entries are missing between snapshot and log")
	// ErrStopped is returned by calls after Shutdown.
	ErrStopped = errors.New("raftwire: stopped")
)

// These errors are wrapped by the reasons passed to Deps.Halt. Their texts are parts of a sentence.
var (
	// ErrCorrupt means that stored data is corrupt. Open can also return it.
	ErrCorrupt = errors.New("damaged")
	// ErrReadEntry means that the log store could not return an entry.
	ErrReadEntry = errors.New("failed to read entry")
	// ErrRestoreSnapshot means that the state machine could not load a snapshot.
	ErrRestoreSnapshot = errors.New("failed to restore snapshot")
	// ErrDiskStalled means that a disk operation exceeded its deadline (rule U5).
	ErrDiskStalled = errors.New("the disk is stalled")
	// ErrLeaderTransferStuck means that a leadership transfer never finished (rule U3).
	ErrLeaderTransferStuck = errors.New("a stuck leadership transfer")
	// ErrStaleLastIndex means that Raft still counts entries that it deleted to install a snapshot (rule U4).
	ErrStaleLastIndex = errors.New("a snapshot from the leader replaced a longer log with uncommitted entries")
)

// StoreError is passed to Deps.Halt when a store fails, stalls or returns corrupt data.
type StoreError struct{ Err error }

func (e *StoreError) Error() string { return e.Err.Error() }
func (e *StoreError) Unwrap() error { return e.Err }

// IsRejection reports whether err is a final response to a request, rather than a reason to retry it
// on the next leader.
func IsRejection(err error) bool {
	return err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrUnknownOutcome)
}
