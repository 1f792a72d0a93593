package engine

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/mode"
)

// Restore creates an engine from a snapshot, reading r until EOF. The result satisfies all
// invariants and has the same digest as the original. Errors wrap ErrNewerVersion,
// ErrCorrupt, ErrEpochMismatch, ErrLimitsMismatch or the underlying read error.
func Restore(r io.Reader, cfg Config) (*Engine, error) {
	s := &snapshotReader{in: bufio.NewReaderSize(r, snapshotChunkBytes)}
	e, err := s.restore(cfg)
	if err == nil {
		return e, nil
	}
	if s.err != nil && !errors.Is(s.err, io.EOF) && !errors.Is(s.err, io.ErrUnexpectedEOF) {
		err = s.err
	}
	return nil, fmt.Errorf("failed to restore snapshot: %w", err)
}

func (s *snapshotReader) restore(cfg Config) (*Engine, error) {
	head := s.readBytes(len(snapshotMagic) + 1)
	if s.err != nil || string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("%w: not a snapshot", ErrCorrupt)
	}
	if version := head[len(snapshotMagic)]; version != snapshotVersion {
		return nil, newFormatVersionError("snapshot", version, snapshotVersion)
	}
	st := newState(0, Limits{})
	var counts snapshotRecordCounts
	rec := newDecoder(s.readRecord(hashSeedHeader)).snapshotHeader(&st, &counts)
	if s.err != nil || !rec.isFullyDecoded() || st.validateHeader() != nil {
		return nil, fmt.Errorf("%w: header", ErrCorrupt)
	}
	if st.clusterVersion > MaxClusterVersion {
		return nil, fmt.Errorf("%w: snapshot of cluster version %d; this binary supports %d",
			ErrNewerVersion, st.clusterVersion, MaxClusterVersion)
	}
	if cfg.Epoch != 0 && cfg.Epoch != st.epoch {
		return nil, fmt.Errorf("%w: want %d, got %d", ErrEpochMismatch, cfg.Epoch, st.epoch)
	}
	st.limits.WorkPerEntry, st.limits.DeferDeadlockSearch = cfg.Limits.WorkPerEntry, cfg.Limits.DeferDeadlockSearch
	if cfg.Limits != (Limits{}) && cfg.Limits != st.limits {
		return nil, fmt.Errorf("%w: want %+v, got %+v", ErrLimitsMismatch, cfg.Limits, st.limits)
	}
	if st.storesRestoreTime() {
		rec := newDecoder(s.readRecord(hashSeedRestoreTime)).uint(&st.restoredAtMs)
		if s.err != nil || !rec.isFullyDecoded() || st.restoredAtMs > maxRestoredAtMs {
			return nil, fmt.Errorf("%w: restore time", ErrCorrupt)
		}
	}
	if counts.hasACL {
		st.acl = new(versionedACL)
		if !newDecoder(s.readRecord(hashSeedACL)).versionedACL(st.acl).isFullyDecoded() || s.err != nil ||
			!st.acl.permissionRecheckScan.isValid(&st) {
			return nil, fmt.Errorf("%w: access control list", ErrCorrupt)
		}
	}
	e := snapshotRestorer{newEngine(st)}
	for i := range counts.orphans {
		if err := e.restoreOrphan(s.readRecord(hashSeedOrphan)); err != nil {
			return nil, fmt.Errorf("orphan %d of %d: %w", i+1, counts.orphans, err)
		}
	}
	for i := range counts.sessions {
		if err := e.restoreSession(s.readRecord(hashSeedSession), s.lastFingerprint); err != nil {
			return nil, fmt.Errorf("session %d of %d: %w", i+1, counts.sessions, err)
		}
	}
	for i := range counts.locks {
		if err := e.restoreLock(s.readRecord(hashSeedLock)); err != nil {
			return nil, fmt.Errorf("lock %d of %d: %w", i+1, counts.locks, err)
		}
	}
	if err := e.restoreGrants(); err != nil {
		return nil, err
	}
	for i := range counts.waiters {
		if err := e.restoreWaiter(s.readRecord(hashSeedWaiter), s.lastFingerprint); err != nil {
			return nil, fmt.Errorf("waiter %d of %d: %w", i+1, counts.waiters, err)
		}
	}
	if !e.restoreDeadlockChecks(s, counts.deadlockChecks) {
		return nil, fmt.Errorf("%w: pending deadlock checks", ErrCorrupt)
	}
	if !e.restoreRequestReceipts(s, counts.receipts) {
		return nil, fmt.Errorf("%w: receipts", ErrCorrupt)
	}
	if !e.restoreKeyedRecords(s, counts.keyedRecords) || !e.restoreRateReceipts(s, counts.rateReceipts) {
		return nil, fmt.Errorf("%w: rate limits or runs", ErrCorrupt)
	}
	e.usedLockCount = e.countUsedLocks()
	e.restoreBlockedIndex()
	if err := s.readTrailer(); err != nil {
		return nil, err
	}
	remaining := slices.DeleteFunc(slices.Clone(invariants), func(inv invariant) bool { return inv.ensuredByRestore })
	if err := e.checkInvariantList(remaining); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return e.Engine, nil
}

type snapshotRestorer struct{ *Engine }

func (st *state) validateHeader() error {
	if err := (Config{st.epoch, st.limits}).Validate(); err != nil {
		return err
	}
	if len(st.leadership.Node) > MaxNodeNameBytes || st.leadership.StartedAt > st.logTime {
		return ErrCorrupt
	}
	for _, r := range []waiterScan{st.deadlockScan, st.requeueScan} {
		if !r.isValid(st) {
			return ErrCorrupt
		}
	}
	return nil
}

func (s waiterScan) isValid(st *state) bool {
	return s.nextID <= st.lastWaiterID+1 && (s.restartID == 0 || s.restartID < s.nextID)
}

func (rs snapshotRestorer) restoreDeadlockChecks(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		var d pendingDeadlockCheck
		var r waiterScan
		if !newDecoder(s.readRecord(hashSeedDeadlockCheck)).pendingDeadlockCheck(&d, &r).isFullyDecoded() {
			return false
		}
		if last, _, exists := cow.Max(&rs.deadlockChecks); r.nextID == 0 || exists && last.compare(d) >= 0 {
			return false
		}
		rs.deadlockDetector.setPendingCheck(d, r)
	}
	return true
}

func (rs snapshotRestorer) restoreSession(data []byte, sum uint64) error {
	s := &session{index: &emptySessionIndex}
	if !newDecoder(data).sessionRecord(s).isFullyDecoded() {
		return ErrCorrupt
	}
	if last, _, exists := cow.Max(&rs.sessions); exists && last >= s.id {
		return fmt.Errorf("%w: sessions %d and %d out of order", ErrCorrupt, last, s.id)
	}
	if _, taken := rs.secretIndexFor(s)[s.secretHash]; taken {
		return fmt.Errorf("%w: two sessions have the same secret", ErrCorrupt)
	}
	s.generation = rs.viewGeneration
	s.fingerprintInDigest = sum
	rs.digest.fingerprintSum += sum
	s.usage = rs.ensureUsage(s.client.Principal)
	memory := len(s.waitOutcomes) * waitOutcomeBytes
	for i := range s.cachedResponses {
		memory += responseBytes(s.cachedResponses[i].result)
		if r, ok := s.cachedResponses[i].result.(*Rejected); ok && !r.Reason.hasCustomDetail() {
			r.Detail = rs.limits.rejectionDetail(r.Reason, r.Cause)
		}
	}
	rs.chargeResponseBytes(s, memory)
	s.client = rs.internClient(s.client)
	cow.Insert(&rs.sessions, rs.viewGeneration, s.id, s)
	if s.lease != nil {
		rs.indexLease(s)
		return nil
	}
	s.usage.Sessions++
	rs.sessionsBySecret[s.secretHash] = s.id
	if s.state == SessionExpired {
		cow.Insert(&rs.endingSessions, 0, s.id, struct{}{})
	}
	return nil
}

// restoreOrphan restores the record of which principal an orphan is charged to. It must run before the
// resource itself is restored.
func (rs snapshotRestorer) restoreOrphan(data []byte) error {
	var l OrphanedResource
	var principal string
	if !newDecoder(data).orphan(&l, &principal).isFullyDecoded() {
		return ErrCorrupt
	}
	if last, _, exists := cow.Max(&rs.orphanCreators); exists && last.compare(l) >= 0 {
		return fmt.Errorf("%w: %v and %v out of order", ErrCorrupt, last, l)
	}
	rs.addOrphan(l, rs.ensureUsage(principal))
	return nil
}

func (rs snapshotRestorer) restoreLock(data []byte) error {
	l := new(lock)
	if !newDecoder(data).lockRecord(l).isFullyDecoded() || l.requestCount() > int(rs.limits.RequestsPerLock) {
		return ErrCorrupt
	}
	if last, _, exists := cow.Max(&rs.locks); exists && last >= l.path {
		return fmt.Errorf("%w: locks %q and %q out of order", ErrCorrupt, last, l.path)
	}
	l.generation, l.fingerprintInDigest = rs.viewGeneration, lockFingerprint(&rs.buffers.encodedBytes, l, l.grantAndDelayFingerprint())
	rs.digest.fingerprintSum += l.fingerprintInDigest
	rs.insertLock(l)
	rs.addValueUsage(l)
	for g := range l.holders.all() {
		if err := rs.restoreIntents(l.path, g.mode); err != nil {
			return err
		}
	}
	if l.queue == nil {
		return nil
	}
	for _, c := range cow.All(&l.queue.lockDelays) {
		if rs.isDeadlineIndexed(c.ExpiresAt, c.startPosition) {
			return fmt.Errorf("%w: lock delay of token %d", ErrCorrupt, c.Token)
		}
		rs.indexLockDelay(l, &c)
		if err := rs.restoreIntents(l.path, c.Mode); err != nil {
			return err
		}
	}
	return nil
}

// restoreIntents adds a grant's or lock delay's intent to its ancestors, which appear earlier in the snapshot.
func (rs snapshotRestorer) restoreIntents(path string, m Mode) error {
	if !rs.effectiveRules(path).Hierarchy {
		return nil
	}
	for ancestor := range lockpath.Ancestors(path) {
		l, found := rs.findLock(ancestor)
		if !found {
			return fmt.Errorf("%w: %q is in use, but %q has no record", ErrCorrupt, path, ancestor)
		}
		l.heldModes.Add(mode.Intent(m))
	}
	return nil
}

// restoreGrants indexes all grants in token order. Sessions and deadlines are stored in roughly the
// same order, so this causes far fewer CPU cache misses than iterating by path.
func (rs snapshotRestorer) restoreGrants() error {
	type held struct {
		token Token
		lock  *lock
	}
	all := make([]held, 0, cow.Len(&rs.locks))
	for _, l := range cow.All(&rs.locks) {
		for g := range l.holders.all() {
			all = append(all, held{g.token, l})
		}
	}
	slices.SortFunc(all, func(a, b held) int { return cmp.Compare(a.token, b.token) })
	for i, h := range all {
		g, _ := h.lock.holders.get(h.token)
		s, err := rs.checkHolder(g)
		switch {
		case err != nil:
			return fmt.Errorf("%w: lock %q: %w", ErrCorrupt, h.lock.path, err)
		case i > 0 && all[i-1].token == g.token, s != nil && s.ownerHoldsLock(g.owner, h.lock.path):
			return fmt.Errorf("%w: duplicate token %d", ErrCorrupt, g.token)
		case rs.isDeadlineIndexed(g.extras().expiresAt, g.position()):
			return fmt.Errorf("%w: duplicate deadline for token %d", ErrCorrupt, g.token)
		}
		rs.indexGrant(s, h.lock, g)
	}
	return nil
}

func (rs snapshotRestorer) restoreWaiter(data []byte, sum uint64) error {
	w := new(waiter)
	if !newDecoder(data).waiterRecord(w).isFullyDecoded() {
		return ErrCorrupt
	}
	s, found := cow.Get(&rs.sessions, w.session)
	if last, _, exists := cow.Max(&rs.waitersByID); !found || exists && last >= w.id {
		return fmt.Errorf("%w: waiter %d is out of order (after %d), or its session %d is missing", ErrCorrupt, w.id, last, w.session)
	}
	if _, asked := cow.Get(&s.index.waitersBySequence, w.sequence); asked || s.isOwnerWaiting(w.owner) ||
		rs.isDeadlineIndexed(w.deadline, w.queuedPosition) {
		return fmt.Errorf("%w: duplicate waiter %d", ErrCorrupt, w.id)
	}
	if w.convertingToken != 0 {
		_, g, held := rs.findOwnerGrant(s, w.owner, w.firstPath())
		if !held || g.token != w.convertingToken {
			return fmt.Errorf("%w: conversion %d refers to unknown token %d", ErrCorrupt, w.id, w.convertingToken)
		}
		w.convertingFromMode = g.mode
	}
	w.queueSlots, w.fingerprintInDigest = rs.appendQueueSlots(nil, w.requestedLocks), sum
	rs.digest.fingerprintSum += sum
	w.overlappingOwnGrants = rs.countOverlappingOwnGrants(s, w)
	for _, p := range w.queueSlots {
		l, found := cow.Get(&rs.locks, p.path)
		if want := w.lockRequestFor(p.path); !found || want != nil && want.TotalPermits != l.totalPermits {
			return fmt.Errorf("%w: waiter %d is queued at %q, which has no matching record", ErrCorrupt, w.id, p.path)
		}
		l.addWaiter(rs.viewGeneration, w, p.mode)
	}
	cow.Insert(&rs.waitersByID, rs.viewGeneration, w.id, w)
	rs.indexWaiter(s, w)
	return nil
}

func (rs snapshotRestorer) restoreBlockedIndex() {
	for _, w := range cow.All(&rs.waitersByID) {
		s, _ := cow.Get(&rs.sessions, w.session)
		slot, blocked := rs.firstBlockedQueueSlot(s, w)
		rs.markBlocked(w, slot)
		if !blocked && !w.parkedByDrain && rs.isEligibleForGrant(s, w) { // grantable, but the last entry ran out of budget
			rs.addGrantableWaiter(w)
		}
	}
}

func (rs snapshotRestorer) isDeadlineIndexed(at LogTime, since Position) bool {
	_, taken := cow.Get(&rs.deadlines, deadlineKey{at, since})
	return taken && at != 0
}

// snapshotReader reads records and computes the checksum of all bytes read.
type snapshotReader struct {
	in  *bufio.Reader
	buf []byte
	crc uint32
	// fingerprintSum is the sum of the fingerprints of all records read so far. lastFingerprint is
	// the fingerprint of the most recent record.
	fingerprintSum  uint64
	lastFingerprint uint64
	err             error
}

// readBytes reads n bytes, which are valid until the next read. It grows the buffer incrementally so that
// a corrupt length cannot trigger a huge allocation.
func (s *snapshotReader) readBytes(n int) []byte {
	s.buf = s.buf[:0]
	for len(s.buf) < n && s.err == nil {
		have := len(s.buf)
		step := min(n-have, snapshotChunkBytes)
		s.buf = append(s.buf, make([]byte, step)...)
		_, s.err = io.ReadFull(s.in, s.buf[have:])
	}
	s.crc = crc32.Update(s.crc, crc32cTable, s.buf)
	return s.buf
}

// readRecord reads a record. The result is valid until the next read, and empty after an error.
func (s *snapshotReader) readRecord(seed uint64) []byte {
	prefix := s.buf[:0]
	for s.err == nil {
		var b byte
		b, s.err = s.in.ReadByte()
		prefix = append(prefix, b)
		if b < 0x80 || len(prefix) == binary.MaxVarintLen64 {
			break
		}
	}
	var n int64
	if !newDecoder(prefix).boundedIntSlowPath(&n, maxRecordBytes).isFullyDecoded() || s.err != nil {
		return nil
	}
	s.crc = crc32.Update(s.crc, crc32cTable, prefix)
	data := s.readBytes(int(n))
	if s.err != nil {
		return nil
	}
	s.lastFingerprint = fingerprint.Of(seed, data)
	s.fingerprintSum += s.lastFingerprint
	return data
}

// readTrailer reads the digest and the checksum, and checks that nothing follows them.
func (s *snapshotReader) readTrailer() error {
	digest := s.readBytes(8)
	if s.err != nil || binary.LittleEndian.Uint64(digest) != s.fingerprintSum {
		return fmt.Errorf("%w: digest mismatch", ErrCorrupt)
	}
	want := s.crc
	sum := s.readBytes(4)
	if s.err != nil || binary.LittleEndian.Uint32(sum) != want {
		return fmt.Errorf("%w: checksum mismatch", ErrCorrupt)
	}
	if _, err := s.in.ReadByte(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: trailing bytes", ErrCorrupt)
	}
	return nil
}
