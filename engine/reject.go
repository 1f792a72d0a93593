package engine

import (
	"cmp"
	"fmt"
	"strings"

	"lockstep/api/routes"
	"lockstep/internal/testprobe"
)

// Names of the limits, used in Rejected.Limit.
const (
	limitSessions = "sessions"
	limitLocks    = "locks"
	limitMemory   = "memory for locks and waiting requests"
	limitPlaces   = "locks of one request with those above them"
	limitRequests = "requests per lock"
	limitHoldings = "holdings per session"
	limitWaits    = "waits per session"
	limitLeases   = "waiting leases of one principal"
	limitAtOnce   = "locks that one principal extends or frees at the same moment"
	limitCount    = "acquisitions per grant"
	limitValues   = "bytes of values"
	limitValued   = "locks with a value in a namespace whose hierarchy changes"
	limitPriority = "priority"
	limitRules    = "namespaces and locks with rules of their own"

	limitLimiters     = "rate limiters"
	limitRateReceipts = "recent rate limit requests"
	limitRateWaiters  = "rate limit waiters"
	limitRuns         = "run records"
)

// reject returns a rejection with the standard sentence for its reason.
func (e *Engine) reject(reason Reason) *Rejected {
	return e.rejectWith(reason, Cause{})
}

func (e *Engine) rejectWith(reason Reason, cause Cause) *Rejected {
	return &Rejected{Reason: reason, Detail: detail(reason, cause), Cause: cause, Position: e.position()}
}

// hasCustomDetail reports whether the Detail of a rejection is free text. It cannot be derived from the
// Cause, so it must be stored with a response that is kept for retries.
func (r Reason) hasCustomDetail() bool {
	return r == ReasonInvalid || r == ReasonLockout || r == ReasonRoutes
}

// invalid rejects a command that is invalid in the current state.
func (e *Engine) invalid(what string) *Rejected {
	return &Rejected{Reason: ReasonInvalid, Detail: what, Position: e.position()}
}

// exhausted returns the rejection of a request that would exceed a limit.
func (e *Engine) exhausted(limit string) *Rejected {
	testprobe.Reached(testprobe.EngineReachedALimit)
	rejection := e.rejectWith(ReasonResourceExhausted, Cause{Limit: limit})
	rejection.RetryAfter = RetryHint
	return rejection
}

// detailForLease is detail for the caller of a lease, who has no owner and no other locks.
func detailForLease(reason Reason, c Cause) string {
	switch {
	case reason == ReasonNotHolder:
		return "the lease does not hold that lock with that token, or not yet: use the path and the token of the answer that granted it"
	case reason == ReasonDied:
		return "others hold it or wait for it, and the namespace's scheme wait-die lets no lease wait for them: try again later"
	case reason == ReasonDeadlock:
		return "waiting would close a cycle of requests that wait for each other: try again later"
	case reason == ReasonLeaseEnded && c.EndReason == EndBroken:
		return "an operator has broken the lease, or has restored the cluster (see `lockstep history`): stop the work, and release the lease"
	case c.Limit == limitAtOnce:
		return "the limit on " + c.Limit + " is reached; the lease is unchanged: repeat the request"
	default:
		return detail(reason, c)
	}
}

// detail returns the sentence of a rejection that may be kept for retries. It depends only on the
// reason and the cause and is not part of the state, so that versions with different wording have
// the same digest.
func detail(reason Reason, c Cause) string {
	switch reason {
	case ReasonSessionUnknown:
		return "the service does not know the session; it ended long ago or never existed: open a new one"
	case ReasonSessionExpired:
		return "the session has ended, and its locks are being released: open a new one"
	case ReasonWrongCredential:
		return "the session belongs to another principal, or the secret is wrong: use the certificate and secret with which it was opened"
	case ReasonSequenceAcknowledged:
		return "the client has acknowledged the answer to this sequence, so the request is not executed again"
	case ReasonSequenceWindow:
		return "the sequence is too far ahead of the last acknowledged answer: acknowledge answers first"
	case ReasonSequenceReused:
		return "the sequence was used for a different request: use a new one"
	case ReasonCancelled:
		return "the request was cancelled before it arrived: send a new one"
	case ReasonHeld:
		return "others hold it or wait for it, and this request does not wait"
	case ReasonNotHolder:
		return "this owner has no grant with that token, or the grant has ended: acquire the lock again"
	case ReasonConversion:
		return "the owner already holds the lock in another mode: convert that grant, or release it first"
	case ReasonAlreadyWaiting:
		return "the owner already waits for a lock: use another owner, or request several locks together"
	case ReasonResourceExhausted:
		if c.Limit == limitPlaces {
			return "the request asks for too many locks, if those above them are counted: ask for fewer at once"
		}
		return "the limit on " + c.Limit + " is reached: " + remedyFor(c.Limit, "try again later")
	case ReasonInvalid:
		return "the request is not valid"
	case ReasonStaleTerm:
		return "the command was proposed in an earlier term"
	case ReasonUpgradeConflict:
		return "another holder already waits for a conversion, and each would wait for the other: release the lock and acquire it again"
	case ReasonVersion:
		return "the value has changed since it was read: read it again"
	case ReasonNotExclusive:
		return "only an exclusive grant may write the value or start a run: upgrade the grant first"
	case ReasonDeadlock:
		return "of the requests that would wait for each other, this one is the youngest: release your locks, then try again"
	case ReasonDied:
		return "an older owner blocks this request, and the namespace's deadlock scheme does not let a younger owner wait: " +
			"release your locks, then try again"
	case ReasonOrder:
		return "the namespace requires owners to acquire locks in the order of their paths, and this owner holds a later one: release it first"
	case ReasonPermits:
		return "all its users must agree on the number of permits, or on modes"
	case ReasonNamespaceInUse:
		return "the hierarchy setting can only change while no lock of the namespace is held or waited for"
	case ReasonNamespaceRules:
		return "a single lock can only have its own queue policy, and only in a namespace without hierarchy: " +
			"set the other rules for the namespace, the first segment of the path"
	case ReasonRevoked:
		return "the grant is being revoked: release it, then acquire the lock again"
	case ReasonNoGrant:
		return "no current grant of this lock has that token: list its holders"
	case ReasonForbidden:
		if c == (Cause{}) {
			return "this principal has no permissions anywhere, so a session would be of no use to it: ask an operator for permissions"
		}
		if c.Permission != 0 {
			return fmt.Sprintf("this principal lacks the %v permission at %s: ask an operator for it",
				c.Permission, cmp.Or(c.Path, "the locks of this lease"))
		}
		return "this principal lacks the permission " + c.describe() + ": ask an operator for it"
	case ReasonQuota:
		return fmt.Sprintf("the quota on %s (%d) is reached: %s, or ask an operator for a larger quota",
			c.Limit, c.Quota, remedyFor(c.Limit, "release some"))
	case ReasonMoved:
		return "cluster " + c.Cluster + " owns the path: send the request there"
	case ReasonMoving:
		if c.Unconfirmed {
			return routes.InactiveDetail
		}
		return "the path is moving to another cluster: try again in a moment"
	case ReasonCrossShard:
		return "the locks belong to different clusters or slots: request them one by one, or give their paths the same {tag}"
	case ReasonSpread:
		return "the namespace is spread over clusters, so it has no lock and no value itself: use a path below it"
	case ReasonLockout, ReasonRoutes:
		return "the change is not possible"
	case ReasonLeaseUnknown:
		return "no lease has this secret; it ended some time ago or never existed: the lock is not yours"
	case ReasonLeaseEnded:
		return "the lease has ended (" + c.EndReason.String() + "): stop the work, and acquire the lock again with a new secret"
	case ReasonTimedOut:
		return "others held the lock for as long as the request could wait: try again with a new secret"
	case ReasonAdopted:
		return "another caller has adopted the lease: only the adopter can use, extend or release it"
	case ReasonSecretReused:
		return "the secret was used for a different request: generate a new one for each"
	case ReasonAlreadyRun:
		return "the run ID has already started: skip the job, or request a retry or rerun with a new grant and nonce"
	case ReasonRunTooOld:
		return "the scheduled time is older than the job's history, so it may have run already: to run it anyway, use a named ID"
	case ReasonRunActive:
		return "a run of this job is still running: finish it, or wait until its lock is released"
	case ReasonRunUnknown:
		return "the attempt has no record: it never started, was deleted, or was followed by another attempt"
	default:
		return "rejected"
	}
}

// remedyFor returns how to get below a limit on keyed records, or usual for any other limit.
func remedyFor(limit, usual string) string {
	switch {
	case strings.HasPrefix(limit, limitRuns):
		return "delete old runs"
	case strings.HasPrefix(limit, limitLimiters):
		return "wait until some have refilled"
	default:
		return usual
	}
}
