package nodes

import (
	"errors"

	"lockstep/nodes/identity"
)

// AddressMismatchError is returned by Run if the only voter advertises an address that its log does not have.
type AddressMismatchError = identity.AddressMismatchError

var (
	// ErrSimulatedCrash simulates a crash when used as the cancellation cause of Run's context. The node stops
	// immediately, without transferring leadership.
	ErrSimulatedCrash = errors.New("nodes: aborted")
	// ErrNotRunning is returned by the health checks when the node is not running yet, is stopping or
	// has stopped.
	ErrNotRunning = errors.New("nodes: not running")
	// ErrDiskDisabled is returned by Run if the data directory is a stale copy and must be replaced.
	ErrDiskDisabled = identity.ErrDiskDisabled

	// The following errors come from membership safety checks. The request had no effect.

	// ErrAlreadyMember means that the node or the address is already in the cluster.
	ErrAlreadyMember = errors.New("nodes: already a member")
	// ErrMemberNotFound means that the node is not in the cluster.
	ErrMemberNotFound = errors.New("nodes: no such member")
	// ErrNotVoter means that the request requires a voter, but the member is not one.
	ErrNotVoter = errors.New("nodes: member is not a voter")
	// ErrDiskStillInUse is returned by a disk replacement if the member is still running with its original disk.
	ErrDiskStillInUse = errors.New("nodes: member is still running with its original disk")
	// ErrWouldLoseQuorum means that too few other voters are reachable to form a quorum without the member.
	ErrWouldLoseQuorum = errors.New("nodes: the cluster would lose its quorum")
	// ErrTooFewVoters is returned by CheckSafeToStop along with ErrWouldLoseQuorum if the cluster
	// is too small to lose any voter.
	ErrTooFewVoters = errors.New("a cluster with fewer than three voters needs all of them")
	// ErrNeededForQuorum is returned by CheckSafeToStop along with ErrWouldLoseQuorum if the
	// cluster currently has a leader.
	ErrNeededForQuorum = errors.New("keep this node running")
	// ErrChangeInProgress means that another membership change must finish first.
	ErrChangeInProgress = errors.New("nodes: another membership change is in progress")
	// ErrDuplicateNode means that two processes are running with the same node ID.
	ErrDuplicateNode = errors.New("nodes: duplicate node")
	// ErrNodeUnresponsive means that the target of a leadership transfer is unreachable or unhealthy.
	ErrNodeUnresponsive = errors.New("nodes: the node is unreachable or unhealthy")
	// ErrLeaderTransferFailed means that the leadership could not be transferred.
	ErrLeaderTransferFailed = errors.New("nodes: the leadership transfer failed")
)
