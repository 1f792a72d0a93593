package engine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
)

// Rate limiters, runs and run history cutoffs (floors) are stored as keyed records. These records are
// independent of locks and sessions. They share one tree, and the code that accounts for, expires,
// snapshots and moves them.

// RecordKind is the type of a keyed record. It mirrors lockstep.v1.RecordKind.
//
//lockstep:enum Record
type RecordKind uint8

// RecordKey identifies a keyed record. When a range is copied between clusters, a Kind of 0 refers to
// the lock value at Path.
type RecordKey struct {
	Kind RecordKind
	Path string
	ID   string
}

func (k RecordKey) compare(l RecordKey) int {
	switch {
	case k.Kind != l.Kind:
		return cmp.Compare(k.Kind, l.Kind)
	case k.Path != l.Path:
		return strings.Compare(k.Path, l.Path)
	default:
		return strings.Compare(k.ID, l.ID)
	}
}

type keyedRecord struct {
	record
	dirty uint32
	key   RecordKey
	// principal is the record's creator, whose quota it counts toward.
	principal string
	// expires is the time of the record's next expiry check, or 0 if it never expires.
	expires LogTime

	// The key's kind determines which of these is set. A job's oldest scheduled run can also have a floor.
	limiter
	run   *attempt
	floor string
}

type expiryKey struct {
	at  LogTime
	key RecordKey
}

func (k expiryKey) compare(l expiryKey) int {
	if k.at != l.at {
		return cmp.Compare(k.at, l.at)
	}
	return k.key.compare(l.key)
}

// insertRecord adds a record, which remains writable afterward.
func (e *Engine) insertRecord(r *keyedRecord) {
	r.generation = e.generation
	e.digest.keyed(r)
	e.indexRecord(r)
}

func (e *Engine) indexRecord(r *keyedRecord) {
	u := e.userOf(r.principal)
	r.principal = u.Principal // reuse the user's copy of the string to save memory
	*u.recordsOf(r.key.Kind)++
	cow.Insert(&e.records, e.generation, r.key, r)
	if r.expires != 0 {
		cow.Insert(&e.expiries, 0, expiryKey{r.expires, r.key}, struct{}{})
	}
	for i := range r.waiters {
		e.countRateWaiter(&r.waiters[i], 1)
	}
	if r.isRunning() {
		e.running[r.run.Token] = r.key
	}
}

// touchRecord returns a writable version of r. The caller must use the result instead of r.
func (e *Engine) touchRecord(r *keyedRecord) *keyedRecord {
	if r.generation != e.generation {
		r = new(*r)
		r.generation = e.generation
		r.waiters = slices.Clone(r.waiters)
		if r.run != nil {
			r.run = new(*r.run)
		}
		cow.Replace(&e.records, e.generation, r.key, r)
	}
	e.digest.keyed(r)
	return r
}

func (e *Engine) deleteRecord(r *keyedRecord) {
	r = e.touchRecord(r)
	e.setExpiry(r, 0)
	e.dropRateWaiters(r, anyRateWaiter)
	if r.isRunning() {
		delete(e.running, r.run.Token)
	}
	cow.Delete(&e.records, e.generation, r.key)
	e.digest.dropKeyed(r)
	u := e.users[r.principal]
	*u.recordsOf(r.key.Kind)--
	e.forgetUser(u)
}

// recordsOf returns the user's usage counter for the given kind of record. RecordFloor shares the
// counter for runs.
func (u *user) recordsOf(kind RecordKind) *uint32 {
	if kind == RecordLimiter {
		return &u.Limiters
	}
	return &u.Runs
}

// recordTotals returns the numbers of rate limiters and run records in the cluster.
func (st *state) recordTotals() (limiters, runs int) {
	limiters = cow.Rank(&st.records, RecordKey{Kind: RecordRun})
	return limiters, cow.Len(&st.records) - limiters
}

// countRecords counts the records of the given kinds within spans.
func (st *state) countRecords(kinds []RecordKind, spans ...authz.Span) (n int) {
	for _, kind := range kinds {
		for _, span := range spans {
			n += cow.Rank(&st.records, RecordKey{Kind: kind, Path: span.To}) - cow.Rank(&st.records, RecordKey{Kind: kind, Path: span.From})
		}
	}
	return n
}

// caller returns the usage, permissions and quota for a sessionless command's principal. The result is
// read-only because it may be a temporary value.
func (e *Engine) caller(principal string) *user {
	u := e.users[principal]
	if u == nil {
		u = &user{Usage: Usage{Principal: principal}}
	}
	e.refreshPermissions(u)
	return u
}

// admitCaller checks that the caller of a sessionless command has the required permission, and that
// this cluster serves the paths.
func (e *Engine) admitCaller(u *user, needs authz.Permissions, uses ...use) Result {
	for _, used := range uses {
		if !u.permissions.May(needs, used.path) {
			return e.permissionDenied(needs, used.path)
		}
	}
	if e.federation == nil {
		return nil
	}
	rejection := e.rejectUses(uses)
	if rejection == nil {
		return nil
	}
	rejection.Position = e.position()
	return rejection
}

// recordBudget describes the limit and quota that apply to either rate limiters or run records.
type recordBudget struct {
	name  string
	kinds []RecordKind
	limit func(Limits) uint64
	quota func(authz.Quota) uint32
}

var (
	limiterBudget = recordBudget{
		name: limitLimiters, kinds: []RecordKind{RecordLimiter},
		limit: Limits.Limiters, quota: func(q authz.Quota) uint32 { return q.Limiters },
	}
	runBudget = recordBudget{
		name: limitRuns, kinds: []RecordKind{RecordRun, RecordFloor},
		limit: Limits.Runs, quota: func(q authz.Quota) uint32 { return q.Runs },
	}
)

// checkRecordCapacity returns a rejection if adding one record per path would exceed a limit or quota.
func (e *Engine) checkRecordCapacity(u *user, b *recordBudget, used int, paths ...string) Result {
	own := int(*u.recordsOf(b.kinds[0])) + len(paths)
	if rejection := e.exceeded(u.permissions, b.name, b.limit(e.limits), used+len(paths), own); rejection != nil || e.acl == nil {
		return rejection
	}
	if quota := b.quota(u.quota); quota != 0 && own > int(quota) {
		return e.quotaReached(quota, b.name+" of this principal")
	}
	added := map[string]int{}
	for _, path := range paths {
		namespace := lockpath.Namespace(path)
		added[namespace]++
		quota := b.quota(e.acl.QuotaIn(namespace))
		if quota != 0 && e.countRecords(b.kinds, authz.Spans(namespace)...)+added[namespace] > int(quota) {
			return e.quotaReached(quota, b.name+" in "+namespace)
		}
	}
	return nil
}

// expiryAfter returns the first whole second of log time that is at least d after t, and never 0.
// The rounding lets one Tick expire many records.
func expiryAfter(t LogTime, d time.Duration) LogTime {
	const second = LogTime(time.Second)
	return min((logtime.Add(t, max(d, 1))+second-1)/second*second, MaxLogTime)
}

// setExpiry changes a record's expiry time. r must be writable.
func (e *Engine) setExpiry(r *keyedRecord, at LogTime) {
	if r.expires != 0 {
		cow.Delete(&e.expiries, 0, expiryKey{r.expires, r.key})
	}
	r.expires = at
	if at != 0 {
		cow.Insert(&e.expiries, 0, expiryKey{at, r.key}, struct{}{})
	}
}

// expireRecords examines at most Limits.DuePerEntry records whose expiry has passed.
func (e *Engine) expireRecords() {
	for range e.limits.DuePerEntry {
		due, _, found := cow.Min(&e.expiries)
		if !found || due.at > e.time {
			return
		}
		r, _ := cow.Get(&e.records, due.key)
		if r.key.Kind == RecordLimiter {
			e.expireLimiter(r)
		} else {
			e.expireRun(r)
		}
	}
}
