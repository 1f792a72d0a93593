package model

import (
	"cmp"
	"math/big"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// record holds the state of a rate limiter, a run or a job's floor. The floor is the latest scheduled
// time whose run record has been discarded.
type record struct {
	kind history.RecordKind
	// id has the same format as history.CopiedValue.ID. principal is the principal that is charged for the record.
	path, id, principal string
	// checkAt is when the service next checks whether the record has expired; 0 means never.
	checkAt time.Duration

	limiter
	attempt
	floor string
}

func (r *record) compare(other *record) int {
	return cmp.Or(cmp.Compare(r.kind, other.kind), cmp.Compare(r.path, other.path), cmp.Compare(r.id, other.id))
}

func (s *Service) record(kind history.RecordKind, path, id string) *record {
	return first(s.records, func(r *record) bool { return r.kind == kind && r.path == path && r.id == id })
}

func (s *Service) addRecord(r *record) *record {
	s.records = append(s.records, r)
	slices.SortFunc(s.records, (*record).compare)
	return r
}

// admit checks permissions and routing for a rate limit or run command.
func (s *Service) admit(c *history.Command, permission history.Permissions, uses ...use) history.Result {
	for _, u := range uses {
		if !s.acl.May(c.Principal, permission, u.path) {
			return s.permissionDenied(permission, u.path)
		}
	}
	if s.table == nil {
		return history.Result{}
	}
	return s.rejectUses(uses...)
}

// budget holds the limits and current usage for one category of records. Rate limiters have their own
// budget, while runs and floors share one.
type budget struct {
	name  string
	limit int
	quota func(history.Quota) uint32
	used  []*record
}

func (s *Service) budgetOf(kind history.RecordKind) budget {
	used := those(s.records, func(r *record) bool { return (r.kind == history.RecordLimiter) == (kind == history.RecordLimiter) })
	if kind == history.RecordLimiter {
		return budget{"rate limiters", max(4, int(s.limits.Locks/2)), func(q history.Quota) uint32 { return q.Limiters }, used}
	}
	return budget{"run records", max(8, int(s.limits.Locks/2)), func(q history.Quota) uint32 { return q.Runs }, used}
}

// overBudget returns a rejection if the new records would exceed a limit or quota. They must all have
// the same kind and principal.
func (s *Service) overBudget(added ...*record) history.Result {
	if len(added) == 0 {
		return history.Result{}
	}
	b, principal := s.budgetOf(added[0].kind), added[0].principal
	hasKey := slices.ContainsFunc(added, (*record).hasKey)
	if hasKey {
		b.name += " with keys"
	}
	share := func(limit int) int { return int(available(uint64(limit), hasKey)) }
	own := len(added) + len(those(b.used, func(r *record) bool { return r.principal == principal }))
	if limit := s.exceeded(principal, b.name, uint64(share(b.limit)), len(b.used)+len(added), own); limit != "" {
		return s.exhausted(limit)
	}
	if quota := share(s.acl.quota(principal, b.quota)); quota > 0 && own > quota {
		return s.overLimit(history.ReasonQuota, b.name+" of this principal", quota)
	}
	for _, next := range added {
		b.used = append(b.used, next)
		namespace := namespaceOf(next.path)
		inside := those(b.used, func(r *record) bool { return Below(r.path, namespace) })
		if quota := share(s.acl.namespaceQuota(namespace, b.quota)); quota > 0 && len(inside) > quota {
			return s.overLimit(history.ReasonQuota, b.name+" in "+namespace, quota)
		}
	}
	return history.Result{}
}

// secondAfter returns the log time d from now, rounded up to a whole second. The result is always in the future.
func (s *Service) secondAfter(d time.Duration) time.Duration {
	const never = 10 * tenYears // prevents an overflow
	return (s.now + min(max(d, 1), never) + time.Second - 1).Truncate(time.Second)
}

// expireRecords deletes expired receipts and records, up to the per-entry limits.
func (s *Service) expireRecords() {
	for n := 0; n < forgottenPerEntry && len(s.charges) > 0 && s.charges[0].at+receiptsKept <= s.now; n++ {
		s.charges = s.charges[1:]
	}
	due := those(s.records, func(r *record) bool { return r.checkAt != 0 && r.checkAt <= s.now })
	slices.SortStableFunc(due, func(a, b *record) int { return cmp.Compare(a.checkAt, b.checkAt) })
	for _, r := range due[:min(len(due), int(s.limits.DeadlinesPerEntry))] {
		switch {
		case r.kind == history.RecordLimiter:
			s.checkLimiter(r)
		case s.table != nil && s.rejectUses(use{path: r.path, writes: true}).Reason != 0:
			r.checkAt = s.secondAfter(time.Minute) // postpone expiry while the path is being moved
		default:
			s.forgetRun(r)
		}
	}
}

func copyKey(v history.CopiedValue) *record { return &record{kind: v.Kind, path: v.Path, id: v.ID} }

func hasRecord(v history.CopiedValue) bool {
	return v.Bucket.Rate != 0 || v.Run.State != 0 || v.Floor != ""
}

// limitForCopies returns the limit that copied records would exceed, or "".
func (s *Service) limitForCopies(values []history.CopiedValue) string {
	added := map[string]int{}
	for _, v := range values {
		if hasRecord(v) && s.record(v.Kind, v.Path, v.ID) == nil {
			b := s.budgetOf(v.Kind)
			added[b.name]++
			if len(b.used)+added[b.name] > b.limit {
				return b.name
			}
		}
	}
	return ""
}

func (s *Service) copyRecord(v history.CopiedValue) {
	if old := s.record(v.Kind, v.Path, v.ID); old != nil {
		s.records = remove(s.records, old)
	}
	if !hasRecord(v) {
		return
	}
	r := s.addRecord(copyKey(v))
	r.principal, r.floor = v.Principal, v.Floor
	r.attempt = attempt{run: v.Run, nonce: v.NonceHash}
	if v.ExpiresIn != 0 {
		r.checkAt = s.secondAfter(v.ExpiresIn)
	}
	if b := v.Bucket; v.Kind == history.RecordLimiter {
		used := plus(big.NewRat(int64(b.Fraction), int64(b.Period)), int64(b.Used))
		r.limiter = limiter{used: used, rate: big.NewRat(int64(b.Rate), int64(b.Period)), refilled: s.now}
		s.scheduleCheck(r)
	}
}
