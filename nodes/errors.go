package nodes

import (
	"errors"

	"lockstep/nodes/identity"
)

// AddressError is returned by Run if the only voter advertises an address that its log does not have.
type AddressError = identity.AddressError

var (
	// ErrAborted simulates a crash when used as the cancellation cause of Run's context. The node stops
	// immediately, without transferring leadership.
	ErrAborted = errors.New("nodes: aborted")
	// ErrStopping is returned by Ready and Healthy when the node is not running yet, is stopping or
	// has stopped.
	ErrStopping = errors.New("nodes: not running")
	// ErrOutdated is returned by Run if the data directory is a stale copy and must be replaced.
	ErrOutdated = identity.ErrOutdated

	// The following errors come from membership safety checks. The request had no effect.

	// ErrMember means that the node or the address is already in the cluster.
	ErrMember = errors.New("nodes: already a member")
	// ErrNoMember means that the node is not in the cluster.
	ErrNoMember = errors.New("nodes: no such member")
	// ErrNoVote means that the request requires a voter, but the member is not one.
	ErrNoVote = errors.New("nodes: member is not a voter")
	// ErrInPlace is returned by Replace if the member is still running with its original disk.
	ErrInPlace = errors.New("nodes: member is still running with its original disk")
	// ErrNoQuorum means that too few other voters are reachable to form a quorum without the member.
	ErrNoQuorum = errors.New("nodes: the cluster would lose its quorum")
	// ErrFewVoters is returned by MayStop along with ErrNoQuorum if the cluster is too small to lose any voter.
	ErrFewVoters = errors.New("a cluster with fewer than three voters needs all of them")
	// ErrNeeded is returned by MayStop along with ErrNoQuorum if the cluster currently has a leader.
	ErrNeeded = errors.New("keep this node running")
	// ErrChanging means that another membership change must finish first.
	ErrChanging = errors.New("nodes: another membership change is in progress")
	// ErrDuplicateNode means that two processes are running with the same node ID.
	ErrDuplicateNode = errors.New("nodes: duplicate node")
	// ErrUnresponsive means that the target of a leadership transfer is unreachable or unhealthy.
	ErrUnresponsive = errors.New("nodes: the node is unreachable or unhealthy")
	// ErrTransferFailed means that the leadership could not be transferred.
	ErrTransferFailed = errors.New("nodes: the leadership transfer failed")
)
