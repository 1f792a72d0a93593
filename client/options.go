package client

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"lockstep/api/routes"
)

// SessionOption configures a session.
type SessionOption func(*sessionOptions)

type sessionOptions struct {
	ttl, grace time.Duration
	// ttlSet and graceSet record whether WithTTL and WithGrace were used.
	ttlSet, graceSet bool
	label            string
	host             string
	clientKind       string
	enclosingOwners  []EnclosingOwner
	isDefault        bool
}

// WithTTL sets how long the cluster keeps the session's locks after its last heartbeat. The TTL must
// be between 3s and 24h, and defaults to the client's TTL (see [WithSessionTTL]).
//
// With a TTL below 5s, a leader change may put the session in jeopardy. For locks that should expire
// in less than 3s, use [WithHold], which supports durations down to 1ms.
func WithTTL(d time.Duration) SessionOption {
	return func(o *sessionOptions) { o.ttl, o.ttlSet = d, true }
}

// WithGrace sets the grace period, the final part of the TTL during which the session is invalid but
// can still recover. The default is 4s, or 2/5 of the TTL if you set one. A shorter grace period keeps
// locks valid for longer but leaves less time to recover. It must be long enough to cover clock drift.
func WithGrace(d time.Duration) SessionOption {
	return func(o *sessionOptions) { o.grace, o.graceSet = d, true }
}

// WithLabel sets the label shown by `lockstep sessions`, such as the host and application name. The
// default is the client's agent (see [WithAgent]).
func WithLabel(s string) SessionOption { return func(o *sessionOptions) { o.label = s } }

// EnclosingOwner identifies an owner in another session that holds its locks until this process finishes.
type EnclosingOwner struct {
	Session SessionID
	Owner   OwnerID
}

// WithEnclosingOwners declares that this process is running under locks held by the given owners, listed from
// outermost to innermost. The deadlock detector treats them as blocked whenever this session is
// waiting, provided they belong to the same principal. Only the last [MaxEnclosingOwners] are used.
func WithEnclosingOwners(owners ...EnclosingOwner) SessionOption {
	return func(o *sessionOptions) { o.enclosingOwners = owners[max(0, len(owners)-MaxEnclosingOwners):] }
}

// LockOption configures a lock or an individual request. [Lock.Acquire] accepts only the per-request options
// WithWait, WithPriority, WithLink, Within and Reentrant. [Grant.Convert] accepts only WithWait.
type LockOption func(*lockOptions)

type lockOptions struct {
	mode Mode
	// modeSet and permitsSet record whether WithMode and WithPermits were used.
	modeSet, permitsSet   bool
	holdLimit, lockDelay  time.Duration
	owner                 OwnerID
	permits, totalPermits uint32
	persistent            bool
	yieldConfig           yieldConfig
	waitLimit             time.Duration // noWaitLimit or non-negative
	priority              uint32
	linkURL               string
	outerGrants           []*Grant
	reentrant             bool
	releasedByDo          bool
	// failIfMoving disables retries after ReasonMoving.
	failIfMoving bool
	skipsMetrics bool
	// leaseClientKind and onLeaseQueued only apply to leases. See package clientext.
	leaseClientKind string
	onLeaseQueued   func(SessionID)
	// isPerRequest is set while per-request options are being applied.
	isPerRequest bool
	err          error
}

// noWaitLimit makes a request wait until its context is done.
const noWaitLimit time.Duration = -1

func newLockOptions(opts []LockOption) lockOptions {
	o := lockOptions{mode: ModeExclusive, waitLimit: noWaitLimit}
	return o.withOptions(opts)
}

// withOptions returns a copy of o with opts applied. It does not allocate if opts is empty.
func (o lockOptions) withOptions(opts []LockOption) lockOptions {
	if len(opts) == 0 {
		return o
	}
	changed := o
	for _, set := range opts {
		set(&changed)
	}
	return changed
}

func (o lockOptions) withRequestOptions(opts []LockOption) lockOptions {
	o.isPerRequest = true
	return o.withOptions(opts)
}

func (o lockOptions) withWaitLimit(wait time.Duration) lockOptions {
	o.waitLimit = wait
	return o
}

// newPerLockOption returns an option that cannot be set per request.
func newPerLockOption(name string, set func(*lockOptions)) LockOption {
	return func(o *lockOptions) {
		if o.isPerRequest {
			o.err = errors.New(name + " cannot be set per request: pass it to Session.Lock or Client.Acquire")
			return
		}
		set(o)
	}
}

// WithMode sets the lock mode. The default is [ModeExclusive]. Use [ModeShared] to allow other shared holders.
func WithMode(m Mode) LockOption {
	return newPerLockOption("WithMode", func(o *lockOptions) {
		o.mode, o.modeSet = m, true
		o.rejectModeWithPermits()
	})
}

// WithPermits treats the lock as a semaphore and acquires n of its total permits. All users must agree on the
// total. While the semaphore is in use, requests with a different total or with a mode fail with
// [ReasonPermitsMismatch]. Permits are granted in queue order, so small requests cannot starve a large one.
func WithPermits(n, total uint32) LockOption {
	return newPerLockOption("WithPermits", func(o *lockOptions) {
		o.mode = ModePermit
		o.permits = n
		o.totalPermits = total
		o.permitsSet = true
		o.rejectModeWithPermits()
	})
}

func (o *lockOptions) rejectModeWithPermits() {
	if o.modeSet && o.permitsSet {
		o.err = errors.New(modeWithPermitsMessage)
	}
}

const modeWithPermitsMessage = "both a mode and permits were given: a semaphore has no modes, so omit one of them"

// WithHold limits how long the lock can be held. The server releases it after d. To leave time for
// work to stop, the client treats the grant as lost earlier, by d/6 or the grace period, whichever is
// shorter. Use [Grant.Extend] to extend the hold. Reentering the grant does not extend it.
func WithHold(d time.Duration) LockOption {
	return newPerLockOption("WithHold", func(o *lockOptions) {
		o.holdLimit = d
		if d <= 0 {
			o.err = fmt.Errorf("the hold must be positive, got %v: omit WithHold to hold the lock indefinitely", d)
		}
	})
}

// WithLockDelay keeps the lock unavailable for d after its holder is lost, giving in-flight writes
// time to finish. The delay applies when the session or hold expires and when an operator breaks the
// lock. It also extends the stop margin of a grant from Acquire that is closed, or lost and dropped.
func WithLockDelay(d time.Duration) LockOption {
	return newPerLockOption("WithLockDelay", func(o *lockOptions) { o.lockDelay = d })
}

// WithPersistence keeps the lock held after its session ends. The lock then has no owner, and remains held until
// its hold expires or it is revoked by an operator or the same principal (with admin.Client.Revoke or `lockstep
// release PATH --force`). Use it for work that needs manual inspection if it is interrupted.
func WithPersistence() LockOption {
	return newPerLockOption("WithPersistence", func(o *lockOptions) { o.persistent = true })
}

// WithOwner sets the request's owner. Deadlocks are resolved in favor of older owners, so reusing an
// owner lets retries after ReasonDeadlock eventually succeed. Pass the result of Client.NewOwner, or a
// number from 1 to 1<<32-1. The request fails with ErrInvalid if the owner is already waiting for or
// holding a lock in the session. To nest calls, use [Within], which takes precedence.
func WithOwner(id OwnerID) LockOption {
	return newPerLockOption("WithOwner", func(o *lockOptions) {
		o.owner = id
		if id == 0 {
			o.err = errors.New("invalid owner 0: must be positive")
		}
	})
}

// MaxPriority is the highest priority.
const MaxPriority = 1000

// WithPriority sets the request's priority, from 0 to [MaxPriority]. Higher priorities are served
// first if the namespace's policy uses them (see admin.Client.SetRules). Priority only affects queue
// order and never preempts a holder.
func WithPriority(n uint32) LockOption { return func(o *lockOptions) { o.priority = n } }

// WithLink attaches a URL, such as a CI job or trace, to the grant. It is visible to anyone who can
// read the lock. The URL must use http or https, contain no credentials, and be at most 512 bytes of
// printable ASCII. Otherwise the request fails with [ErrInvalid]. An empty string means no link.
// Reentering a grant does not change its link.
func WithLink(url string) LockOption {
	return func(o *lockOptions) {
		o.linkURL = url
		o.err = cmp.Or(o.err, checkString("the link", url))
	}
}

// WithWait limits how long a request waits in the queue before failing with [ErrTimeout]. The server enforces
// the limit, which never expires early but may be delayed by a leader change. If d is 0, the request fails with
// [ErrHeld] instead of waiting. By default, a request waits until its context is done.
func WithWait(d time.Duration) LockOption {
	return func(o *lockOptions) {
		o.waitLimit = d
		if d < 0 {
			o.err = fmt.Errorf("the wait must not be negative, got %v: omit WithWait to wait indefinitely", d)
		}
	}
}

// ReadOption configures a read.
type ReadOption func(*readOptions)

type readOptions struct {
	maxStaleness  *time.Duration
	pageSize      uint32
	withoutLeases bool
	pageTimeout   time.Duration
	err           error
}

// AnyAge can be passed to [ReadStale] to accept arbitrarily stale data.
const AnyAge time.Duration = -1

// ReadStale allows any node to serve the read from its local state, provided that the state is no
// older than bound. Pass [AnyAge] for no limit. If the connected node is too stale, the client tries
// the other nodes. Reads are linearizable by default.
func ReadStale(bound time.Duration) ReadOption {
	return func(o *readOptions) {
		o.maxStaleness = &bound
		if bound < 0 && bound != AnyAge {
			o.err = fmt.Errorf("the age must not be negative, got %v: use AnyAge for no limit", bound)
		}
	}
}

// ReadPageSize sets the number of items fetched per page, from 1 to [MaxPageSize]. Each page is a separate read.
func ReadPageSize(n int) ReadOption {
	return func(o *readOptions) {
		o.pageSize = uint32(n)
		if n < 1 || n > MaxPageSize {
			o.err = fmt.Errorf("invalid page size %d: must be between 1 and %d", n, MaxPageSize)
		}
	}
}

// WatchOption configures a watch.
type WatchOption func(*watchOptions)

type watchOptions struct {
	// confirmsOnce is set if the consumer only needs the first confirmation.
	confirmsOnce     bool
	isExactPath      bool
	startPosition    *Position
	withListing      bool
	progressInterval time.Duration
	// The router sets the following fields. matchesRoutes and changedCh are copied to the watch fields
	// with the same names. If startErr is not nil, the watch immediately fails with that error.
	matchesRoutes func(*routes.Table) bool
	changedCh     chan struct{}
	startErr      error
	err           error
}

// WatchConfirmInterval enables periodic progress notifications, which distinguish an idle watch from a stalled
// one. At the start and once per interval, the client checks that the watch has received the events
// for all acknowledged writes. The watch yields [EventConfirmed] after those events, or
// [EventUnconfirmed] for each interval without a successful check. Each check costs one request.
func WatchConfirmInterval(interval time.Duration) WatchOption {
	return func(o *watchOptions) {
		o.progressInterval = interval
		if interval <= 0 {
			o.err = fmt.Errorf("WatchConfirmInterval must be positive, got %v", interval)
		}
	}
}

// WatchExact restricts the watch to the path itself, without the locks below it.
func WatchExact() WatchOption { return func(o *watchOptions) { o.isExactPath = true } }

// WatchAfter starts the watch with the events after p. By default a watch starts with the next event.
// If the cluster has been restored since p, or p is beyond the end of its log, the watch starts with a [*CompactedError].
func WatchAfter(p Position) WatchOption { return func(o *watchOptions) { o.startPosition = &p } }

// WatchListing starts the watch with an [EventListing], which holds a snapshot of the current locks.
// All later events follow. The snapshot comes from the connected node, which may lag behind the
// leader. If [WatchAfter] is also used, the snapshot is at least as recent as the given position.
func WatchListing() WatchOption { return func(o *watchOptions) { o.withListing = true } }
