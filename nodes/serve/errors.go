package serve

import (
	"errors"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// ProblemError is returned by HandleRequest, AdmitGatewayClient and Backup if a request was not executed or its outcome is
// unknown. The problem code distinguishes the two cases and indicates whether to retry.
type ProblemError struct{ Problem *lockstepv1.Problem }

// Error implements error.
func (e *ProblemError) Error() string { return e.Problem.GetDetail() }

// ProblemOf returns the problem in err, or nil if err is not a *ProblemError.
func ProblemOf(err error) *lockstepv1.Problem {
	if e, ok := errors.AsType[*ProblemError](err); ok {
		return e.Problem
	}
	return nil
}

// RejectionError is returned by RetryPolicy.Do if the cluster rejected a request. The request had no effect.
type RejectionError struct{ Rejection *lockstepv1.Rejection }

// Error implements error.
func (e *RejectionError) Error() string { return e.Rejection.GetDetail() }

// InDoubtError is returned by RetryPolicy.Do if a request may or may not have taken effect.
type InDoubtError struct {
	// LastErr is the error from the final attempt. It is deliberately not wrapped, because an earlier
	// attempt may have succeeded.
	LastErr error
}

// Error implements error.
func (e *InDoubtError) Error() string {
	return "the request may have taken effect: " + e.LastErr.Error()
}

var (
	// ErrCallerClosed is returned by HandleRequest and NextEvent after the Caller is closed.
	ErrCallerClosed = errors.New("serve: connection closed")

	// errQueueTimeout is returned by HandleRequest if a request timed out before it could be submitted.
	errQueueTimeout = &ProblemError{&lockstepv1.Problem{
		Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: "the request timed out in the queue and was not executed; send fewer requests",
	}}
	errSlowReader             = errors.New("client is reading responses too slowly")
	errTooManyLimitViolations = errors.New("client repeatedly exceeded its limits without backing off")
	errRelayClosed            = errors.New("lost connection to the leader")
	errReadIndexTooSlow       = errors.New("checking with the leader took longer than the staleness limit")
	errLeadershipLost         = errors.New("this node is no longer the leader")
	errMemberListOutdated     = errors.New("the client's member list is outdated")
)

// errSendBufferFull wraps errSlowReader. It means that the caller's send buffer is full, as opposed to the
// principal being over its memory limit. A single burst of responses can cause this.
var errSendBufferFull = fmt.Errorf("%w", errSlowReader)
