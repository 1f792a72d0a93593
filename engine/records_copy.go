package engine

import (
	"cmp"
	"errors"
	"iter"

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// recordsAfter yields the records of one kind within spans, starting after the given key. spans must be sorted.
func (st *state) recordsAfter(kind RecordKind, spans []authz.Span, after RecordKey) iter.Seq[*keyedRecord] {
	return func(yield func(*keyedRecord) bool) {
		for _, span := range spans {
			from := RecordKey{Kind: kind, Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for key, r := range cow.From(&st.records, from) {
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

// recordsInRange yields the keyed records in a range, starting after the given key. The cluster must
// have a routing table.
func (v *View) recordsInRange(in routes.Range, after RecordKey) iter.Seq[*keyedRecord] {
	return func(yield func(*keyedRecord) bool) {
		for kind := RecordLimiter; kind <= RecordFloor; kind++ {
			for r := range v.recordsAfter(kind, authz.Spans(in.Prefix), after) {
				if v.Routes().Routes.Contains(in, r.key.Path) && !yield(r) {
					return
				}
			}
		}
	}
}

// copyAt exports the record's state as of now. It uses relative times because log time differs between clusters.
func (r *keyedRecord) copyAt(now LogTime) CopiedValue {
	v := CopiedValue{Kind: r.key.Kind, Path: r.key.Path, ID: r.key.ID, Principal: r.principal, Floor: r.floor}
	switch r.key.Kind {
	case RecordLimiter:
		v.Bucket = new(r.bucket.Refilled(now.Sub(r.updated)))
	case RecordRun:
		v.Run = new(r.run.Run)
		v.NonceHash = r.run.nonceHash
		if r.expires != 0 {
			v.ExpiresIn = max(r.expires.Sub(now), 1)
		}
	case RecordFloor:
	}
	return v
}

func (v *CopiedValue) key() RecordKey { return RecordKey{v.Kind, v.Path, v.ID} }

// hasRecord reports whether v writes a keyed record. Otherwise it is a value or a deletion.
func (v *CopiedValue) hasRecord() bool { return v.Bucket != nil || v.Run != nil || v.Floor != "" }

// checkRecord validates the fields of a keyed record.
func (v *CopiedValue) checkRecord() error {
	want := CopiedValue{Kind: v.Kind, Path: v.Path, ID: v.ID, Principal: v.Principal}
	err := checkText("record ID", v.ID, len(namedPrefix)+MaxRunIDBytes)
	switch {
	case v.Kind == 0:
		want = CopiedValue{Path: v.Path, Data: v.Data, Version: v.Version, Principal: v.Principal}
	case v.Kind == RecordLimiter && v.Bucket != nil:
		want.Bucket = v.Bucket
		limit := RateLimit{Path: v.Path, Key: v.key().limiterID().Key, Period: v.Bucket.Period}
		want.ID = limit.id().recordKey().ID
		err = cmp.Or(checkHash(limit.Key), checkBucket(*v.Bucket))
	case v.Kind == RecordRun && v.Run != nil && v.key() == runKey(v.Run.Path, v.Run.ID):
		want.Run = v.Run
		want.NonceHash = v.NonceHash
		want.ExpiresIn = max(v.ExpiresIn, 0)
		if isScheduled(v.Run.ID) && isScheduled(v.Floor) {
			want.Floor = v.Floor
		}
		err = cmp.Or(checkHash(v.NonceHash), v.Run.check())
	case v.Kind == RecordFloor && v.ID == "" && isScheduled(v.Floor):
		want.Floor = v.Floor
	}
	if *v != want || v.Kind > RecordFloor {
		return errors.New("the fields of a copied record do not match its kind and ID")
	}
	return err
}

// checkCopiedRecords rejects a batch of copied records if storing them would exceed the cluster's limits.
func (rs *recordStore) checkCopiedRecords(page []CopiedValue) Result {
	limiters, runs := rs.recordTotals()
	for i := range page {
		switch _, found := cow.Get(&rs.records, page[i].key()); {
		case found || !page[i].hasRecord():
		case page[i].Kind == RecordLimiter:
			limiters++
		default:
			runs++
		}
	}
	switch {
	case uint64(limiters) > rs.limits.Limiters():
		return rs.entry.exhausted(limitLimiters)
	case uint64(runs) > rs.limits.Runs():
		return rs.entry.exhausted(limitRuns)
	default:
		return nil
	}
}

// putCopiedRecord replaces or deletes a keyed record.
func (rs *recordStore) putCopiedRecord(v *CopiedValue) {
	if old, found := cow.Get(&rs.records, v.key()); found {
		rs.deleteRecord(old)
	}
	if !v.hasRecord() {
		return
	}
	r := &keyedRecord{key: v.key(), principal: v.Principal, floor: v.Floor}
	switch v.Kind {
	case RecordLimiter:
		r.limiter = limiter{bucket: *v.Bucket, updated: rs.time}
		r.expires = expiryAfter(rs.time, r.bucket.RefillTime())
	case RecordRun:
		r.run = &attempt{Run: *v.Run, nonceHash: v.NonceHash}
		if v.ExpiresIn != 0 {
			r.expires = expiryAfter(rs.time, v.ExpiresIn)
		}
	case RecordFloor:
	}
	rs.insertRecord(r)
}
