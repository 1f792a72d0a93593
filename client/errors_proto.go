package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

type problemError struct {
	code   lockstepv1.Code
	detail string
}

// Error returns the node's message, or the code if there is no message.
func (e *problemError) Error() string {
	if e.detail == "" {
		return e.code.String()
	}
	return e.detail
}

// newUnavailableError returns an ErrUnavailable with the given cause, which may be nil.
func newUnavailableError(cause error) *Error {
	e := &Error{Err: ErrUnavailable, Cause: cause}
	if cause == nil {
		e.Detail = "no node has responded; check the endpoints and the network, and that a majority of the nodes are running"
	}
	return e
}

// problemAction determines how a call proceeds after a node reports a Problem.
type problemAction uint8

const (
	// actionRetry resends the request after a delay. The request was not executed.
	actionRetry problemAction = iota + 1
	// actionRetryUncertain is like actionRetry, but the request may have been executed.
	actionRetryUncertain
	// actionRebindSession binds the session to the connection again and then resends the request.
	actionRebindSession
	// actionFail returns the error to the caller.
	actionFail
	// actionEndSession ends the session because it belongs to an earlier epoch.
	actionEndSession
)

func classifyProblem(p *lockstepv1.Problem) (problemAction, error) {
	cause := &problemError{code: p.GetCode(), detail: p.GetDetail()}
	fail := func(category error, reason Reason) (problemAction, error) {
		return actionFail, &Error{Err: category, Reason: reason, Detail: p.GetDetail(), RetryAfter: time.Duration(p.GetRetryAfterNs())}
	}
	switch p.GetCode() {
	case lockstepv1.Code_CODE_NO_LEADER, lockstepv1.Code_CODE_NO_QUORUM,
		lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, lockstepv1.Code_CODE_STOPPING:
		return actionRetry, cause
	case lockstepv1.Code_CODE_UNKNOWN_OUTCOME:
		return actionRetryUncertain, cause
	case lockstepv1.Code_CODE_NOT_BOUND:
		return actionRebindSession, cause
	case lockstepv1.Code_CODE_INVALID:
		return fail(ErrInvalid, "")
	case lockstepv1.Code_CODE_WRONG_CLUSTER:
		return fail(ErrInvalid, ReasonWrongCluster)
	case lockstepv1.Code_CODE_WRONG_EPOCH:
		return actionEndSession, cause
	case lockstepv1.Code_CODE_INCOMPATIBLE_VERSION:
		return fail(ErrInvalid, ReasonIncompatibleVersion)
	case lockstepv1.Code_CODE_TOO_STALE:
		return fail(ErrUnavailable, ReasonTooStale)
	case lockstepv1.Code_CODE_NOT_PERMITTED:
		return fail(ErrNotPermitted, "")
	case lockstepv1.Code_CODE_MEMBERSHIP_REJECTED:
		return fail(ErrInvalid, ReasonMembership)
	case lockstepv1.Code_CODE_MEMBERSHIP_CHANGED:
		return fail(ErrInvalid, ReasonMembershipChanged)
	case lockstepv1.Code_CODE_NOT_JOINED:
		return actionRetry, cause
	case lockstepv1.Code_CODE_UNSPECIFIED:
	}
	// This client does not recognize the code, so assume that the request may have been executed.
	return actionRetryUncertain, cause
}

// isPermanentError reports whether retrying on the same node would fail again.
func isPermanentError(err error) bool {
	return errors.Is(err, ErrNotPermitted) || errors.Is(err, ErrInvalid)
}

func withOp(op, path string, err error) error {
	if err == nil {
		return nil
	}
	var e *Error
	if errors.As(err, &e) && e.Op == "" {
		named := *e
		named.Op, named.Path = op, path
		return &named
	}
	if e != nil {
		return err
	}
	return &Error{Op: op, Path: path, Err: ErrUnavailable, Cause: err}
}

var errorsByReason = map[lockstepv1.Reason]struct {
	err    error
	reason Reason
}{
	lockstepv1.Reason_REASON_SESSION_UNKNOWN:     {ErrSessionExpired, ""},
	lockstepv1.Reason_REASON_SESSION_EXPIRED:     {ErrSessionExpired, ""},
	lockstepv1.Reason_REASON_WRONG_CREDENTIAL:    {ErrNotPermitted, ""},
	lockstepv1.Reason_REASON_FORBIDDEN:           {ErrNotPermitted, ReasonForbidden},
	lockstepv1.Reason_REASON_LOCKOUT:             {ErrInvalid, ReasonLockout},
	lockstepv1.Reason_REASON_QUOTA:               {ErrUnavailable, ReasonLimit},
	lockstepv1.Reason_REASON_HELD:                {ErrHeld, ""},
	lockstepv1.Reason_REASON_ADOPTED:             {ErrHeld, ReasonAdopted},
	lockstepv1.Reason_REASON_REVOKED:             {ErrHeld, ReasonRevoked},
	lockstepv1.Reason_REASON_UPGRADE_CONFLICT:    {ErrHeld, ReasonUpgradeConflict},
	lockstepv1.Reason_REASON_DEADLOCK:            {ErrHeld, ReasonDeadlock},
	lockstepv1.Reason_REASON_WAIT_DIE:            {ErrHeld, ReasonDeadlock},
	lockstepv1.Reason_REASON_NOT_HOLDER:          {ErrLost, ReasonNotHeld},
	lockstepv1.Reason_REASON_NO_GRANT:            {ErrLost, ReasonNotHeld},
	lockstepv1.Reason_REASON_CONVERSION_REQUIRED: {ErrInvalid, ReasonConversionRequired},
	lockstepv1.Reason_REASON_VERSION_MISMATCH:    {ErrInvalid, ReasonValueChanged},
	lockstepv1.Reason_REASON_NOT_EXCLUSIVE:       {ErrInvalid, ReasonNotExclusive},
	lockstepv1.Reason_REASON_ALREADY_WAITING:     {ErrInvalid, ReasonAlreadyWaiting},
	lockstepv1.Reason_REASON_LOCK_ORDER:          {ErrInvalid, ReasonLockOrder},
	lockstepv1.Reason_REASON_PERMITS_MISMATCH:    {ErrInvalid, ReasonPermitsMismatch},
	lockstepv1.Reason_REASON_NAMESPACE_IN_USE:    {ErrInvalid, ReasonNamespaceInUse},
	lockstepv1.Reason_REASON_NAMESPACE_ONLY_RULE: {ErrInvalid, ""},
	lockstepv1.Reason_REASON_INVALID:             {ErrInvalid, ""},
	lockstepv1.Reason_REASON_SEQUENCE_REUSED:     {ErrInvalid, ""},
	lockstepv1.Reason_REASON_SEQUENCE_TOO_HIGH:   {ErrInvalid, ""},
	lockstepv1.Reason_REASON_STALE_TERM:          {ErrInvalid, ""},
	lockstepv1.Reason_REASON_UNSPECIFIED:         {ErrInvalid, ""},
	lockstepv1.Reason_REASON_RESOURCE_EXHAUSTED:  {ErrUnavailable, ReasonLimit},
	lockstepv1.Reason_REASON_LEASE_UNKNOWN:       {ErrLost, ReasonNotHeld},
	lockstepv1.Reason_REASON_LEASE_ENDED:         {ErrLost, ReasonNotHeld},
	lockstepv1.Reason_REASON_TIMED_OUT:           {ErrTimeout, ""},
	lockstepv1.Reason_REASON_SECRET_REUSED:       {ErrInvalid, ""},
	lockstepv1.Reason_REASON_CANCELLED:           {ErrTimeout, ""},
	lockstepv1.Reason_REASON_MOVED:               {ErrInvalid, ReasonMoved},
	lockstepv1.Reason_REASON_MOVING:              {ErrUnavailable, ReasonMoving},
	lockstepv1.Reason_REASON_CROSS_SHARD:         {ErrInvalid, ReasonCrossShard},
	lockstepv1.Reason_REASON_SPREAD_ROOT:         {ErrInvalid, ReasonSpreadRoot},
	lockstepv1.Reason_REASON_ROUTE_CONFLICT:      {ErrInvalid, ReasonRouteConflict},
	lockstepv1.Reason_REASON_ALREADY_RUN:         {ErrInvalid, ReasonAlreadyRun},
	lockstepv1.Reason_REASON_RUN_TOO_OLD:         {ErrInvalid, ReasonRunTooOld},
	lockstepv1.Reason_REASON_RUN_ACTIVE:          {ErrInvalid, ReasonRunActive},
	lockstepv1.Reason_REASON_RUN_UNKNOWN:         {ErrInvalid, ReasonRunUnknown},
	// The request completed earlier, and the server has since discarded the response.
	lockstepv1.Reason_REASON_SEQUENCE_ACKNOWLEDGED: {ErrOutcomeUnknown, ""},
}

func newRejectionError(op, path string, r *lockstepv1.Rejection) *Error {
	e := &Error{
		Op: op, Path: path, Detail: r.GetDetail(), Limit: r.GetLimit(), Permission: r.GetPermission(), OwningCluster: r.GetCluster(),
		isClusterInactive: r.GetInactive(), leaseEnded: r.GetReason() == lockstepv1.Reason_REASON_LEASE_ENDED,
		RetryAfter: time.Duration(r.GetRetryAfterNs()), existingRun: r.GetRun(),
	}
	if h := r.GetHolder(); h != nil {
		info := grantInfo(h)
		e.Holder = &info
	}
	known, ok := errorsByReason[r.GetReason()]
	if !ok {
		e.Err = ErrInvalid
		e.Detail = fmt.Sprintf("rejected for an unknown reason (%d): %s", r.GetReason(), r.GetDetail())
		return e
	}
	e.Err, e.Reason = known.err, known.reason
	return e
}

func isSessionEnded(r *lockstepv1.Rejection) bool {
	reason := r.GetReason()
	return reason == lockstepv1.Reason_REASON_SESSION_UNKNOWN || reason == lockstepv1.Reason_REASON_SESSION_EXPIRED ||
		reason == lockstepv1.Reason_REASON_WRONG_CREDENTIAL
}

// newUnexpectedError returns the error for a response that does not match the request.
func newUnexpectedError(op, path string, f *lockstepv1.NodeFrame) *Error {
	return &Error{
		Op: op, Path: path, Err: ErrInvalid, Reason: ReasonIncompatibleVersion, Detail: fmt.Sprintf("unexpected response type %T", f.GetBody()),
	}
}

// newNotSentError returns the error for a call whose context was done before it could be sent.
func newNotSentError(ctx context.Context, op, path string, category error) *Error {
	return &Error{Op: op, Path: path, Err: category, Detail: "the request was not sent", Cause: contextCause(ctx)}
}

// newForbiddenError returns the error for a request whose permission was removed while it was queued.
func newForbiddenError(op, path string) *Error {
	return &Error{
		Op: op, Path: path, Err: ErrNotPermitted, Reason: ReasonForbidden,
		Detail: fmt.Sprintf("the acquire permission on %s was removed while the request was waiting, or the principal was revoked: "+
			"retry, or ask an operator to restore access", path),
	}
}
