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
	recordHeader
	dirtyIndex uint32
	key        RecordKey
	// principal is the record's creator, whose quota it counts toward.
	principal string
	// expiresAt is the time of the record's next expiry check, or 0 if it never expires.
	expiresAt LogTime

	// The key's kind determines which of these is set. A job's oldest scheduled run can also have a floor.
	limiterState
	jobRun    *jobRunAttempt
	runCutoff string
}

type recordExpiryKey struct {
	expiresAt LogTime
	key       RecordKey
}

func (k recordExpiryKey) compare(l recordExpiryKey) int {
	if k.expiresAt != l.expiresAt {
		return cmp.Compare(k.expiresAt, l.expiresAt)
	}
	return k.key.compare(l.key)
}

// keyedRecordStore adds, changes and deletes keyed records, and keeps their indexes and charges up to date.
// rateLimiter and runStore implement the commands on top of it.
type keyedRecordStore struct {
	storeDeps
	// expiryIndex orders keyed records by expiry time. activeRunsByToken indexes runs by grant token.
	expiryIndex       cow.Tree[recordExpiryKey, struct{}]
	activeRunsByToken map[Token]RecordKey
}

// insertRecord adds a record, which remains writable afterward.
func (rs *keyedRecordStore) insertRecord(r *keyedRecord) {
	r.generation = rs.viewGeneration
	rs.digest.markRecordDirty(r)
	rs.indexRecord(r)
}

func (rs *keyedRecordStore) indexRecord(r *keyedRecord) {
	u := rs.usage.ensureUsage(r.principal)
	r.principal = u.Principal // reuse the principal's copy of the string to save memory
	*u.keyedRecordCounter(r.key.Kind)++
	cow.Insert(&rs.keyedRecords, rs.viewGeneration, r.key, r)
	if r.expiresAt != 0 {
		cow.Insert(&rs.expiryIndex, 0, recordExpiryKey{r.expiresAt, r.key}, struct{}{})
	}
	for i := range r.waiters {
		rs.adjustRateWaiterCount(&r.waiters[i], 1)
	}
	if r.isRunningJob() {
		rs.activeRunsByToken[r.jobRun.Token] = r.key
	}
}

// mutableRecord returns a writable version of r. The caller must use the result instead of r.
func (rs *keyedRecordStore) mutableRecord(r *keyedRecord) *keyedRecord {
	if r.generation != rs.viewGeneration {
		r = new(*r)
		r.generation = rs.viewGeneration
		r.waiters = slices.Clone(r.waiters)
		if r.jobRun != nil {
			r.jobRun = new(*r.jobRun)
		}
		cow.Replace(&rs.keyedRecords, rs.viewGeneration, r.key, r)
	}
	rs.digest.markRecordDirty(r)
	return r
}

func (rs *keyedRecordStore) deleteRecord(r *keyedRecord) {
	r = rs.mutableRecord(r)
	rs.setExpiry(r, 0)
	rs.dropRateWaiters(r, matchAllRateWaiters)
	if r.isRunningJob() {
		delete(rs.activeRunsByToken, r.jobRun.Token)
	}
	cow.Delete(&rs.keyedRecords, rs.viewGeneration, r.key)
	rs.digest.dropRecord(r)
	u := rs.usage.byPrincipal[r.principal]
	*u.keyedRecordCounter(r.key.Kind)--
	rs.usage.dropUsageIfEmpty(u)
}

// keyedRecordCounter returns the principal's usage counter for the given kind of record. RecordFloor shares the
// counter for runs.
func (u *principalUsage) keyedRecordCounter(kind RecordKind) *uint32 {
	if kind == RecordLimiter {
		return &u.Limiters
	}
	return &u.Runs
}

func (st *state) countLimitersAndRuns() (limiters, runs int) {
	limiters = cow.CountBefore(&st.keyedRecords, RecordKey{Kind: RecordRun})
	return limiters, cow.Len(&st.keyedRecords) - limiters
}

func (st *state) countKeyedRecords(kinds []RecordKind, spans ...authz.PathSpan) (n int) {
	for _, kind := range kinds {
		for _, span := range spans {
			n += cow.CountBefore(&st.keyedRecords, RecordKey{Kind: kind, Path: span.To}) - cow.CountBefore(&st.keyedRecords,
				RecordKey{Kind: kind, Path: span.From})
		}
	}
	return n
}

// callerUsage returns the usage, permissions and quota for a sessionless command's principal. The result is
// read-only because it may be a temporary value.
func (rs *keyedRecordStore) callerUsage(principal string) *principalUsage {
	u := rs.usage.byPrincipal[principal]
	if u == nil {
		u = &principalUsage{Usage: Usage{Principal: principal}}
	}
	rs.refreshPermissions(u)
	return u
}

// checkCallerAccess checks that the caller of a sessionless command has the required permission, and that
// this cluster serves the paths.
func (rs *keyedRecordStore) checkCallerAccess(u *principalUsage, needs authz.Permissions, uses ...pathAccess) Result {
	for _, used := range uses {
		if !u.permissions.Allows(needs, used.path) {
			return rs.applyCtx.rejectForbidden(needs, used.path)
		}
	}
	if rs.federation == nil {
		return nil
	}
	rejection := rs.checkPathAccesses(uses)
	if rejection == nil {
		return nil
	}
	rejection.Position = rs.applyCtx.position()
	return rejection
}

// keyedRecordLimit describes the limit and quota that apply to either rate limiters or run records.
type keyedRecordLimit struct {
	limitName string
	kinds     []RecordKind
	limitFn   func(Limits) uint64
	quotaFn   func(authz.Quota) uint32
}

var (
	limiterRecordLimit = keyedRecordLimit{
		limitName: limitLimiters, kinds: []RecordKind{RecordLimiter},
		limitFn: Limits.MaxLimiters, quotaFn: func(q authz.Quota) uint32 { return q.Limiters },
	}
	runRecordLimit = keyedRecordLimit{
		limitName: limitRuns, kinds: []RecordKind{RecordRun, RecordFloor},
		limitFn: Limits.MaxRunRecords, quotaFn: func(q authz.Quota) uint32 { return q.Runs },
	}
)

// checkRecordCapacity returns a rejection if adding one record per path would exceed a limit or quota.
func (rs *keyedRecordStore) checkRecordCapacity(u *principalUsage, b *keyedRecordLimit, used int, paths ...string) Result {
	own := int(*u.keyedRecordCounter(b.kinds[0])) + len(paths)
	if rejection := rs.applyCtx.checkLimit(u.permissions, b.limitName, b.limitFn(rs.limits), used+len(paths), own); rejection != nil ||
		rs.acl == nil {
		return rejection
	}
	if quota := b.quotaFn(u.quota); quota != 0 && own > int(quota) {
		return rs.applyCtx.rejectOverQuota(quota, b.limitName+" of this principal")
	}
	added := map[string]int{}
	for _, path := range paths {
		namespace := lockpath.Namespace(path)
		added[namespace]++
		quota := b.quotaFn(rs.acl.NamespaceQuota(namespace))
		if quota != 0 && rs.countKeyedRecords(b.kinds, authz.SubtreeSpans(namespace)...)+added[namespace] > int(quota) {
			return rs.applyCtx.rejectOverQuota(quota, b.limitName+" in "+namespace)
		}
	}
	return nil
}

// roundedExpiry returns the first whole second of log time that is at least d after t, and never 0.
// The rounding lets one Tick expire many records.
func roundedExpiry(t LogTime, d time.Duration) LogTime {
	const second = LogTime(time.Second)
	return min((logtime.Add(t, max(d, 1))+second-1)/second*second, MaxLogTime)
}

// setExpiry changes a record's expiry time. r must be writable.
func (rs *keyedRecordStore) setExpiry(r *keyedRecord, at LogTime) {
	if r.expiresAt != 0 {
		cow.Delete(&rs.expiryIndex, 0, recordExpiryKey{r.expiresAt, r.key})
	}
	r.expiresAt = at
	if at != 0 {
		cow.Insert(&rs.expiryIndex, 0, recordExpiryKey{at, r.key}, struct{}{})
	}
}

// expireKeyedRecords examines at most Limits.DeadlinesPerEntry records whose expiry has passed.
func (e *Engine) expireKeyedRecords() {
	for range e.limits.DeadlinesPerEntry {
		due, _, found := cow.Min(&e.recordStore.expiryIndex)
		if !found || due.expiresAt > e.logTime {
			return
		}
		r, _ := cow.Get(&e.keyedRecords, due.key)
		if r.key.Kind == RecordLimiter {
			e.rateLimiter.expireLimiter(r)
		} else {
			e.runStore.expireRun(r)
		}
	}
}

// Minimum encoded sizes.
const (
	minRateLimitBytes  = 6
	minRateWaiterBytes = 6
)

func (x codec) rateLimits(limits *[]RateLimit) codec {
	x = encodeOrDecodeLength(x, limits, minRateLimitBytes)
	for i := range *limits {
		l := &(*limits)[i]
		x = x.string(&l.Path).string(&l.Key).uint(&l.Rate).duration(&l.Period).uint(&l.Burst).uint(&l.Cost)
	}
	return x
}

func (x codec) bucket(b *Bucket) codec {
	return x.uint(&b.Rate).duration(&b.Period).uint(&b.Used).uint(&b.Fraction)
}

func (x codec) jobRun(r *Run) codec {
	x = x.string(&r.Path).string(&r.ID).byte((*byte)(&r.State)).uint32(&r.Attempts).token(&r.Token)
	return x.string(&r.Principal).string(&r.Host).string(&r.StartTime).uint(&r.DurationMs).uint(&r.RetentionMs)
}

func encodeOrDecodeOptional[T any](x codec, v **T, encode func(codec, *T) codec) codec {
	present := *v != nil
	x = x.bool(&present)
	if !present {
		return x
	}
	if !x.isEncoding() {
		*v = new(T)
	}
	return encode(x, *v)
}

func (x codec) requestID(id *requestID) codec { return x.uint(&id[0]).uint(&id[1]) }

func (x codec) rateReceipt(r *rateReceipt) codec {
	return x.requestID(&r.requestID).string(&r.principal).logTime(&r.createdAt).uint(&r.remainingPermits)
}

func (x codec) keyedRecord(r *keyedRecord) codec {
	x = x.byte((*byte)(&r.key.Kind)).string(&r.key.Path).string(&r.key.ID).string(&r.principal).logTime(&r.expiresAt)
	switch r.key.Kind {
	case RecordLimiter:
		x = encodeOrDecodeLength(x.bucket(&r.bucket).logTime(&r.updatedAt), &r.waiters, minRateWaiterBytes)
		for i := range r.waiters {
			w := &r.waiters[i]
			x = x.requestID(&w.requestID).string(&w.principal).uint(&w.cost).uint(&w.arrivalSeq).logTime(&w.nextPollAt)
		}
		return x
	case RecordRun:
		if !x.isEncoding() {
			r.jobRun = new(jobRunAttempt)
		}
		return x.jobRun(&r.jobRun.Run).string(&r.jobRun.nonceHash).logTime(&r.jobRun.startedAt).string(&r.runCutoff)
	case RecordFloor:
		return x.string(&r.runCutoff)
	default:
		return x.failUnless(false)
	}
}

func (rs snapshotRestorer) restoreKeyedRecords(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		r := new(keyedRecord)
		if !newDecoder(s.readRecord(hashSeedKeyedRecord)).keyedRecord(r).isFullyDecoded() {
			return false
		}
		if last, _, exists := cow.Max(&rs.keyedRecords); exists && last.compare(r.key) >= 0 {
			return false
		}
		r.generation, r.fingerprintInDigest = rs.viewGeneration, s.lastFingerprint
		rs.digest.fingerprintSum += r.fingerprintInDigest
		rs.recordStore.indexRecord(r)
	}
	return true
}

func (rs snapshotRestorer) restoreRateReceipts(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		var r rateReceipt
		if !newDecoder(s.readRecord(hashSeedRateReceipt)).rateReceipt(&r).isFullyDecoded() || rs.rateLimiter.findRateReceipt(r.requestID) != nil {
			return false
		}
		rs.rateLimiter.storeRateReceipt(r)
	}
	return true
}
