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
