package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Every error returned by this package matches one of these values with errors.Is. Many also match a
// more specific [Reason].
var (
	// ErrHeld is returned when a lock has other holders or waiters and the request does not wait. If the
	// lock is held, Error.Holder describes one of the holders.
	ErrHeld = errors.New("lockstep: lock is held")
	// ErrTimeout is returned when a request times out or is canceled before the lock is granted. The
	// request has no effect.
	ErrTimeout = errors.New("lockstep: timed out waiting for the lock")
	// ErrLost is returned when a grant has ended or the client can no longer be sure that it is held.
	// The grant never becomes valid again, so the caller must stop writing and reacquire the lock.
	ErrLost = errors.New("lockstep: lock lost")
	// ErrSessionExpired is returned when a session has expired or was closed. Its locks are lost, and
	// the caller must open a new session.
	ErrSessionExpired = errors.New("lockstep: session has ended")
	// ErrOutcomeUnknown is returned when a request may have taken effect or may still do so. It is safe to retry
	// an acquire, because the client cancels the first attempt and releases any lock it was granted. It is also
	// safe to retry a release. Before retrying a write, read the value to see whether it succeeded.
	ErrOutcomeUnknown = errors.New("lockstep: request outcome unknown")
	// ErrUnavailable is returned when the cluster is unreachable, has no leader or quorum, or has reached a limit.
	// The request had no effect unless the error also matches ErrOutcomeUnknown, and can be retried later.
	ErrUnavailable = errors.New("lockstep: cluster unavailable")
	// ErrNotPermitted is returned when the client's certificate or session secret is rejected, or the
	// client does not have the required permission.
	ErrNotPermitted = errors.New("lockstep: not permitted")
	// ErrInvalid is returned for an invalid request, which should not be retried unchanged. Error.Detail
	// describes the problem.
	ErrInvalid = errors.New("lockstep: invalid request")
)

// Reason is the specific cause of a failed request. Test for it with errors.Is:
//
//	errors.Is(err, client.ReasonDeadlock)
type Reason string

// Error returns a description of the reason. The text may change between versions.
func (r Reason) Error() string {
	if r == "" {
		return errorPrefix + "no reason"
	}
	return errorPrefix + string(r)
}

// Reasons reported with [ErrHeld].
const (
	// ReasonDeadlock means that the request was rejected to prevent or break a deadlock. The cause
	// depends on the namespace's deadlock scheme:
	//
	//   - detect: this owner was the youngest in a wait cycle.
	//   - wait-die: the request would have waited for an older owner.
	//   - wound-wait: an older owner needed the same lock.
	//
	// Release the owner's locks and retry with the same handle. The retry reuses the owner, which
	// eventually becomes the oldest and acquires the lock.
	ReasonDeadlock Reason = "waiting would deadlock"
	// ReasonUpgradeConflict means that another holder is already waiting to convert the lock, and the
	// two conversions could deadlock. Release the lock and acquire it again.
	ReasonUpgradeConflict Reason = "upgrade conflict"
	// ReasonRevoked means that the lock was revoked by an operator or on behalf of an owner with
	// precedence. Acquire and Convert report it while the owner's grant is being revoked. It is also
	// reported with ErrLost once the grant has ended.
	ReasonRevoked Reason = "lock revoked"
	// ReasonAdopted means that another caller has adopted the lease and is now responsible for the work.
	ReasonAdopted Reason = "lease already adopted"
)

// ReasonRateLimited is reported with [ErrTimeout] when a rate limiter's permits do not become available in time.
const ReasonRateLimited Reason = "rate limit exceeded"

// Reasons reported with [ErrLost].
const (
	// ReasonNotHeld means that the grant was already released or no longer exists on the server.
	ReasonNotHeld Reason = "lock is not held"
	// ReasonReleased means that this process released the lock.
	ReasonReleased Reason = "lock was released"
)

// Reasons reported with [ErrSessionExpired].
const (
	// ReasonNewEpoch means that the cluster started a new epoch, for example after a restore, which
	// expires all earlier sessions.
	ReasonNewEpoch Reason = "cluster started a new epoch"
	// ReasonClosed means that the application closed the client or ended the session. It is reported with
	// ErrUnavailable for calls that do not use a session, and with ErrLost for grants that were still held.
	ReasonClosed Reason = "closed"
)

// Reasons reported with [ErrUnavailable].
const (
	// ReasonLimit means that a server limit or quota was reached. Error.Limit identifies the limit, and
	// Error.RetryAfter suggests when to retry, or is 0 if waiting does not help.
	ReasonLimit Reason = "limit reached"
	// ReasonCircuitOpen means that the call failed without being sent because the cluster is known to be
	// down. The circuit breaker applies to lock requests, new sessions and linearizable reads whose wait
	// limit or deadline is shorter than the request timeout. It never applies to renewals, releases or
	// writes under a lock. The breaker closes when a background probe succeeds.
	ReasonCircuitOpen Reason = "cluster is down (circuit breaker is open)"
	// ReasonJeopardy means that a grant in an explicit session is currently invalid but may recover. The session
	// still holds the lock. Pause the work, and call Grant.Context again once the session is alive.
	ReasonJeopardy Reason = "lock is in jeopardy"
	// ReasonTooStale means that no reachable node is fresh enough to satisfy ReadStale.
	ReasonTooStale Reason = "node is too stale"
	// ReasonMoving means that the path is moving to another cluster, or has no owner until an operator
	// runs "lockstep routes sync". The client retries until the request times out before reporting it.
	// For requests that wait, it is reported with ErrTimeout.
	ReasonMoving Reason = "no cluster is currently serving the path"
	// ReasonCompacted means that the server has discarded events that a watch needs. Watch reports it as
	// a *CompactedError, which includes a snapshot of the watched locks.
	ReasonCompacted Reason = "the requested events have been compacted"
)

// ReasonForbidden is reported with [ErrNotPermitted] when the client's principal does not have the
// required permission. Error.Detail identifies the permission.
const ReasonForbidden Reason = "permission denied"

// Reasons reported with [ErrInvalid].
const (
	// ReasonLockout means that an ACL change would leave the cluster without operators or remove the
	// caller's operator access.
	ReasonLockout Reason = "change would lock out operators"
	// ReasonConversionRequired means that the owner already holds the lock in a different mode, or included a
	// lock it already holds in a multi-lock request. Release the lock first.
	ReasonConversionRequired Reason = "lock mode conflict"
	// ReasonAlreadyWaiting means that the owner is already waiting for a lock. To wait for several
	// locks, use separate owners or Session.Locks.
	ReasonAlreadyWaiting Reason = "the owner is already waiting"
	// ReasonSecondChild means that another request is already nested in the grant passed to Within.
	ReasonSecondChild Reason = "the outer grant already has a child"
	// ReasonLockOrder means that the namespace requires locks to be acquired in path order, and the owner
	// already holds a lock that sorts after this one.
	ReasonLockOrder Reason = "lock order violation"
	// ReasonPermitsMismatch means that the lock is in use with a different permit total, or is being used as
	// both a semaphore and a regular lock.
	ReasonPermitsMismatch Reason = "permit count mismatch"
	// ReasonValueChanged means that the value's version does not match IfVersion.
	ReasonValueChanged Reason = "the value has changed"
	// ReasonNotExclusive means that the operation requires an exclusive grant. Upgrade the grant first.
	ReasonNotExclusive Reason = "wrong lock mode"
	// ReasonNamespaceInUse means that the hierarchy setting cannot be changed because the namespace has
	// locks in use.
	ReasonNamespaceInUse Reason = "the namespace is in use"
	// ReasonMembership means that the cluster rejected a membership change.
	ReasonMembership Reason = "the membership change was rejected"
	// ReasonClusterExists means that a cluster cannot be created because a node already has its data.
	ReasonClusterExists Reason = "the cluster already exists"
	// ReasonMembershipChanged means that a membership change conflicted with another one. If the error
	// also matches [ErrOutcomeUnknown], an earlier attempt may have taken effect.
	ReasonMembershipChanged Reason = "conflicting membership change"
	// ReasonMoved means that the path belongs to another cluster, given by Error.OwningCluster. See
	// Client.ClusterFor.
	ReasonMoved Reason = "the path has moved"
	// ReasonCrossShard means that the request spans clusters or slots, or would wait indefinitely while
	// holding a lock in another cluster.
	ReasonCrossShard Reason = "locks span multiple clusters or slots"
	// ReasonSpreadRoot means that the path is a spread namespace, which cannot itself be locked or hold a value.
	ReasonSpreadRoot Reason = "no cluster owns the path"
	// ReasonRouteConflict means that a routing change is not currently allowed, or the cluster was removed from
	// its federation.
	ReasonRouteConflict Reason = "federation check failed"
	// ReasonAlreadyRun means that the run was already started, or a different outcome was already
	// recorded for the attempt.
	ReasonAlreadyRun Reason = "the run is already recorded"
	// ReasonRunTooOld means that the scheduled time predates the job's retained history, so it may have
	// already run.
	ReasonRunTooOld Reason = "the run is too old"
	// ReasonRunActive means that a run is in progress. Until it finishes, it cannot be deleted, and its
	// grant cannot be converted or used for another run.
	ReasonRunActive Reason = "a run is in progress"
	// ReasonRunUnknown means that the run was deleted or restarted.
	ReasonRunUnknown Reason = "unknown run"
	// ReasonWrongCluster means that the endpoint does not belong to the configured cluster.
	ReasonWrongCluster Reason = "the endpoint belongs to another cluster"
	// ReasonIncompatibleVersion means that the client and server use incompatible protocol versions.
	ReasonIncompatibleVersion Reason = "incompatible protocol versions"
)

// Error describes a failed request. It wraps Err, Reason and Cause, so errors.Is matches any of them.
type Error struct {
	// Op is the operation, such as "acquire".
	Op string
	// Path is the lock path, if any.
	Path string
	// Cluster is the name of the cluster that failed to serve the request. It is only set in a federation.
	Cluster string
	// Err is the general error category, such as ErrHeld.
	Err error
	// Reason is the specific cause. It may be empty.
	Reason Reason
	// Detail is a human-readable explanation. It may be empty.
	Detail string
	// Holder is one of the current holders if Err is ErrHeld. It is nil if the lock has no holders.
	Holder *GrantInfo
	// Limit is the name of the limit if Reason is ReasonLimit.
	Limit string
	// Permission is the missing permission, such as "acquire", if Reason is ReasonForbidden. It may be empty.
	Permission string
	// OwningCluster is the path's current owner if Reason is ReasonMoved. It may be empty.
	OwningCluster string
	// RetryAfter, if not 0, is how long to wait before trying again.
	RetryAfter time.Duration
	// Cause is the underlying error, if any: the caller's context error, the last failure to reach
	// a node, or ErrOutcomeUnknown.
	Cause error

	// isClusterInactive is set if the reason is ReasonMoving and the cluster has not been activated since it
	// was created, wiped or restored.
	isClusterInactive bool
	// leaseEnded is set for ErrLost if the cluster still has a record of the ended lease.
	leaseEnded bool
	// existingRun is the existing run record for ReasonAlreadyRun.
	existingRun *lockstepv1.Run
}

// Error implements the error interface. The message starts with a single "lockstep: " prefix.
func (e *Error) Error() string { return errorPrefix + e.message() }

// message is Error without the prefix.
func (e *Error) message() string {
	var b strings.Builder
	add := func(separator, text string) {
		if text != "" && b.Len() > 0 {
			b.WriteString(separator)
		}
		b.WriteString(text)
	}
	b.WriteString(e.Op)
	add(" ", e.Path)
	if e.Cluster != "" {
		add(": ", "cluster "+e.Cluster)
	}
	add(": ", e.summary())
	add(": ", e.Detail)
	if e.Holder != nil {
		where := ""
		if e.Holder.Path != e.Path && !strings.HasSuffix(e.Detail, e.Holder.Path) {
			where = e.Holder.Path + " is "
		}
		fmt.Fprintf(&b, " (%sheld by session %d with token %d)", where, e.Holder.Session, e.Holder.Token)
	}
	if e.RetryAfter > 0 {
		fmt.Fprintf(&b, " (try again in %v)", e.RetryAfter)
	}
	add(": ", messageWithoutPrefix(e.Cause))
	return b.String()
}

// errorPrefix starts every error message in this package. It is stripped from wrapped errors.
const errorPrefix = "lockstep: "

// messageWithoutPrefix returns err's message with the prefix stripped from it and from any wrapped errors.
// Occurrences inside paths and file names are preserved. It returns "" for a nil error.
func messageWithoutPrefix(err error) string {
	var wrapped []error
	switch err := err.(type) { //nolint:errorlint // this walks the tree of errors
	case nil:
		return ""
	case *Error:
		return err.message()
	case interface{ Unwrap() error }:
		wrapped = []error{err.Unwrap()}
	case interface{ Unwrap() []error }:
		wrapped = err.Unwrap()
	}
	text := err.Error()
	for _, inner := range wrapped {
		if inner != nil {
			text = strings.Replace(text, inner.Error(), messageWithoutPrefix(inner), 1)
		}
	}
	return strings.TrimPrefix(text, errorPrefix)
}

// summary returns a summary of the error, or "" if the detail or cause makes a summary redundant.
func (e *Error) summary() string {
	var narrower *Error
	switch {
	case e.Reason == "" && e.Err == ErrInvalid && (e.Detail != "" || e.Cause != nil): //nolint:errorlint // exact match intended
		return ""
	case e.Reason != "" && errors.As(e.Cause, &narrower) && narrower.Op == "" && errors.Is(narrower, e.Err) && narrower.Reason != "":
		return ""
	case e.Reason != "":
		return messageWithoutPrefix(e.Reason)
	}
	return messageWithoutPrefix(e.Err)
}

// Unwrap returns Err, and Reason and Cause if they are set.
func (e *Error) Unwrap() []error {
	all := append(make([]error, 0, 3), e.Err)
	if e.Reason != "" {
		all = append(all, e.Reason)
	}
	if e.Cause != nil {
		all = append(all, e.Cause)
	}
	return all
}

func newInvalidError(op, format string, args ...any) error {
	return &Error{Op: op, Err: ErrInvalid, Detail: fmt.Sprintf(format, args...)}
}

// errReleased is the context cause for a released grant.
var errReleased = &Error{Err: ErrLost, Reason: ReasonReleased}

// CompactedError reports that a watch has missed events. It includes a snapshot of the watched locks,
// from which the caller can rebuild its state. The watch resumes after Position.
type CompactedError struct {
	// OldestPosition is the oldest position that the watch could have resumed after.
	OldestPosition Position
	// Restored is true if events were missed because the cluster started a new epoch, or because the
	// position is from a deleted cluster. In that case, the snapshot may be older than previously delivered events.
	Restored bool
	// Moved is true if events were missed because watched paths moved between clusters, or because one of several
	// watched clusters was unavailable.
	Moved bool
	// Locks lists all locks under the watched prefix, excluding locks in UnavailableClusters.
	Locks []LockInfo
	// UnavailableClusters lists the clusters that are down or inactive, if the prefix spans several clusters.
	// The state of their locks is unknown. The watch continues without them, and yields a new
	// snapshot when one recovers.
	UnavailableClusters []string
	// Position, Time and WallTime are the snapshot's log position, log time and wall-clock time. Time and
	// WallTime are zero if the snapshot is empty.
	Position Position
	Time     LogTime
	WallTime time.Time
}

// withListing copies the snapshot in an EventListing to the error.
func (e *CompactedError) withListing(listing Event) *CompactedError {
	e.Locks = listing.Locks
	e.Position = listing.Position
	e.Time = listing.Time
	e.WallTime = listing.WallTime
	return e
}

// Error implements error.
func (e *CompactedError) Error() string {
	if len(e.UnavailableClusters) > 0 {
		return errorPrefix + "watch missed events and is continuing without these unavailable clusters: " +
			strings.Join(e.UnavailableClusters, ", ")
	}
	if e.Moved {
		return fmt.Sprintf("%swatched paths have moved, or a cluster has recovered; resuming from a fresh listing of %d locks",
			errorPrefix, len(e.Locks))
	}
	if e.Restored {
		return fmt.Sprintf("%sthe cluster was restored or replaced; resuming from a fresh listing at %v", errorPrefix, e.Position)
	}
	return fmt.Sprintf("%v: oldest position is %v; resuming from a fresh listing of %d locks at %v",
		ReasonCompacted, e.OldestPosition, len(e.Locks), e.Position)
}

// Unwrap returns an *Error with ErrUnavailable and ReasonCompacted.
func (e *CompactedError) Unwrap() error {
	return &Error{Op: "watch", Err: ErrUnavailable, Reason: ReasonCompacted}
}

// checkString returns an error if text cannot be sent. Invalid UTF-8 must be caught here because it
// would fail every request on the connection. Other checks, such as path syntax, are left to the server.
func checkString(name, text string) error {
	switch {
	case len(text) > maxStringBytes:
		return fmt.Errorf("%s is too long: %d bytes (maximum %d)", name, len(text), maxStringBytes)
	case !utf8.ValidString(text):
		return fmt.Errorf("%s %q is not valid UTF-8", name, text)
	}
	return nil
}

// contextCause returns the context's cancellation cause. An *Error cause belongs to a different request, so
// it is included in the message but not wrapped, which keeps errors.Is from matching it.
func contextCause(ctx context.Context) error {
	cause := context.Cause(ctx)
	if _, ok := errors.AsType[*Error](cause); ok {
		return fmt.Errorf("%w: %s", ctx.Err(), messageWithoutPrefix(cause))
	}
	return cause
}

type joinedErrors []error

// joinErrors combines the non-nil errors. It returns nil if there are none.
func joinErrors(errs ...error) error {
	all := slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(all) == 0 {
		return nil
	}
	return joinedErrors(all)
}

// Error joins the messages into one line, omitting "deadline exceeded" if there is a more specific cause.
func (e joinedErrors) Error() string {
	var texts []string
	for _, err := range e {
		if err != context.DeadlineExceeded { //nolint:errorlint // keep wrapped errors, which add detail
			texts = append(texts, messageWithoutPrefix(err))
		}
	}
	if len(texts) == 0 {
		return context.DeadlineExceeded.Error()
	}
	return strings.Join(texts, ": ")
}

// Unwrap returns all of the errors.
func (e joinedErrors) Unwrap() []error { return e }
