package engine

import (
	"cmp"
	"fmt"

	"lockstep/api/routes"
	"lockstep/internal/testprobe"
)

// reject returns a rejection with the standard message for reason.
func (tx *applyContext) reject(reason Reason) *Rejected {
	return tx.rejectWithCause(reason, Cause{})
}

func (tx *applyContext) rejectWithCause(reason Reason, cause Cause) *Rejected {
	return &Rejected{Reason: reason, Detail: tx.replicatedState.limits.rejectionDetail(reason, cause), Cause: cause, Position: tx.position()}
}

// hasCustomDetail reports whether rejections with this reason carry a free-form Detail. The text cannot be
// derived from the Cause, so it is stored with the cached response and is part of snapshots and digests.
func (r Reason) hasCustomDetail() bool {
	return r == ReasonInvalid || r == ReasonLockout || r == ReasonRouteConflict
}

func (tx *applyContext) rejectInvalid(detail string) *Rejected {
	return &Rejected{Reason: ReasonInvalid, Detail: detail, Position: tx.position()}
}

func (tx *applyContext) rejectExhausted(limit string) *Rejected {
	testprobe.Reached(testprobe.EngineRejectedOverLimit)
	rejection := tx.rejectWithCause(ReasonResourceExhausted, Cause{Limit: limit})
	rejection.RetryAfter = DefaultRetryAfter
	return rejection
}

// leaseRejectionDetail is like rejectionDetail, but avoids terms that do not apply to leases, such as owners.
func (l Limits) leaseRejectionDetail(reason Reason, c Cause) string {
	switch {
	case reason == ReasonNotHolder:
		return "the lease does not hold this lock with this token: use the path and token from the acquire response"
	case reason == ReasonWaitDie:
		return "the lock is in use, and leases cannot wait in a wait-die namespace: try again later"
	case reason == ReasonDeadlock:
		return "waiting for this lock would cause a deadlock: try again later"
	case reason == ReasonLeaseEnded && c.EndReason == EndBroken:
		return "an operator broke the lease or restored the cluster (see `lockstep history`): stop the protected work and release the lease"
	default:
		return l.rejectionDetail(reason, c)
	}
}

// rejectionDetail returns the standard message for a rejection. The message is derived from the reason, the
// cause and the limits rather than stored, so rewording it does not change the digest.
func (l Limits) rejectionDetail(reason Reason, c Cause) string {
	switch reason {
	case ReasonSessionUnknown:
		return "session not found (it may have expired): open a new session"
	case ReasonSessionExpired:
		return "the session has expired or was closed, and its locks are being released: open a new session"
	case ReasonWrongCredential:
		return "wrong principal or secret for this session: use the credentials that the session was opened with"
	case ReasonSequenceAcknowledged:
		return "this sequence number was already acknowledged and cannot be retried"
	case ReasonSequenceTooHigh:
		return "the sequence number is too far ahead: acknowledge earlier responses first"
	case ReasonSequenceReused:
		return "the sequence number was already used for a different request: use a new one"
	case ReasonCancelled:
		return "the request was canceled before it arrived: send a new request"
	case ReasonHeld:
		return "the lock, or one above or below it, has a holder, a waiter or a lock delay"
	case ReasonNotHolder:
		return "this owner does not hold the lock with this token (it may have expired or been released): acquire the lock again"
	case ReasonConversionRequired:
		return "the owner already holds the lock in another mode: convert that grant, or release it first"
	case ReasonAlreadyWaiting:
		return "the owner is already waiting for a lock: use a separate owner, or acquire both locks in one request"
	case ReasonResourceExhausted:
		return l.limitReachedDetail(c.Limit)
	case ReasonInvalid:
		return "invalid request"
	case ReasonStaleTerm:
		return "the command was proposed in an earlier term"
	case ReasonUpgradeConflict:
		return "another holder is already waiting to upgrade, so this upgrade could deadlock: release the lock and acquire it again"
	case ReasonVersionMismatch:
		return "the value has changed since it was read: read it again"
	case ReasonNotExclusive:
		return "writing a value or starting a run requires an exclusive lock: upgrade the lock first"
	case ReasonDeadlock:
		return "this request was chosen as the deadlock victim: release your locks, then try again"
	case ReasonWaitDie:
		return "the request is blocked by an older owner in a wait-die namespace: release your locks, then try again"
	case ReasonLockOrder:
		return "locks in this namespace must be acquired in path order: first release the locks that sort after this path"
	case ReasonPermitsMismatch:
		return "all clients must use this path the same way: either as a regular lock, or as a semaphore with the same number of permits"
	case ReasonNamespaceInUse:
		return "cannot change the hierarchy setting while the namespace has holders or waiters"
	case ReasonNamespaceOnlyRule:
		return "only the queue policy can be set on an individual lock, and only if hierarchy is off: " +
			"apply the setting to the namespace (the first path segment) instead"
	case ReasonRevoked:
		return "the grant is being revoked: release it, then acquire the lock again"
	case ReasonNoGrant:
		return "no current holder has this token: list the lock's holders to find the right one"
	case ReasonForbidden:
		if c == (Cause{}) {
			return "this principal has no permissions on any path: ask an operator for access"
		}
		if c.Permission != 0 {
			return fmt.Sprintf("this principal needs the %v permission on %s: ask an operator for access",
				c.Permission, cmp.Or(c.Path, "the lease's locks"))
		}
		return fmt.Sprintf("this principal may not use a priority of %d or more: lower the priority, or ask an operator for access", c.Quota)
	case ReasonQuota:
		return fmt.Sprintf("the quota on %s (%d) has been reached: %s, or ask an operator to raise the quota",
			c.Limit, c.Quota, quotaAdvice(c.Limit))
	case ReasonMoved:
		return "cluster " + c.Cluster + " owns the path: send the request there"
	case ReasonMoving:
		if c.Inactive {
			return routes.ClusterInactiveMessage
		}
		return "the path is moving to another cluster: try again in a moment"
	case ReasonCrossShard:
		return "the locks belong to different clusters or slots: acquire them separately, or use the same {tag} in their paths"
	case ReasonSpreadRoot:
		return "the namespace is spread across clusters, so its root cannot be locked or store a value: use a path below it"
	case ReasonLockout, ReasonRouteConflict:
		return "the change is not possible"
	case ReasonLeaseUnknown:
		return "no lease found for this secret (it may have expired): you do not hold the lock"
	case ReasonLeaseEnded:
		return "the lease has ended (" + c.EndReason.String() + "): stop the protected work and acquire the lock again with a new secret"
	case ReasonTimedOut:
		return "timed out waiting for the lock: try again with a new secret"
	case ReasonAdopted:
		return "another caller has adopted the lease: only the adopter can use, extend or release it"
	case ReasonSecretReused:
		return "the secret was already used for a different request: generate a new secret for each request"
	case ReasonAlreadyRun:
		return "a run with this ID has already started: skip the job, or request a retry or rerun with a new grant and nonce"
	case ReasonRunTooOld:
		return "the scheduled time is older than the job's history, so it may have run already: to run it anyway, use a named ID"
	case ReasonRunActive:
		return "this job has a run in progress: finish it, or wait until its lock is released"
	case ReasonRunUnknown:
		return "run attempt not found: it never started, was deleted, or was replaced by a later attempt"
	default:
		return "rejected"
	}
}
