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

// Restore creates an engine from a snapshot, reading r until EOF. The result satisfies all invariants
// and has the same digest as the original. Errors wrap ErrVersion, ErrObsolete, ErrCorrupt, ErrEpoch,
// ErrLimits or the underlying read error.
func Restore(r io.Reader, cfg Config) (*Engine, error) {
	s := &snapshotReader{in: bufio.NewReaderSize(r, chunkBytes)}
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
	head := s.bytes(len(snapshotMagic) + 1)
	if s.err != nil || string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("%w: not a snapshot", ErrCorrupt)
	}
	if version := head[len(snapshotMagic)]; version != snapshotVersion {
		return nil, formatError("snapshot", version, snapshotVersion)
	}
	st := newState(0, Limits{})
	var counts recordCounts
	rec := reader(s.record(seedHeader)).header(&st, &counts)
	if s.err != nil || !rec.done() || st.check() != nil {
		return nil, fmt.Errorf("%w: header", ErrCorrupt)
	}
	if st.clusterVersion > MaxClusterVersion {
		return nil, fmt.Errorf("%w: snapshot of cluster version %d; this binary supports %d", ErrVersion, st.clusterVersion, MaxClusterVersion)
	}
	if cfg.Epoch != 0 && cfg.Epoch != st.epoch {
		return nil, fmt.Errorf("%w: want %d, got %d", ErrEpoch, cfg.Epoch, st.epoch)
	}
	st.limits.WorkPerEntry, st.limits.DeferDeadlockSearch = cfg.Limits.WorkPerEntry, cfg.Limits.DeferDeadlockSearch
	if cfg.Limits != (Limits{}) && cfg.Limits != st.limits {
		return nil, fmt.Errorf("%w: want %+v, got %+v", ErrLimits, cfg.Limits, st.limits)
	}
	if counts.acl {
		st.acl = new(acl)
		if !reader(s.record(seedACL)).acl(st.acl).done() || s.err != nil || !st.acl.review.valid(&st) {
			return nil, fmt.Errorf("%w: access control list", ErrCorrupt)
		}
	}
	e := restorer{newEngine(st)}
	for i := range counts.left {
		if err := e.restoreLeftover(s.record(seedLeft)); err != nil {
			return nil, fmt.Errorf("leftover %d of %d: %w", i+1, counts.left, err)
		}
	}
	for i := range counts.sessions {
		if err := e.restoreSession(s.record(seedSession), s.share); err != nil {
			return nil, fmt.Errorf("session %d of %d: %w", i+1, counts.sessions, err)
		}
	}
	for i := range counts.locks {
		if err := e.restoreLock(s.record(seedLock)); err != nil {
			return nil, fmt.Errorf("lock %d of %d: %w", i+1, counts.locks, err)
		}
	}
	if err := e.restoreGrants(); err != nil {
		return nil, err
	}
	for i := range counts.waiters {
		if err := e.restoreWaiter(s.record(seedWaiter), s.share); err != nil {
			return nil, fmt.Errorf("waiter %d of %d: %w", i+1, counts.waiters, err)
		}
	}
	if !e.restorePendingChecks(s, counts.pendingChecks) {
		return nil, fmt.Errorf("%w: pending deadlock checks", ErrCorrupt)
	}
	if !e.restoreReceipts(s, counts.receipts) {
		return nil, fmt.Errorf("%w: receipts", ErrCorrupt)
	}
	if !e.restoreKeyedRecords(s, counts.keyed) || !e.restoreRateReceipts(s, counts.rateReceipts) {
		return nil, fmt.Errorf("%w: rate limits or runs", ErrCorrupt)
	}
	e.usedLocks = e.countUsedLocks()
	e.restoreStuck()
	if err := s.end(); err != nil {
		return nil, err
	}
	remaining := slices.DeleteFunc(slices.Clone(invariants), func(inv invariant) bool { return inv.ensuredByRestore })
	if err := e.checkAll(remaining); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return e.Engine, nil
}

// restorer fills a new engine with the records of a snapshot and rebuilds its indexes.
type restorer struct{ *Engine }

// check validates a decoded snapshot header.
func (st *state) check() error {
	if err := (Config{st.epoch, st.limits}).Validate(); err != nil {
		return err
	}
	if len(st.leadership.Node) > MaxNodeBytes || st.leadership.StartedAt > st.time {
		return ErrCorrupt
	}
	for _, r := range []round{st.recheck, st.requeued} {
		if !r.valid(st) {
			return ErrCorrupt
		}
	}
	return nil
}

func (r round) valid(st *state) bool {
	return r.next <= st.lastWaiter+1 && (r.again == 0 || r.again < r.next)
}

func (rs restorer) restorePendingChecks(s *snapshotReader, count uint64) (valid bool) {
	for range count {
		var d pendingCheck
		var r round
		if !reader(s.record(seedPendingCheck)).pendingCheck(&d, &r).done() {
			return false
		}
		if last, _, some := cow.Max(&rs.pendingChecks); r.next == 0 || some && last.compare(d) >= 0 {
			return false
		}
		rs.detector.setPendingCheck(d, r)
	}
	return true
}

func (rs restorer) restoreSession(data []byte, share uint64) error {
	s := &session{own: &emptySessionIndex}
	if !reader(data).sessionRecord(s).done() {
		return ErrCorrupt
	}
	if last, _, some := cow.Max(&rs.sessions); some && last >= s.id {
		return fmt.Errorf("%w: sessions %d and %d out of order", ErrCorrupt, last, s.id)
	}
	if _, taken := rs.secretsOf(s)[s.secretHash]; taken {
		return fmt.Errorf("%w: two sessions have the same secret", ErrCorrupt)
	}
	s.generation = rs.generation
	s.sum = share
	rs.digest.sum += share
	s.user = rs.userOf(s.client.Principal)
	memory := len(s.endedWaits) * outcomeBytes
	for i := range s.replies {
		memory += memoryOf(s.replies[i].result)
	}
	rs.keeps(s, memory)
	s.client = rs.sharedClient(s.client)
	cow.Insert(&rs.sessions, rs.generation, s.id, s)
	if s.lease != nil {
		rs.indexLease(s)
		return nil
	}
	s.user.Sessions++
	rs.bySecret[s.secretHash] = s.id
	if s.state == SessionExpired {
		cow.Insert(&rs.ending, 0, s.id, struct{}{})
	}
	return nil
}

// restoreLeftover restores the record of which principal a leftover is charged to. It must run before
// the resource itself is restored.
func (rs restorer) restoreLeftover(data []byte) error {
	var l OrphanedResource
	var principal string
	if !reader(data).left(&l, &principal).done() {
		return ErrCorrupt
	}
	if last, _, some := cow.Max(&rs.left); some && last.compare(l) >= 0 {
		return fmt.Errorf("%w: %v and %v out of order", ErrCorrupt, last, l)
	}
	rs.addLeftover(l, rs.userOf(principal))
	return nil
}

func (rs restorer) restoreLock(data []byte) error {
	l := new(lock)
	if !reader(data).lock(l).done() || l.requests() > int(rs.limits.RequestsPerLock) {
		return ErrCorrupt
	}
	if last, _, some := cow.Max(&rs.locks); some && last >= l.path {
		return fmt.Errorf("%w: locks %q and %q out of order", ErrCorrupt, last, l.path)
	}
	l.generation, l.sum = rs.generation, lockFingerprint(&rs.buffers.encoded, l, l.holdingsSum())
	rs.digest.sum += l.sum
	rs.insertLock(l)
	rs.countValue(l)
	for g := range l.holders.all() {
		if err := rs.restoreAbove(l.path, g.mode); err != nil {
			return err
		}
	}
	if l.line == nil {
		return nil
	}
	for _, c := range cow.All(&l.line.lockDelays) {
		if rs.deadlineTaken(c.ExpiresAt, c.since) {
			return fmt.Errorf("%w: lock delay of token %d", ErrCorrupt, c.Token)
		}
		rs.indexLockDelay(l, &c)
		if err := rs.restoreAbove(l.path, c.Mode); err != nil {
			return err
		}
	}
	return nil
}

// restoreAbove adds a grant's or lock delay's intent to its ancestors, which appear earlier in the snapshot.
func (rs restorer) restoreAbove(path string, m Mode) error {
	if !rs.rulesOf(path).Hierarchy {
		return nil
	}
	for up := range lockpath.Ancestors(path) {
		l, found := rs.findLock(up)
		if !found {
			return fmt.Errorf("%w: %q is in use, but %q has no record", ErrCorrupt, path, up)
		}
		l.granted.Add(mode.Intent(m))
	}
	return nil
}

// restoreGrants indexes all grants in token order. Sessions and deadlines are stored in roughly the
// same order, so this causes far fewer CPU cache misses than iterating by path.
func (rs restorer) restoreGrants() error {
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
		case i > 0 && all[i-1].token == g.token, s != nil && s.holdsAny(g.owner, h.lock.path):
			return fmt.Errorf("%w: duplicate token %d", ErrCorrupt, g.token)
		case rs.deadlineTaken(g.terms().until, g.since()):
			return fmt.Errorf("%w: duplicate deadline for token %d", ErrCorrupt, g.token)
		}
		rs.indexGrant(s, h.lock, g)
	}
	return nil
}

func (rs restorer) restoreWaiter(data []byte, share uint64) error {
	w := new(waiter)
	if !reader(data).waiterRecord(w).done() {
		return ErrCorrupt
	}
	s, found := cow.Get(&rs.sessions, w.session)
	if last, _, some := cow.Max(&rs.waiting); !found || some && last >= w.id {
		return fmt.Errorf("%w: waiter %d is out of order (after %d), or its session %d is missing", ErrCorrupt, w.id, last, w.session)
	}
	if _, asked := cow.Get(&s.own.asked, w.sequence); asked || s.asks(w.owner) || rs.deadlineTaken(w.deadline, w.since) {
		return fmt.Errorf("%w: duplicate waiter %d", ErrCorrupt, w.id)
	}
	if w.convert != 0 {
		_, g, held := rs.heldBy(s, w.owner, w.path())
		if !held || g.token != w.convert {
			return fmt.Errorf("%w: conversion %d refers to unknown token %d", ErrCorrupt, w.id, w.convert)
		}
		w.from = g.mode
	}
	w.places, w.sum = rs.places(nil, w.requested), share
	rs.digest.sum += share
	w.inside = rs.insideOf(s, w)
	for _, p := range w.places {
		l, found := cow.Get(&rs.locks, p.path)
		if want := w.wanted(p.path); !found || want != nil && want.TotalPermits != l.of {
			return fmt.Errorf("%w: waiter %d is queued at %q, which has no matching record", ErrCorrupt, w.id, p.path)
		}
		l.enter(rs.generation, w, p.mode)
	}
	cow.Insert(&rs.waiting, rs.generation, w.id, w)
	rs.indexWaiter(s, w)
	return nil
}

// restoreStuck rebuilds the index of which lock blocks each waiter.
func (rs restorer) restoreStuck() {
	for _, w := range cow.All(&rs.waiting) {
		s, _ := cow.Get(&rs.sessions, w.session)
		slot, blocked := rs.firstBlockedSlot(s, w)
		rs.stick(w, slot)
		if !blocked && !w.parked && rs.fit(s, w) { // grantable, but the last entry ran out of budget
			rs.getReady(w)
		}
	}
}

func (rs restorer) deadlineTaken(at LogTime, since Position) bool {
	_, taken := cow.Get(&rs.due, dueKey{at, since})
	return taken && at != 0
}

// snapshotReader reads records and computes the checksum of all bytes read.
type snapshotReader struct {
	in  *bufio.Reader
	buf []byte
	crc uint32
	// digest is the sum of the fingerprints of all records read so far. share is the fingerprint of the
	// most recent record.
	digest uint64
	share  uint64
	err    error
}

// bytes reads n bytes, which are valid until the next read. It grows the buffer incrementally so that
// a corrupt length cannot trigger a huge allocation.
func (s *snapshotReader) bytes(n int) []byte {
	s.buf = s.buf[:0]
	for len(s.buf) < n && s.err == nil {
		have := len(s.buf)
		step := min(n-have, chunkBytes)
		s.buf = append(s.buf, make([]byte, step)...)
		_, s.err = io.ReadFull(s.in, s.buf[have:])
	}
	s.crc = crc32.Update(s.crc, castagnoli, s.buf)
	return s.buf
}

// record reads a record. The result is valid until the next read, and empty after an error.
func (s *snapshotReader) record(seed uint64) []byte {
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
	if !reader(prefix).anyUpTo(&n, maxRecordBytes).done() || s.err != nil {
		return nil
	}
	s.crc = crc32.Update(s.crc, castagnoli, prefix)
	data := s.bytes(int(n))
	if s.err != nil {
		return nil
	}
	s.share = fingerprint.Of(seed, data)
	s.digest += s.share
	return data
}

// end reads the digest and the checksum, and checks that nothing follows them.
func (s *snapshotReader) end() error {
	digest := s.bytes(8)
	if s.err != nil || binary.LittleEndian.Uint64(digest) != s.digest {
		return fmt.Errorf("%w: digest mismatch", ErrCorrupt)
	}
	want := s.crc
	sum := s.bytes(4)
	if s.err != nil || binary.LittleEndian.Uint32(sum) != want {
		return fmt.Errorf("%w: checksum mismatch", ErrCorrupt)
	}
	if _, err := s.in.ReadByte(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: trailing bytes", ErrCorrupt)
	}
	return nil
}
