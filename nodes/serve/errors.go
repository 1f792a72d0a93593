package serve

import (
	"errors"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// ProblemError is returned by Handle, Admit and Backup if a request was not executed, or if its outcome is unknown. The problem's
// code says which, and whether to try again.
type ProblemError struct{ Problem *lockstepv1.Problem }

// Error returns what happened and what to do.
func (e *ProblemError) Error() string { return e.Problem.GetDetail() }

// ProblemOf returns the problem in err, or nil if err is not a *ProblemError.
func ProblemOf(err error) *lockstepv1.Problem {
	if e, ok := errors.AsType[*ProblemError](err); ok {
		return e.Problem
	}
	return nil
}

// RejectionError is returned by Retry.Do if the cluster rejected a request. The request had no effect.
type RejectionError struct{ Rejection *lockstepv1.Rejection }

// Error returns why the request was rejected, and what to do.
func (e *RejectionError) Error() string { return e.Rejection.GetDetail() }

// InDoubtError is returned by Retry.Do if a request may or may not have taken effect.
type InDoubtError struct {
	// Last is the error of the last attempt. It is deliberately not wrapped, because it says nothing about the earlier attempts.
	Last error
}

// Error says that the outcome is unknown, and why the last attempt failed.
func (e *InDoubtError) Error() string { return "the request may have taken effect: " + e.Last.Error() }

var (
	// ErrEnded is returned by Handle and Next when their Caller has ended.
	ErrEnded = errors.New("serve: the caller has ended")

	// errShed is returned by Handle for a request that was never sent.
	errShed = &ProblemError{&lockstepv1.Problem{
		Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: "the request has waited too long behind others, and was not executed: send fewer",
	}}
	// errSlowReader ends the stream of a client that reads replies more slowly than it sends
	// requests.
	errSlowReader = errors.New("the client reads too slowly")
	// errIgnoresRejections ends the relayed stream of a client that keeps sending too many requests.
	errIgnoresRejections = errors.New("the client keeps exceeding its limits and ignores the rejections")
	// errRelayEnded ends the writer to the leader when the relay ends.
	errRelayEnded = errors.New("the relay has ended")
	// errLeadershipOver means that the leadership ended while a read was prepared. It also ends the callers of a leadership.
	errLeadershipOver = errors.New("this node has stopped leading")
)

// errOverflow is errSlowReader for a caller that has exceeded only the bound of its own sink, perhaps with one burst of requests.
var errOverflow = fmt.Errorf("%w", errSlowReader)
