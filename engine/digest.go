package engine

import "lockstep/engine/fingerprint"

// DigestFormat identifies how digests are computed. Digests in different formats cannot be compared.
// Digests are based on the snapshot encoding, so the format changes with every snapshot version.
const DigestFormat = snapshotVersion + 1

// Each kind of record is hashed with a different seed.
const (
	seedHeader       = 1
	seedSession      = 2
	seedLock         = 3
	seedWaiter       = 4
	seedACL          = 5
	seedLeft         = 6
	seedPendingCheck = 7
	seedReceipt      = 8
	seedKeyed        = 9
	seedRateReceipt  = 10
	seedGrant        = 11
	seedLockDelay    = 12
)

// unsettled is the number of dirty records that triggers a digest update in Apply. It limits the cost
// of the next Digest call.
const unsettled = 4096

// digest incrementally maintains the sum of all record fingerprints. The first time a record is
// modified, its fingerprint is subtracted and it is added to a dirty list. Dirty records are rehashed
// when the digest is needed.
type digest struct {
	sum      uint64
	sessions []*session
	locks    []*lock
	records  []*keyedRecord
	// scratch is a reused buffer for encoding a record before hashing it.
	scratch []byte
}

// session marks s as dirty. It must be called on the writable record before every modification.
func (d *digest) session(s *session) {
	if s.dirty == 0 {
		d.sum -= s.sum
		s.sum = 0
		d.sessions = append(d.sessions, s)
		s.dirty = uint32(len(d.sessions))
		return
	}
	d.sessions[s.dirty-1] = s // s may be a new copy
}

// lock marks l as dirty. See session.
func (d *digest) lock(l *lock) {
	if l.dirty == 0 {
		d.sum -= l.sum
		l.sum = 0
		d.locks = append(d.locks, l)
		l.dirty = uint32(len(d.locks))
		return
	}
	d.locks[l.dirty-1] = l
}

// keyed marks r as dirty. See session.
func (d *digest) keyed(r *keyedRecord) {
	if r.dirty == 0 {
		d.sum -= r.sum
		r.sum = 0
		d.records = append(d.records, r)
		r.dirty = uint32(len(d.records))
		return
	}
	d.records[r.dirty-1] = r
}

// dropKeyed removes a deleted record from the list. Its fingerprint has already been subtracted.
func (d *digest) dropKeyed(r *keyedRecord) { d.records[r.dirty-1] = nil }

// dropSession removes a deleted record from the list. Its fingerprint has already been subtracted.
func (d *digest) dropSession(s *session) { d.sessions[s.dirty-1] = nil }

// dropLock removes a deleted record from the list. Its fingerprint has already been subtracted.
func (d *digest) dropLock(l *lock) { d.locks[l.dirty-1] = nil }

// settle rehashes the dirty records if too many have accumulated.
func (d *digest) settle() {
	if len(d.sessions)+len(d.locks)+len(d.records) > unsettled {
		d.add()
	}
}

// add rehashes the dirty records and clears the lists.
func (d *digest) add() {
	buf := d.scratch
	for _, s := range d.sessions {
		if s == nil {
			continue
		}
		buf = appendSession(buf[:0], s)
		s.sum, s.dirty = fingerprint.Of(seedSession, buf), 0
		d.sum += s.sum
	}
	for _, l := range d.locks {
		if l == nil {
			continue
		}
		l.sum, l.dirty = lockFingerprint(&buf, l, l.holdingsSum()), 0
		d.sum += l.sum
	}
	for _, r := range d.records {
		if r == nil {
			continue
		}
		buf = writer(buf[:0]).keyedRecord(r).data
		r.sum, r.dirty = fingerprint.Of(seedKeyed, buf), 0
		d.sum += r.sum
	}
	clear(d.records)
	d.records = d.records[:0]
	clear(d.sessions)
	clear(d.locks)
	d.sessions, d.locks = d.sessions[:0], d.locks[:0]
	d.scratch = buf
}

// lockFingerprint returns a lock's contribution to the digest. A lock may have many grants and lock
// delays, so it hashes the sum of their fingerprints instead of encoding them all again.
func lockFingerprint(scratch *[]byte, l *lock, holdingsSum uint64) uint64 {
	*scratch = writer((*scratch)[:0]).lockHeader(l).value(&l.value).uint(&holdingsSum).data
	return fingerprint.Of(seedLock, *scratch)
}

// holdingsSum returns the sum of the fingerprints of all grants and lock delays, in constant time.
func (l *lock) holdingsSum() uint64 {
	if l.line == nil {
		return l.holders.sum()
	}
	return l.holders.sum() + l.line.delaySum
}

func (g *grant) fingerprint() uint64 {
	var buf [128]byte
	return fingerprint.Of(seedGrant, writer(buf[:0]).holder(g).data)
}

func (c *lockDelay) fingerprint() uint64 {
	var buf [64]byte
	return fingerprint.Of(seedLockDelay, writer(buf[:0]).lockDelay(c).data)
}

// Digest returns a fingerprint of the entire state. Replicas at the same index have the same digest, including
// after Restore. The cost is proportional to the number of records modified since the last call.
func (e *Engine) Digest() uint64 {
	e.digest.add()
	e.buffers.encoded = appendHeader(e.buffers.encoded[:0], &e.state)
	sum := e.digest.sum + fingerprint.Of(seedHeader, e.buffers.encoded)
	if e.acl != nil {
		e.buffers.encoded = appendACL(e.buffers.encoded[:0], e.acl)
		sum += fingerprint.Of(seedACL, e.buffers.encoded)
	}
	return sum
}
