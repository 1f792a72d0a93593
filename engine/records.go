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

// recordStore adds, changes and deletes keyed records, and keeps their indexes and charges up to date.
// rateLimiter and runRecords implement the commands on top of it.
type recordStore struct {
	storeDeps
	// expiries indexes keyed records by expiry time. running indexes active runs by grant token.
	expiries cow.Tree[expiryKey, struct{}]
	running  map[Token]RecordKey
}

// insertRecord adds a record, which remains writable afterward.
func (rs *recordStore) insertRecord(r *keyedRecord) {
	r.generation = rs.generation
	rs.digest.keyed(r)
	rs.indexRecord(r)
}

func (rs *recordStore) indexRecord(r *keyedRecord) {
	u := rs.usage.userOf(r.principal)
	r.principal = u.Principal // reuse the user's copy of the string to save memory
	*u.recordsOf(r.key.Kind)++
	cow.Insert(&rs.records, rs.generation, r.key, r)
	if r.expires != 0 {
		cow.Insert(&rs.expiries, 0, expiryKey{r.expires, r.key}, struct{}{})
	}
	for i := range r.waiters {
		rs.countRateWaiter(&r.waiters[i], 1)
	}
	if r.isRunning() {
		rs.running[r.run.Token] = r.key
	}
}

// touchRecord returns a writable version of r. The caller must use the result instead of r.
func (rs *recordStore) touchRecord(r *keyedRecord) *keyedRecord {
	if r.generation != rs.generation {
		r = new(*r)
		r.generation = rs.generation
		r.waiters = slices.Clone(r.waiters)
		if r.run != nil {
			r.run = new(*r.run)
		}
		cow.Replace(&rs.records, rs.generation, r.key, r)
	}
	rs.digest.keyed(r)
	return r
}

func (rs *recordStore) deleteRecord(r *keyedRecord) {
	r = rs.touchRecord(r)
	rs.setExpiry(r, 0)
	rs.dropRateWaiters(r, anyRateWaiter)
	if r.isRunning() {
		delete(rs.running, r.run.Token)
	}
	cow.Delete(&rs.records, rs.generation, r.key)
	rs.digest.dropKeyed(r)
	u := rs.usage.users[r.principal]
	*u.recordsOf(r.key.Kind)--
	rs.usage.forgetUser(u)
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
func (rs *recordStore) caller(principal string) *user {
	u := rs.usage.users[principal]
	if u == nil {
		u = &user{Usage: Usage{Principal: principal}}
	}
	rs.refreshPermissions(u)
	return u
}

// admitCaller checks that the caller of a sessionless command has the required permission, and that
// this cluster serves the paths.
func (rs *recordStore) admitCaller(u *user, needs authz.Permissions, uses ...use) Result {
	for _, used := range uses {
		if !u.permissions.May(needs, used.path) {
			return rs.entry.permissionDenied(needs, used.path)
		}
	}
	if rs.federation == nil {
		return nil
	}
	rejection := rs.rejectUses(uses)
	if rejection == nil {
		return nil
	}
	rejection.Position = rs.entry.position()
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
func (rs *recordStore) checkRecordCapacity(u *user, b *recordBudget, used int, paths ...string) Result {
	own := int(*u.recordsOf(b.kinds[0])) + len(paths)
	if rejection := rs.entry.exceeded(u.permissions, b.name, b.limit(rs.limits), used+len(paths), own); rejection != nil || rs.acl == nil {
		return rejection
	}
	if quota := b.quota(u.quota); quota != 0 && own > int(quota) {
		return rs.entry.quotaReached(quota, b.name+" of this principal")
	}
	added := map[string]int{}
	for _, path := range paths {
		namespace := lockpath.Namespace(path)
		added[namespace]++
		quota := b.quota(rs.acl.QuotaIn(namespace))
		if quota != 0 && rs.countRecords(b.kinds, authz.Spans(namespace)...)+added[namespace] > int(quota) {
			return rs.entry.quotaReached(quota, b.name+" in "+namespace)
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
func (rs *recordStore) setExpiry(r *keyedRecord, at LogTime) {
	if r.expires != 0 {
		cow.Delete(&rs.expiries, 0, expiryKey{r.expires, r.key})
	}
	r.expires = at
	if at != 0 {
		cow.Insert(&rs.expiries, 0, expiryKey{at, r.key}, struct{}{})
	}
}

// expireRecords examines at most Limits.DeadlinesPerEntry records whose expiry has passed.
func (e *Engine) expireRecords() {
	for range e.limits.DeadlinesPerEntry {
		due, _, found := cow.Min(&e.recordStore.expiries)
		if !found || due.at > e.time {
			return
		}
		r, _ := cow.Get(&e.records, due.key)
		if r.key.Kind == RecordLimiter {
			e.rateLimiter.expireLimiter(r)
		} else {
			e.runRecords.expireRun(r)
		}
	}
}

// Minimum encoded sizes.
const (
	minRateLimitBytes  = 6
	minRateWaiterBytes = 6
)

func (x codec) rateLimits(limits *[]RateLimit) codec {
	x = elements(x, limits, minRateLimitBytes)
	for i := range *limits {
		l := &(*limits)[i]
		x = x.string(&l.Path).string(&l.Key).uint(&l.Rate).duration(&l.Period).uint(&l.Burst).uint(&l.Cost)
	}
	return x
}

func (x codec) bucket(b *Bucket) codec {
	return x.uint(&b.Rate).duration(&b.Period).uint(&b.Used).uint(&b.Fraction)
}

func (x codec) run(r *Run) codec {
	x = x.string(&r.Path).string(&r.ID).byte((*byte)(&r.State)).uint32(&r.Attempts).token(&r.Token)
	return x.string(&r.Principal).string(&r.Host).string(&r.StartTime).uint(&r.DurationMs).uint(&r.RetentionMs)
}

// optional encodes a pointer that may be nil.
func optional[T any](x codec, v **T, encode func(codec, *T) codec) codec {
	present := *v != nil
	x = x.bool(&present)
	if !present {
		return x
	}
	if !x.writes() {
		*v = new(T)
	}
	return encode(x, *v)
}

func (x codec) requestID(id *requestID) codec { return x.uint(&id[0]).uint(&id[1]) }

func (x codec) rateReceipt(r *rateReceipt) codec {
	return x.requestID(&r.request).string(&r.principal).logTime(&r.at).uint(&r.remaining)
}

func (x codec) keyedRecord(r *keyedRecord) codec {
	x = x.byte((*byte)(&r.key.Kind)).string(&r.key.Path).string(&r.key.ID).string(&r.principal).logTime(&r.expires)
	switch r.key.Kind {
	case RecordLimiter:
		x = elements(x.bucket(&r.bucket).logTime(&r.updated), &r.waiters, minRateWaiterBytes)
		for i := range r.waiters {
			w := &r.waiters[i]
			x = x.requestID(&w.request).string(&w.principal).uint(&w.cost).uint(&w.arrival).logTime(&w.pollAt)
		}
		return x
	case RecordRun:
		if !x.writes() {
			r.run = new(attempt)
		}
		return x.run(&r.run.Run).string(&r.run.nonceHash).logTime(&r.run.started).string(&r.floor)
	case RecordFloor:
		return x.string(&r.floor)
	default:
		return x.must(false)
	}
}

func (rs restorer) restoreKeyedRecords(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		r := new(keyedRecord)
		if !reader(s.record(seedKeyed)).keyedRecord(r).done() {
			return false
		}
		if last, _, some := cow.Max(&rs.records); some && last.compare(r.key) >= 0 {
			return false
		}
		r.generation, r.sum = rs.generation, s.share
		rs.digest.sum += r.sum
		rs.recordStore.indexRecord(r)
	}
	return true
}

func (rs restorer) restoreRateReceipts(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		var r rateReceipt
		if !reader(s.record(seedRateReceipt)).rateReceipt(&r).done() || rs.rateLimiter.rateReceiptOf(r.request) != nil {
			return false
		}
		rs.rateLimiter.keepRateReceipt(r)
	}
	return true
}
