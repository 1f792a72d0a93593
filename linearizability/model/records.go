package model

import (
	"cmp"
	"math/big"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// limiterOrRunRecord holds the state of a rate limiter, a run or a job's floor. The floor is the latest scheduled
// time whose run record has been discarded.
type limiterOrRunRecord struct {
	kind history.RecordKind
	// id has the same format as history.CopiedValue.ID. principal is the principal that is charged for the record.
	path, id, principal string
	// expiryCheckAt is when the service next checks whether the record has expired; 0 means never.
	expiryCheckAt time.Duration

	tokenBucket
	jobRunAttempt
	maxEvictedRunID string
}

func (r *limiterOrRunRecord) compare(other *limiterOrRunRecord) int {
	return cmp.Or(cmp.Compare(r.kind, other.kind), cmp.Compare(r.path, other.path), cmp.Compare(r.id, other.id))
}

func (s *Service) findLimiterOrRun(kind history.RecordKind, path, id string) *limiterOrRunRecord {
	return findFirst(s.limiterAndRunRecords, func(r *limiterOrRunRecord) bool { return r.kind == kind && r.path == path && r.id == id })
}

func (s *Service) addLimiterOrRun(r *limiterOrRunRecord) *limiterOrRunRecord {
	s.limiterAndRunRecords = append(s.limiterAndRunRecords, r)
	slices.SortFunc(s.limiterAndRunRecords, (*limiterOrRunRecord).compare)
	return r
}

func (s *Service) checkLimiterOrRunAccess(c *history.Command, permission history.Permissions, accesses ...pathAccess) history.Result {
	for _, a := range accesses {
		if !s.acl.Allows(c.Principal, permission, a.path) {
			return s.rejectForbidden(permission, a.path)
		}
	}
	if s.routingTable == nil {
		return history.Result{}
	}
	return s.checkPathsServed(accesses...)
}

// limiterOrRunBudget holds the limits and current usage for one category of records. Rate limiters have their own
// budget, while runs and floors share one.
type limiterOrRunBudget struct {
	limitName   string
	maxRecords  int
	selectQuota func(history.Quota) uint32
	records     []*limiterOrRunRecord
}

func (s *Service) limiterOrRunBudgetFor(kind history.RecordKind) limiterOrRunBudget {
	records := filter(s.limiterAndRunRecords, func(r *limiterOrRunRecord) bool {
		return (r.kind == history.RecordLimiter) == (kind == history.RecordLimiter)
	})
	if kind == history.RecordLimiter {
		return limiterOrRunBudget{"rate limiters", max(4, int(s.limits.Locks/2)), func(q history.Quota) uint32 { return q.Limiters }, records}
	}
	return limiterOrRunBudget{limitNameRuns, max(8, int(s.limits.Locks/2)), func(q history.Quota) uint32 { return q.Runs }, records}
}

// checkLimiterOrRunBudget returns a rejection if the new records would exceed a limit or quota. They must all have
// the same kind and principal.
func (s *Service) checkLimiterOrRunBudget(added ...*limiterOrRunRecord) history.Result {
	if len(added) == 0 {
		return history.Result{}
	}
	b, principal := s.limiterOrRunBudgetFor(added[0].kind), added[0].principal
	hasKey := slices.ContainsFunc(added, (*limiterOrRunRecord).isKeyedLimiter)
	if hasKey {
		b.limitName += " with keys"
	}
	usable := func(limit int) int { return int(unreservedLimit(uint64(limit), hasKey)) }
	ownCount := len(added) + len(filter(b.records, func(r *limiterOrRunRecord) bool { return r.principal == principal }))
	if limit := s.exceededLimitName(principal, b.limitName, uint64(usable(b.maxRecords)), len(b.records)+len(added), ownCount); limit != "" {
		return s.rejectExhausted(limit)
	}
	if quota := usable(s.acl.principalQuota(principal, b.selectQuota)); quota > 0 && ownCount > quota {
		return s.rejectOverLimit(history.ReasonQuota, b.limitName+" of this principal", quota)
	}
	for _, next := range added {
		b.records = append(b.records, next)
		namespace := namespaceOf(next.path)
		inNamespace := filter(b.records, func(r *limiterOrRunRecord) bool { return IsAtOrBelow(r.path, namespace) })
		if quota := usable(s.acl.namespaceQuota(namespace, b.selectQuota)); quota > 0 && len(inNamespace) > quota {
			return s.rejectOverLimit(history.ReasonQuota, b.limitName+" in "+namespace, quota)
		}
	}
	return history.Result{}
}

// roundedUpDeadline returns the log time d from now, rounded up to a whole second. The result is
// always in the future.
func (s *Service) roundedUpDeadline(d time.Duration) time.Duration {
	const maxOffset = 10 * tenYears // prevents an overflow
	return (s.now + min(max(d, 1), maxOffset) + time.Second - 1).Truncate(time.Second)
}

func (s *Service) expireLimitersAndRuns() {
	for n := 0; n < s.limits.ReceiptsPerEntry && len(s.rateReceipts) > 0 && s.rateReceipts[0].createdAt+receiptRetention <= s.now; n++ {
		s.rateReceipts = s.rateReceipts[1:]
	}
	due := filter(s.limiterAndRunRecords, func(r *limiterOrRunRecord) bool { return r.expiryCheckAt != 0 && r.expiryCheckAt <= s.now })
	slices.SortStableFunc(due, func(a, b *limiterOrRunRecord) int { return cmp.Compare(a.expiryCheckAt, b.expiryCheckAt) })
	for _, r := range due[:min(len(due), int(s.limits.DeadlinesPerEntry))] {
		switch {
		case r.kind == history.RecordLimiter:
			s.deleteLimiterIfIdle(r)
		case s.routingTable != nil && s.checkPathsServed(pathAccess{path: r.path, isWrite: true}).Reason != 0:
			r.expiryCheckAt = s.roundedUpDeadline(time.Minute) // postpone expiry while the path is being moved
		default:
			s.evictJobRun(r)
		}
	}
}

func recordKeyFromCopiedValue(v history.CopiedValue) *limiterOrRunRecord {
	return &limiterOrRunRecord{kind: v.Kind, path: v.Path, id: v.ID}
}

func hasLimiterOrRunState(v history.CopiedValue) bool {
	return v.Bucket.Rate != 0 || v.Run.State != 0 || v.Floor != ""
}

// limitExceededByCopiedValues returns the limit that copied records would exceed, or "".
func (s *Service) limitExceededByCopiedValues(values []history.CopiedValue) string {
	added := map[string]int{}
	for _, v := range values {
		if hasLimiterOrRunState(v) && s.findLimiterOrRun(v.Kind, v.Path, v.ID) == nil {
			b := s.limiterOrRunBudgetFor(v.Kind)
			added[b.limitName]++
			if len(b.records)+added[b.limitName] > b.maxRecords {
				return b.limitName
			}
		}
	}
	return ""
}

func (s *Service) storeCopiedLimiterOrRun(v history.CopiedValue) {
	if old := s.findLimiterOrRun(v.Kind, v.Path, v.ID); old != nil {
		s.limiterAndRunRecords = removeElement(s.limiterAndRunRecords, old)
	}
	if !hasLimiterOrRunState(v) {
		return
	}
	r := s.addLimiterOrRun(recordKeyFromCopiedValue(v))
	r.principal, r.maxEvictedRunID = v.Principal, v.Floor
	r.jobRunAttempt = jobRunAttempt{run: v.Run, nonceHash: v.NonceHash}
	if v.ExpiresIn != 0 {
		r.expiryCheckAt = s.roundedUpDeadline(v.ExpiresIn)
	}
	if b := v.Bucket; v.Kind == history.RecordLimiter {
		used := ratAddInt(big.NewRat(int64(b.Fraction), int64(b.Period)), int64(b.Used))
		r.tokenBucket = tokenBucket{usedPermits: used, refillRate: big.NewRat(int64(b.Rate), int64(b.Period)), refilledAt: s.now}
		s.scheduleLimiterCleanup(r)
	}
}
