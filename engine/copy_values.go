package engine

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
)

const (
	// MaxCopiedValues is the maximum number of values in one CopyValues command.
	MaxCopiedValues = 256
	// maxRangeCopyFences is the maximum number of ranges that can have an unfinished copy.
	maxRangeCopyFences = 4096
	// maxBusyLocksListed limits the number of locks, and holders per lock, in a RangeSummary.
	maxBusyLocksListed = 16
)

// CopyValues atomically writes values to a range that the cluster does not serve. It is used to
// populate the target before a move and to clean up the source afterward. The values are invisible to
// clients, so no events are emitted.
//
//lockstep:command 35
type CopyValues struct {
	Request
	Range routes.Range
	// FencingNumber is a fencing token that prevents a stalled move from overwriting newer data. The command is
	// rejected if the cluster has seen a higher number for any of its paths. When copying, use the
	// source's ActiveDrain.DrainNumber. When deleting, use the owning cluster's token counter, read while no
	// drain was in progress. While a route is pending, the target accepts only that route's Number, and
	// the source rejects all writes to the range.
	FencingNumber Token
	// Values is sorted by kind, path and ID. It may be empty.
	Values []CopiedValue
}

// CopiedValue is a value or keyed record being copied between clusters. An entry with no content
// deletes the record.
type CopiedValue struct {
	Path    string
	Data    string
	Version Version
	// Principal is the principal that the record is charged to.
	Principal string

	// The remaining fields are used for rate limiters and run records. See lockstep.v1.CopiedValue.
	Kind      RecordKind
	ID        string
	Bucket    *Bucket
	Run       *Run
	NonceHash string
	ExpiresIn time.Duration
	Floor     string
}

type rangeCopyFence struct {
	routes.Range
	fencingNumber Token
}

func (*CopyValues) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (c *CopyValues) validate() error {
	if len(c.Values) > MaxCopiedValues || EpochOf(c.FencingNumber) >= MaxEpoch {
		return fmt.Errorf("a copy request can have at most %d values, and its number must fit in 53 bits", MaxCopiedValues)
	}
	for i, v := range c.Values {
		if err := cmp.Or(checkPath(v.Path), checkPrincipal(v.Principal), v.checkKeyedRecord()); err != nil {
			return err
		}
		switch {
		case v.Run != nil && v.Run.State == RunRunning:
			return errors.New("cannot copy a run that is in progress")
		case i > 0 && v.recordKey().compare(c.Values[i-1].recordKey()) <= 0:
			return errors.New("values must be sorted by path in ascending order")
		case len(v.Data) > MaxValueBytes || (v.Data == "") != (v.Version == 0) || Token(v.Version) >= FirstToken(MaxEpoch):
			return fmt.Errorf("a copied value must have both data (1 to %d bytes) and a 53-bit version, or neither", MaxValueBytes)
		}
	}
	return cmp.Or(c.checkHeader(), c.Range.Validate())
}

func (c *CopyValues) weight() int {
	weight := 1
	for _, v := range c.Values {
		weight += 1 + (len(v.Path)+len(v.Data))/bytesPerWeight
	}
	return weight
}

func (e *Engine) copyValues(_ *session, c *CopyValues) Result {
	if rejection := e.checkRangeCopy(c); rejection != nil {
		return rejection
	}
	next := *e.federation
	next.copyFences = slices.DeleteFunc(slices.Clone(next.copyFences), func(m rangeCopyFence) bool { return m.Range == c.Range })
	next.copyFences = append(next.copyFences, neededRangeCopyFences([]rangeCopyFence{{c.Range, c.FencingNumber}}, next.table.Routes)...)
	if len(next.copyFences) > maxRangeCopyFences {
		return e.rejectRouteConflict("the cluster is already tracking copies of %d ranges: move some of those ranges first", maxRangeCopyFences)
	}
	if _, pending := e.findPendingRoute(c.Range, c.FencingNumber); pending {
		next.appliedCopyRequestCount++
	}
	e.federation = &next
	for _, v := range c.Values {
		if v.Kind != 0 {
			e.recordStore.putCopiedRecord(&v)
			continue
		}
		l := e.ensureMutableLock(v.Path)
		if v.Data == "" {
			e.putValue(l, nil, nil)
			e.pruneLock(l)
			continue
		}
		e.lastToken = max(e.lastToken, Token(v.Version))
		e.putValue(l, &Value{Data: v.Data, Version: v.Version}, e.ensureUsage(v.Principal))
	}
	return &Done{Position: e.position()}
}

func (e *Engine) checkRangeCopy(c *CopyValues) Result {
	if rejection := e.checkClusterActive(); rejection != nil {
		return rejection
	}
	table := e.Routes()
	later := slices.DeleteFunc(slices.Clone(e.federation.copyFences), func(m rangeCopyFence) bool {
		return m.fencingNumber <= c.FencingNumber
	})
	outdated := slices.ContainsFunc(later, func(m rangeCopyFence) bool { return m.Range == c.Range }) ||
		slices.ContainsFunc(table.Routes.ClipToRange(c.Range),
			func(r routes.Route) bool { return table.StoresRouteData(r) || Token(r.Version) > c.FencingNumber })
	if _, pending := e.findPendingRoute(c.Range, c.FencingNumber); pending {
		later, outdated = nil, false // any newer copy is from a move that a restore rolled back
	}
	var records, bytes int
	for _, v := range c.Values {
		outdated = outdated || !table.Routes.RangeContains(c.Range, v.Path) ||
			slices.ContainsFunc(later, func(m rangeCopyFence) bool { return table.Routes.RangeContains(m.Range, v.Path) })
		if v.Kind != 0 {
			continue
		}
		l, found := e.findLock(v.Path)
		if !found && v.Data != "" {
			records++
		}
		bytes += len(v.Data) - int(l.valueBytes())
	}
	switch {
	case outdated:
		return e.rejectRouteConflict("another move of %v has already started or finished: see `lockstep routes`", c.Range)
	case cow.Len(&e.locks)+records > int(e.limits.Locks):
		return e.rejectExhausted(limitLocks)
	case int(e.valueBytes)+bytes > int(e.limits.ValueBytes):
		return e.rejectExhausted(limitValueBytes)
	}
	return e.recordStore.checkCopiedRecords(c.Values)
}

// neededRangeCopyFences returns the fences that are still needed to reject stale copies. An entry is
// redundant once every route in its range has an equal or higher Version.
func neededRangeCopyFences(fences []rangeCopyFence, all routes.Routes) []rangeCopyFence {
	return slices.DeleteFunc(slices.Clone(fences), func(m rangeCopyFence) bool {
		return !slices.ContainsFunc(all.ClipToRange(m.Range), func(r routes.Route) bool { return Token(r.Version) < m.fencingNumber })
	})
}

// RangeSummary summarizes the data that a cluster stores for a range, even if it does not serve the range.
type RangeSummary struct {
	// BusyLocks is the number of locks that are held or under a lock delay. Locks lists the first few.
	BusyLocks uint64
	Locks     []LockInfo
	// Values, ValueBytes and Digest are the count, total size and fingerprint of the values.
	Values, ValueBytes, Digest uint64
	// FreeLocks and FreeValueBytes are the remaining capacity of the whole cluster.
	FreeLocks, FreeValueBytes uint64
	// Limiters and Runs count the rate limiters and run records. Only runs are included in Digest,
	// because limiters keep refilling in both clusters.
	Limiters, Runs         uint64
	FreeLimiters, FreeRuns uint64
	// CopyRequests is the number of CopyValues commands applied to ranges that were waiting to be accepted.
	CopyRequests uint64
	// RestoredAtMs is the restore time of the whole cluster. See RaiseRestoreTime.
	RestoredAtMs uint64
}

// locksInRange yields the lock records in r that sort after the given path. The cluster must have a routing table.
func (v *View) locksInRange(r routes.Range, after string) iter.Seq[*lock] {
	return func(yield func(*lock) bool) {
		for path, l := range v.locksAtOrBelow(r.Prefix, after) {
			if path != after && v.Routes().Routes.RangeContains(r, path) && !yield(l) {
				return
			}
		}
	}
}

func (v *View) exportValue(l *lock) CopiedValue {
	principal, _ := cow.Get(&v.orphanCreators, OrphanedResource{Path: l.path, Kind: OrphanedValue})
	return CopiedValue{Path: l.path, Data: l.value.Data, Version: l.value.Version, Principal: principal}
}

// ValuesIn yields the values in r followed by its keyed records, starting after the given key. The
// cluster must have a routing table.
func (v *View) ValuesIn(r routes.Range, after RecordKey) iter.Seq[CopiedValue] {
	return func(yield func(CopiedValue) bool) {
		if after.Kind == 0 {
			for l := range v.locksInRange(r, after.Path) {
				if l.value != nil && !yield(v.exportValue(l)) {
					return
				}
			}
		}
		for record := range v.keyedRecordsInRange(r, after) {
			if !yield(record.toCopiedValue(v.logTime)) {
				return
			}
		}
	}
}

// SummarizeRange scans a range and returns its summary. The cluster must have a routing table.
func (v *View) SummarizeRange(r routes.Range) RangeSummary {
	s := RangeSummary{FreeLocks: uint64(int(v.limits.Locks) - cow.Len(&v.locks)), FreeValueBytes: uint64(v.limits.ValueBytes) - v.valueBytes}
	var encoded []byte
	for l := range v.locksInRange(r, "") {
		if l.holders.len() > 0 || l.queue != nil && cow.Len(&l.queue.lockDelays) > 0 {
			s.addBusyLock(l)
		}
		if l.value != nil {
			value := v.exportValue(l)
			encoded = newEncoder(encoded[:0]).copiedValue(&value).data
			s.Values++
			s.ValueBytes += l.valueBytes()
			s.Digest = fingerprint.Of(s.Digest, encoded)
		}
	}
	for record := range v.keyedRecordsInRange(r, RecordKey{}) {
		if record.key.Kind == RecordLimiter {
			s.Limiters++
			continue
		}
		run := record.toCopiedValue(v.logTime)
		run.ExpiresIn = 0 // excluded because log time differs between clusters
		encoded = newEncoder(encoded[:0]).copiedValue(&run).data
		s.Runs++
		s.Digest = fingerprint.Of(s.Digest, encoded)
	}
	s.CopyRequests = v.federation.appliedCopyRequestCount
	s.RestoredAtMs = v.restoredAtMs
	limiters, runs := v.countLimitersAndRuns()
	s.FreeLimiters = v.limits.MaxLimiters() - uint64(limiters)
	s.FreeRuns = v.limits.MaxRunRecords() - uint64(runs)
	return s
}

func (s *RangeSummary) addBusyLock(l *lock) {
	s.BusyLocks++
	if len(s.Locks) == maxBusyLocksListed {
		return
	}
	info := l.infoWithoutHolders()
	info.Value = nil
	info.LockDelays = info.LockDelays[:min(len(info.LockDelays), maxBusyLocksListed)]
	for g := range l.holders.all() {
		if len(info.Holders) == maxBusyLocksListed {
			break
		}
		info.Holders = append(info.Holders, l.exportGrant(g))
	}
	s.Locks = append(s.Locks, info)
}

// keyedRecordsAfter yields the records of one kind within spans, starting after the given key. spans must be sorted.
func (st *state) keyedRecordsAfter(kind RecordKind, spans []authz.PathSpan, after RecordKey) iter.Seq[*keyedRecord] {
	return func(yield func(*keyedRecord) bool) {
		for _, span := range spans {
			from := RecordKey{Kind: kind, Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for key, r := range cow.AllFrom(&st.keyedRecords, from) {
				if key.Kind != kind || key.Path >= span.To {
					break
				}
				if key != after && !yield(r) {
					return
				}
			}
		}
	}
}

// keyedRecordsInRange yields the keyed records in a range, starting after the given key. The cluster must
// have a routing table.
func (v *View) keyedRecordsInRange(in routes.Range, after RecordKey) iter.Seq[*keyedRecord] {
	return func(yield func(*keyedRecord) bool) {
		for kind := RecordLimiter; kind <= RecordFloor; kind++ {
			for r := range v.keyedRecordsAfter(kind, authz.SubtreeSpans(in.Prefix), after) {
				if v.Routes().Routes.RangeContains(in, r.key.Path) && !yield(r) {
					return
				}
			}
		}
	}
}

// toCopiedValue exports the record's state as of now. It uses relative times because log time differs between clusters.
func (r *keyedRecord) toCopiedValue(now LogTime) CopiedValue {
	v := CopiedValue{Kind: r.key.Kind, Path: r.key.Path, ID: r.key.ID, Principal: r.principal, Floor: r.runCutoff}
	switch r.key.Kind {
	case RecordLimiter:
		v.Bucket = new(r.bucket.AfterRefill(now.Sub(r.updatedAt)))
	case RecordRun:
		v.Run = new(r.jobRun.Run)
		v.NonceHash = r.jobRun.nonceHash
		if r.expiresAt != 0 {
			v.ExpiresIn = max(r.expiresAt.Sub(now), 1)
		}
	case RecordFloor:
	}
	return v
}

func (v *CopiedValue) recordKey() RecordKey { return RecordKey{v.Kind, v.Path, v.ID} }

// hasKeyedRecord reports whether v writes a keyed record. Otherwise it is a value or a deletion.
func (v *CopiedValue) hasKeyedRecord() bool { return v.Bucket != nil || v.Run != nil || v.Floor != "" }

func (v *CopiedValue) checkKeyedRecord() error {
	want := CopiedValue{Kind: v.Kind, Path: v.Path, ID: v.ID, Principal: v.Principal}
	err := checkText("record ID", v.ID, len(namedRunPrefix)+MaxRunIDBytes)
	switch {
	case v.Kind == 0:
		want = CopiedValue{Path: v.Path, Data: v.Data, Version: v.Version, Principal: v.Principal}
	case v.Kind == RecordLimiter && v.Bucket != nil:
		want.Bucket = v.Bucket
		limit := RateLimit{Path: v.Path, Key: v.recordKey().limiterID().Key, Period: v.Bucket.Period}
		want.ID = limit.limiterID().recordKey().ID
		err = cmp.Or(checkHashString(limit.Key), checkBucket(*v.Bucket))
	case v.Kind == RecordRun && v.Run != nil && v.recordKey() == jobRunKey(v.Run.Path, v.Run.ID):
		want.Run = v.Run
		want.NonceHash = v.NonceHash
		want.ExpiresIn = max(v.ExpiresIn, 0)
		if isScheduledRunID(v.Run.ID) && isScheduledRunID(v.Floor) {
			want.Floor = v.Floor
		}
		err = cmp.Or(checkHashString(v.NonceHash), v.Run.validate())
	case v.Kind == RecordFloor && v.ID == "" && isScheduledRunID(v.Floor):
		want.Floor = v.Floor
	}
	if *v != want || v.Kind > RecordFloor {
		return errors.New("the fields of a copied record do not match its kind and ID")
	}
	return err
}

// checkCopiedRecords rejects a batch of copied records if storing them would exceed the cluster's limits.
func (rs *keyedRecordStore) checkCopiedRecords(page []CopiedValue) Result {
	limiters, runs := rs.countLimitersAndRuns()
	for i := range page {
		switch _, found := cow.Get(&rs.keyedRecords, page[i].recordKey()); {
		case found || !page[i].hasKeyedRecord():
		case page[i].Kind == RecordLimiter:
			limiters++
		default:
			runs++
		}
	}
	switch {
	case uint64(limiters) > rs.limits.MaxLimiters():
		return rs.applyCtx.rejectExhausted(limitLimiters)
	case uint64(runs) > rs.limits.MaxRunRecords():
		return rs.applyCtx.rejectExhausted(limitRuns)
	default:
		return nil
	}
}

// putCopiedRecord replaces or deletes a keyed record.
func (rs *keyedRecordStore) putCopiedRecord(v *CopiedValue) {
	if old, found := cow.Get(&rs.keyedRecords, v.recordKey()); found {
		rs.deleteRecord(old)
	}
	if !v.hasKeyedRecord() {
		return
	}
	r := &keyedRecord{key: v.recordKey(), principal: v.Principal, runCutoff: v.Floor}
	switch v.Kind {
	case RecordLimiter:
		r.limiterState = limiterState{bucket: *v.Bucket, updatedAt: rs.logTime}
		r.expiresAt = roundedExpiry(rs.logTime, r.bucket.RefillTime())
	case RecordRun:
		r.jobRun = &jobRunAttempt{Run: *v.Run, nonceHash: v.NonceHash}
		if v.ExpiresIn != 0 {
			r.expiresAt = roundedExpiry(rs.logTime, v.ExpiresIn)
		}
	case RecordFloor:
	}
	rs.insertRecord(r)
}
