package engine

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"runtime"

	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
)

// A snapshot starts with the magic string and version, followed by length-prefixed records in this order:
// header, ACL (if set), leftovers, sessions, locks, waiters, pending checks, receipts, keyed records and rate
// limit receipts. It ends with the sum of the record fingerprints and a CRC-32C of all preceding bytes.
const (
	snapshotMagic = "LKSN"
	// snapshotVersion identifies the format. Lower numbers belong to pre-release builds.
	snapshotVersion = 28
	// maxRecordBytes is the maximum record size. The largest record is an ACL with the maximum number of revocations.
	maxRecordBytes = 40 << 20
	// chunkBytes is the I/O buffer size.
	chunkBytes = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// WriteSnapshot writes the view to w. The encoding is canonical, so identical states produce identical
// bytes. It can be slow for a large state, but is safe to run concurrently with Apply.
func (v *View) WriteSnapshot(w io.Writer) error {
	s := snapshotWriter{out: w, buf: make([]byte, 0, 2*chunkBytes)}
	s.buf = append(s.buf, snapshotMagic...)
	s.buf = append(s.buf, snapshotVersion)
	s.record(seedHeader, appendHeader(nil, &v.state))
	if v.acl != nil {
		s.record(seedACL, appendACL(nil, v.acl))
	}
	var scratch []byte
	for l, principal := range cow.All(&v.left) {
		scratch = appendLeftover(scratch[:0], l, principal)
		s.record(seedLeft, scratch)
	}
	for _, rec := range cow.All(&v.sessions) {
		scratch = appendSession(scratch[:0], rec)
		s.record(seedSession, scratch)
	}
	for _, rec := range cow.All(&v.locks) {
		scratch = appendLock(scratch[:0], rec)
		s.record(seedLock, scratch)
	}
	for _, rec := range cow.All(&v.waiting) {
		scratch = appendWaiter(scratch[:0], rec)
		s.record(seedWaiter, scratch)
	}
	for d, r := range cow.All(&v.pendingChecks) {
		scratch = appendPendingCheck(scratch[:0], d, r)
		s.record(seedPendingCheck, scratch)
	}
	for _, r := range v.receipts.All() {
		scratch = appendReceipt(scratch[:0], r)
		s.record(seedReceipt, scratch)
	}
	for _, r := range cow.All(&v.records) {
		scratch = writer(scratch[:0]).keyedRecord(r).data
		s.record(seedKeyed, scratch)
	}
	for _, r := range v.rateReceipts.All() {
		scratch = writer(scratch[:0]).rateReceipt(r).data
		s.record(seedRateReceipt, scratch)
	}
	s.buf = binary.LittleEndian.AppendUint64(s.buf, s.digest)
	s.flush()
	s.buf = binary.LittleEndian.AppendUint32(s.buf, s.crc)
	s.flush()
	if s.err != nil {
		return fmt.Errorf("engine: failed to write snapshot: %w", s.err)
	}
	return nil
}

type snapshotWriter struct {
	out    io.Writer
	buf    []byte
	crc    uint32
	digest uint64
	err    error
}

// record writes a record and adds its fingerprint to the sum.
func (s *snapshotWriter) record(seed uint64, data []byte) {
	s.digest += fingerprint.Of(seed, data)
	s.buf = binary.AppendUvarint(s.buf, uint64(len(data)))
	s.buf = append(s.buf, data...)
	if len(s.buf) >= chunkBytes {
		s.flush()
		// Encoding is CPU-bound and can take a second, so yield regularly. Otherwise, Apply could stall
		// for a full 10 ms time slice while the garbage collector occupies the other CPU.
		runtime.Gosched()
	}
}

func (s *snapshotWriter) flush() {
	s.crc = crc32.Update(s.crc, castagnoli, s.buf)
	if s.err == nil {
		_, s.err = s.out.Write(s.buf)
	}
	s.buf = s.buf[:0]
}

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
