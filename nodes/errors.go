package nodes

import (
	"errors"

	"lockstep/nodes/identity"
)

var (
	// ErrAborted, as the cause that ends Run's context, stops the node as if it had been killed: it
	// neither transfers leadership nor waits for anything.
	ErrAborted = errors.New("nodes: aborted")
	// ErrStopping is returned by Ready and Healthy when the node is not running yet, is stopping or
	// has stopped.
	ErrStopping = errors.New("nodes: not running")
	// ErrOutdated is returned by Run if the disk is an old copy of itself. An operator has to
	// replace it.
	ErrOutdated = identity.ErrOutdated

	// The following errors are guard rails of membership changes. The request changed nothing.

	// ErrMember means that the node or the address is already in the cluster.
	ErrMember = errors.New("nodes: already a member")
	// ErrNoMember means that the node is not in the cluster.
	ErrNoMember = errors.New("nodes: no such member")
	// ErrNoVote means that the request is only for voters.
	ErrNoVote = errors.New("nodes: this member has no vote")
	// ErrInPlace is returned by Replace for a member that runs on the disk known to the cluster.
	ErrInPlace = errors.New("nodes: this member runs on its own disk")
	// ErrNoQuorum means that too few other voters answer to continue without the member's vote.
	ErrNoQuorum = errors.New("nodes: the cluster would lose its quorum")
	// ErrFewVoters is returned by MayStop together with ErrNoQuorum if waiting cannot change the response.
	ErrFewVoters = errors.New("a cluster with fewer than three voters cannot spare one")
	// ErrNeeded is returned by MayStop together with ErrNoQuorum if the node still leads or follows a leader.
	ErrNeeded = errors.New("keep this node running")
	// ErrChanging means that another change has to end first.
	ErrChanging = errors.New("nodes: the members change one at a time")
	// ErrDuplicateNode means that two processes run as the same node.
	ErrDuplicateNode = errors.New("nodes: this node is running twice")
	// ErrUnresponsive means that the target of a leadership transfer is unreachable or unhealthy.
	ErrUnresponsive = errors.New("nodes: the node is unreachable or unhealthy")
	// ErrTransferFailed means that the leadership could not be transferred.
	ErrTransferFailed = errors.New("nodes: the leadership transfer failed")
)
