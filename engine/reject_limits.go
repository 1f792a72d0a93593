package engine

import (
	"fmt"
	"strings"
)

// Limit names for Rejected.Limit. They are stored with cached responses, so changing one changes
// snapshots and digests.
const (
	limitSessions              = "sessions"
	limitLocks                 = "locks"
	limitMemory                = "memory for locks and waiting requests"
	limitQueueSlots            = "locks per request (including ancestors)"
	limitRequestsPerLock       = "requests per lock"
	limitLocksPerSession       = "locks held per session"
	limitWaitsPerSession       = "waits per session"
	limitWaitingLeases         = "waiting leases per principal"
	limitLeaseWork             = "simultaneous extensions and releases per principal"
	limitHoldCount             = "acquisitions per grant"
	limitValueBytes            = "bytes of values"
	limitHierarchyChangeValues = "values affected by a hierarchy change"
	limitPriority              = "priority"
	limitRules                 = "paths with custom rules"

	limitSessionWaitsPerLock = "waits per session for one lock"

	limitLimiters      = "rate limiters"
	limitKeyedLimiters = "rate limiters with keys"
	limitRateReceipts  = "recent rate limit requests"
	limitRateWaiters   = "rate limit waiters"
	limitRuns          = "run records"
)

const (
	pruneRunsAdvice      = "delete the history of retired jobs with `lockstep runs prune PATH`"
	refillLimitersAdvice = "wait for existing limiters to refill"
)

// limitDescription is the data for the error message about a limit.
type limitDescription struct {
	maximum uint64
	// unit follows maximum in the message, if the limit's name does not imply it.
	unit   string
	advice string
	// needsAction is set if usage does not fall as other work completes, so waiting does not help.
	needsAction bool
}

// describeLimit returns the zero value for an unknown name.
func (l Limits) describeLimit(name string) limitDescription {
	switch name {
	case limitSessions:
		return limitDescription{maximum: uint64(l.Sessions), advice: "close unused sessions"}
	case limitLocks:
		return limitDescription{maximum: uint64(l.Locks), advice: "release unused locks, or clear unused values"}
	case limitMemory:
		return limitDescription{maximum: l.MemoryBytes(), unit: " bytes", advice: "release unused locks, or send fewer requests"}
	case limitQueueSlots:
		return limitDescription{maximum: MaxQueueSlots, advice: "request fewer locks at a time", needsAction: true}
	case limitRequestsPerLock:
		return limitDescription{maximum: uint64(l.RequestsPerLock), advice: "spread the work across more locks"}
	case limitLocksPerSession:
		return limitDescription{maximum: uint64(l.LocksPerSession), advice: "release some, or use more sessions", needsAction: true}
	case limitWaitsPerSession:
		return limitDescription{maximum: uint64(l.WaitsPerSession), advice: "wait for fewer locks at a time, or use more sessions"}
	case limitSessionWaitsPerLock:
		return limitDescription{
			maximum: (uint64(l.WaitsPerSession) + 1) / 2, unit: ", or fewer if the session waits for other locks",
			advice: "queue fewer requests for this lock, or use more sessions",
		}
	case limitWaitingLeases:
		return limitDescription{maximum: uint64(l.MaxWaitingLeases()), advice: "queue fewer leases, or use sessions"}
	case limitHoldCount:
		return limitDescription{maximum: MaxHoldCount, advice: "look for a missing release", needsAction: true}
	case limitValueBytes:
		return limitDescription{maximum: uint64(l.ValueBytes), advice: "clear unused values", needsAction: true}
	case limitHierarchyChangeValues:
		return limitDescription{maximum: MaxValuesOnHierarchyChange, advice: "clear values in the namespace first", needsAction: true}
	case limitRules:
		return limitDescription{maximum: MaxRules, advice: "remove unused policies with `lockstep policy`", needsAction: true}
	case limitLimiters:
		return limitDescription{maximum: l.MaxLimiters(), advice: refillLimitersAdvice}
	case limitKeyedLimiters:
		return limitDescription{maximum: limitForKeyedRequests(l.MaxLimiters()), advice: refillLimitersAdvice}
	case limitRateReceipts:
		return limitDescription{
			maximum: l.MaxRateReceipts(), advice: "request permits in batches",
			unit: fmt.Sprintf(" in %v, or %d with a key", ReceiptRetention, limitForKeyedRequests(l.MaxRateReceipts())),
		}
	case limitRuns:
		return limitDescription{maximum: l.MaxRunRecords(), advice: pruneRunsAdvice, needsAction: true}
	default:
		return limitDescription{}
	}
}

// limitReachedDetail returns the message for ReasonResourceExhausted.
func (l Limits) limitReachedDetail(limit string) string {
	if limit == limitLeaseWork { // a work budget, whose units mean nothing to users
		return "the limit on " + limit + " has been reached, so the lease was not changed: retry the request"
	}
	name, isShare := strings.CutSuffix(limit, perPrincipalSuffix)
	if limit == limitWaitingLeases {
		name, isShare = limit, false
	}
	switch d := l.describeLimit(name); {
	case d.maximum == 0:
		return "the limit on " + limit + " has been reached"
	case isShare:
		return fmt.Sprintf("the limit on %s has been reached (a share of the cluster's %d%s): %s", limit, d.maximum, d.unit, d.advice)
	default:
		return fmt.Sprintf("the limit on %s has been reached (maximum %d%s): %s", limit, d.maximum, d.unit, d.advice)
	}
}

// NeedsAction reports whether the request reached a limit that waiting does not clear. Callers must not
// be told to retry it, although RetryAfter may be set, because that field is part of the replicated state.
func (r *Rejected) NeedsAction() bool {
	return r.Reason == ReasonResourceExhausted && Limits{}.describeLimit(strings.TrimSuffix(r.Limit, perPrincipalSuffix)).needsAction
}

// quotaAdvice returns advice for a caller that has reached a quota.
func quotaAdvice(limit string) string {
	switch {
	case strings.HasPrefix(limit, limitRuns):
		return pruneRunsAdvice
	case strings.HasPrefix(limit, limitLimiters):
		return refillLimitersAdvice
	default:
		return "release some"
	}
}
