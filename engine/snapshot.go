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
// header, restore time (from ClusterVersionRestoreTime), ACL (if set), orphans, sessions, locks, waiters, pending
// checks, receipts, keyed records and rate limit receipts.
// It ends with the sum of the record fingerprints and a CRC-32C of all preceding bytes.
const (
	snapshotMagic = "LKSN"
	// snapshotVersion identifies the format.
	snapshotVersion = 28
	// maxRecordBytes is the maximum record size. The largest record is an ACL with the maximum number of revocations.
	maxRecordBytes = 40 << 20
	// snapshotChunkBytes is the I/O buffer size.
	snapshotChunkBytes = 64 << 10
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// WriteSnapshot writes the view to w. The encoding is canonical, so identical states produce identical
// bytes. It can be slow for a large state, but is safe to run concurrently with Apply.
func (v *View) WriteSnapshot(w io.Writer) error {
	s := snapshotWriter{out: w, buf: make([]byte, 0, 2*snapshotChunkBytes)}
	s.buf = append(s.buf, snapshotMagic...)
	s.buf = append(s.buf, snapshotVersion)
	s.writeRecord(hashSeedHeader, appendSnapshotHeader(nil, &v.state))
	if v.storesRestoreTime() {
		s.writeRecord(hashSeedRestoreTime, appendRestoreTime(nil, &v.state))
	}
	if v.acl != nil {
		s.writeRecord(hashSeedACL, appendACL(nil, v.acl))
	}
	var scratch []byte
	for l, principal := range cow.All(&v.orphanCreators) {
		scratch = appendOrphan(scratch[:0], l, principal)
		s.writeRecord(hashSeedOrphan, scratch)
	}
	for _, rec := range cow.All(&v.sessions) {
		scratch = appendSession(scratch[:0], rec)
		s.writeRecord(hashSeedSession, scratch)
	}
	for _, rec := range cow.All(&v.locks) {
		scratch = appendLock(scratch[:0], rec)
		s.writeRecord(hashSeedLock, scratch)
	}
	for _, rec := range cow.All(&v.waitersByID) {
		scratch = appendWaiter(scratch[:0], rec)
		s.writeRecord(hashSeedWaiter, scratch)
	}
	for d, r := range cow.All(&v.deadlockChecks) {
		scratch = appendDeadlockCheck(scratch[:0], d, r)
		s.writeRecord(hashSeedDeadlockCheck, scratch)
	}
	for _, r := range v.requestReceipts.All() {
		scratch = appendRequestReceipt(scratch[:0], r)
		s.writeRecord(hashSeedRequestReceipt, scratch)
	}
	for _, r := range cow.All(&v.keyedRecords) {
		scratch = newEncoder(scratch[:0]).keyedRecord(r).data
		s.writeRecord(hashSeedKeyedRecord, scratch)
	}
	for _, r := range v.rateReceipts.All() {
		scratch = newEncoder(scratch[:0]).rateReceipt(r).data
		s.writeRecord(hashSeedRateReceipt, scratch)
	}
	s.buf = binary.LittleEndian.AppendUint64(s.buf, s.fingerprintSum)
	s.flush()
	s.buf = binary.LittleEndian.AppendUint32(s.buf, s.crc)
	s.flush()
	if s.err != nil {
		return fmt.Errorf("engine: failed to write snapshot: %w", s.err)
	}
	return nil
}

type snapshotWriter struct {
	out            io.Writer
	buf            []byte
	crc            uint32
	fingerprintSum uint64
	err            error
}

// writeRecord writes a record and adds its fingerprint to the sum.
func (s *snapshotWriter) writeRecord(seed uint64, data []byte) {
	s.fingerprintSum += fingerprint.Of(seed, data)
	s.buf = binary.AppendUvarint(s.buf, uint64(len(data)))
	s.buf = append(s.buf, data...)
	if len(s.buf) >= snapshotChunkBytes {
		s.flush()
		// Encoding is CPU-bound and can take a second, so yield regularly. Otherwise, Apply could stall
		// for a full 10 ms time slice while the garbage collector occupies the other CPU.
		runtime.Gosched()
	}
}

func (s *snapshotWriter) flush() {
	s.crc = crc32.Update(s.crc, crc32cTable, s.buf)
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
	hashSeedHeader         = 1
	hashSeedSession        = 2
	hashSeedLock           = 3
	hashSeedWaiter         = 4
	hashSeedACL            = 5
	hashSeedOrphan         = 6
	hashSeedDeadlockCheck  = 7
	hashSeedRequestReceipt = 8
	hashSeedKeyedRecord    = 9
	hashSeedRateReceipt    = 10
	hashSeedGrant          = 11
	hashSeedLockDelay      = 12
	hashSeedRestoreTime    = 13
)

// maxDirtyRecords is the number of dirty records that triggers a digest update in Apply. It limits the cost
// of the next Digest call.
const maxDirtyRecords = 4096

// stateDigest incrementally maintains the sum of all record fingerprints. The first time a record is
// modified, its fingerprint is subtracted and it is added to a dirty list. Dirty records are rehashed
// when the digest is needed.
type stateDigest struct {
	fingerprintSum    uint64
	dirtySessions     []*session
	dirtyLocks        []*lock
	dirtyKeyedRecords []*keyedRecord
	scratch           []byte
}

// markSessionDirty must be called on the writable record before every modification. The same applies to
// locks and keyed records.
func (d *stateDigest) markSessionDirty(s *session) {
	if s.dirtyIndex == 0 {
		d.fingerprintSum -= s.fingerprintInDigest
		s.fingerprintInDigest = 0
		d.dirtySessions = append(d.dirtySessions, s)
		s.dirtyIndex = uint32(len(d.dirtySessions))
		return
	}
	d.dirtySessions[s.dirtyIndex-1] = s // s may be a new copy
}

func (d *stateDigest) markLockDirty(l *lock) {
	if l.dirtyIndex == 0 {
		d.fingerprintSum -= l.fingerprintInDigest
		l.fingerprintInDigest = 0
		d.dirtyLocks = append(d.dirtyLocks, l)
		l.dirtyIndex = uint32(len(d.dirtyLocks))
		return
	}
	d.dirtyLocks[l.dirtyIndex-1] = l
}

func (d *stateDigest) markRecordDirty(r *keyedRecord) {
	if r.dirtyIndex == 0 {
		d.fingerprintSum -= r.fingerprintInDigest
		r.fingerprintInDigest = 0
		d.dirtyKeyedRecords = append(d.dirtyKeyedRecords, r)
		r.dirtyIndex = uint32(len(d.dirtyKeyedRecords))
		return
	}
	d.dirtyKeyedRecords[r.dirtyIndex-1] = r
}

// dropRecord removes a deleted record from the list. Its fingerprint has already been subtracted.
func (d *stateDigest) dropRecord(r *keyedRecord) { d.dirtyKeyedRecords[r.dirtyIndex-1] = nil }

// dropSession removes a deleted record from the list. Its fingerprint has already been subtracted.
func (d *stateDigest) dropSession(s *session) { d.dirtySessions[s.dirtyIndex-1] = nil }

// dropLock removes a deleted record from the list. Its fingerprint has already been subtracted.
func (d *stateDigest) dropLock(l *lock) { d.dirtyLocks[l.dirtyIndex-1] = nil }

func (d *stateDigest) rehashIfTooDirty() {
	if len(d.dirtySessions)+len(d.dirtyLocks)+len(d.dirtyKeyedRecords) > maxDirtyRecords {
		d.rehashDirty()
	}
}

// rehashDirty rehashes the dirty records and clears the lists.
func (d *stateDigest) rehashDirty() {
	buf := d.scratch
	for _, s := range d.dirtySessions {
		if s == nil {
			continue
		}
		buf = appendSession(buf[:0], s)
		s.fingerprintInDigest, s.dirtyIndex = fingerprint.Of(hashSeedSession, buf), 0
		d.fingerprintSum += s.fingerprintInDigest
	}
	for _, l := range d.dirtyLocks {
		if l == nil {
			continue
		}
		l.fingerprintInDigest, l.dirtyIndex = lockFingerprint(&buf, l, l.grantAndDelayFingerprint()), 0
		d.fingerprintSum += l.fingerprintInDigest
	}
	for _, r := range d.dirtyKeyedRecords {
		if r == nil {
			continue
		}
		buf = newEncoder(buf[:0]).keyedRecord(r).data
		r.fingerprintInDigest, r.dirtyIndex = fingerprint.Of(hashSeedKeyedRecord, buf), 0
		d.fingerprintSum += r.fingerprintInDigest
	}
	clear(d.dirtyKeyedRecords)
	d.dirtyKeyedRecords = d.dirtyKeyedRecords[:0]
	clear(d.dirtySessions)
	clear(d.dirtyLocks)
	d.dirtySessions, d.dirtyLocks = d.dirtySessions[:0], d.dirtyLocks[:0]
	d.scratch = buf
}

// lockFingerprint returns a lock's contribution to the digest. A lock may have many grants and lock
// delays, so it hashes the sum of their fingerprints instead of encoding them all again.
func lockFingerprint(scratch *[]byte, l *lock, holdingsSum uint64) uint64 {
	*scratch = newEncoder((*scratch)[:0]).lockHeader(l).value(&l.value).uint(&holdingsSum).data
	return fingerprint.Of(hashSeedLock, *scratch)
}

// grantAndDelayFingerprint returns the sum of the fingerprints of all grants and lock delays, in constant time.
func (l *lock) grantAndDelayFingerprint() uint64 {
	if l.queue == nil {
		return l.holders.fingerprintSum()
	}
	return l.holders.fingerprintSum() + l.queue.delayFingerprintSum
}

func (g *grant) fingerprint() uint64 {
	var buf [128]byte
	return fingerprint.Of(hashSeedGrant, newEncoder(buf[:0]).grantRecord(g).data)
}

func (d *lockDelay) fingerprint() uint64 {
	var buf [64]byte
	return fingerprint.Of(hashSeedLockDelay, newEncoder(buf[:0]).lockDelay(d).data)
}

// Digest returns a fingerprint of the entire state. Replicas at the same index have the same digest, including
// after Restore. The cost is proportional to the number of records modified since the last call.
func (e *Engine) Digest() uint64 {
	e.digest.rehashDirty()
	e.buffers.encodedBytes = appendSnapshotHeader(e.buffers.encodedBytes[:0], &e.state)
	sum := e.digest.fingerprintSum + fingerprint.Of(hashSeedHeader, e.buffers.encodedBytes)
	if e.storesRestoreTime() {
		e.buffers.encodedBytes = appendRestoreTime(e.buffers.encodedBytes[:0], &e.state)
		sum += fingerprint.Of(hashSeedRestoreTime, e.buffers.encodedBytes)
	}
	if e.acl != nil {
		e.buffers.encodedBytes = appendACL(e.buffers.encodedBytes[:0], e.acl)
		sum += fingerprint.Of(hashSeedACL, e.buffers.encodedBytes)
	}
	return sum
}
