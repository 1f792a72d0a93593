package serve

import (
	"errors"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// ProblemError is returned by Handle, Admit and Backup if a request was not executed, or if its outcome is unknown. The problem's
// code says which, and whether to try again.
type ProblemError struct{ Problem *lockstepv1.Problem }

// Error returns what happened and what to do.
func (e *ProblemError) Error() string { return e.Problem.GetDetail() }

// OldMemberError names a member whose program does not know a command. If the member is Silent, it may not know it.
type OldMemberError struct {
	Node   string
	Silent bool
}

// Error returns what is known about the member, and what to do.
func (e *OldMemberError) Error() string {
	if e.Silent {
		return e.Node + " does not answer, so its version is not known; start it, or remove it from the members"
	}
	return e.Node + " runs an earlier version; upgrade it first"
}

var (
	// ErrEnded is returned by Handle and Next when their Caller has ended.
	ErrEnded = errors.New("serve: the caller has ended")

	// errSlowReader ends the stream of a client that reads replies more slowly than it sends
	// requests.
	errSlowReader = errors.New("the client reads too slowly")
	// errIgnoresRefusals ends the relayed stream of a client that goes on sending too many requests.
	errIgnoresRefusals = errors.New("the client sends more than it may and ignores the refusals")
	// errRelayEnded ends the writer to the leader when the relay ends.
	errRelayEnded = errors.New("the relay has ended")
	// errLeadershipOver means that the leadership ended while a read was prepared. It also ends the callers of a leadership.
	errLeadershipOver = errors.New("this node has stopped leading")
)
