package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/mode"
)

// modesCounted checks that each lock's cached mode, permit and waiter counts match its contents,
// including intents from descendants.
func modesCounted(e *Engine) error {
	announced, wanted := e.announcedModes(), map[string]int{}
	for _, w := range cow.All(&e.waiting) {
		for _, p := range w.places {
			if w.wanted(p.path) != nil {
				wanted[p.path]++
			}
		}
	}
	type counts struct {
		granted mode.Counts
		taken   uint32
		kept    uint32
		wanted  int
	}
	for path, l := range cow.All(&e.locks) {
		stored := counts{granted: l.granted, taken: l.taken, kept: l.kept}
		actual := counts{granted: announced[path], wanted: wanted[path]}
		for g := range l.holders.all() {
			actual.granted.Add(g.mode)
			actual.taken += g.terms().permits
			if g.terms().revocation == 0 {
				actual.kept += g.terms().permits
			}
		}
		if l.line != nil {
			stored.wanted = l.line.wanted
			for _, c := range cow.All(&l.line.lockDelays) {
				actual.granted.Add(c.Mode)
				actual.taken += c.Permits
			}
		}
		if stored != actual {
			return violated("lock %q has stored counts %v, want %v", path, stored, actual)
		}
		if l.of != 0 && l.requests() == 0 {
			return violated("lock %q is not in use but has %d permits", path, l.of)
		}
	}
	return nil
}

// announcedModes counts, for each path, the intents of the grants and lock delays below it.
func (st *state) announcedModes() map[string]mode.Counts {
	announced := map[string]mode.Counts{}
	for path, l := range cow.All(&st.locks) {
		if !st.rulesOf(path).Hierarchy {
			continue
		}
		for up := range lockpath.Ancestors(path) {
			counts := announced[up]
			for p := range l.holdings {
				counts.Add(mode.Intent(p.mode))
			}
			announced[up] = counts
		}
	}
	return announced
}

// deadlinesIndexed checks that every expiring grant and every lock delay is in the deadline index.
func deadlinesIndexed(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.terms().until == 0 {
			continue
		}
		item, found := cow.Get(&e.due, dueKey{g.terms().until, g.since()})
		if !found || item.kind != dueHold || item.token != g.token || item.path != l.path {
			return violated("the hold of token %d is not indexed", g.token)
		}
	}
	if l.line == nil {
		return nil
	}
	for _, c := range cow.All(&l.line.lockDelays) {
		if item, found := cow.Get(&e.due, dueKey{c.ExpiresAt, c.since}); !found || item.kind != dueLockDelay || item.token != c.Token {
			return violated("the lock delay of token %d is not indexed", c.Token)
		}
	}
	return nil
}

func (l *lock) deadlines() int {
	n := 0
	for g := range l.holders.all() {
		if g.terms().until != 0 {
			n++
		}
	}
	if l.line == nil {
		return n
	}
	return n + cow.Len(&l.line.lockDelays)
}

// indexesMatchTheState checks that the indexes match what Restore would build.
func indexesMatchTheState(e *Engine) error {
	if used := e.countUsedLocks(); used != e.usedLocks {
		return violated("%d locks are in use, but %d are counted", used, e.usedLocks)
	}
	var grants, waiters uint64
	deadlines, ending := 0, 0
	for _, l := range cow.All(&e.locks) {
		grants += uint64(l.holders.len())
		deadlines += l.deadlines()
	}
	for _, w := range cow.All(&e.waiting) {
		waiters++
		if w.deadline != 0 {
			deadlines++
		}
	}
	keys := 0
	for _, s := range cow.All(&e.sessions) {
		if s.state == SessionExpired {
			ending++
		}
		if s.lease != nil && s.lease.claimBy != 0 {
			deadlines++
		}
		if s.isKey() {
			keys++
		} else if e.secretsOf(s)[s.secretHash] != s.id {
			return violated("session %d is missing from the secret index", s.id)
		}
	}
	if grants != e.grants || waiters != e.waiters || deadlines != cow.Len(&e.due) ||
		ending != cow.Len(&e.ending) || len(e.bySecret)+e.leases != cow.Len(&e.sessions) || len(e.leaseBySecret)+keys != e.leases {
		return violated("grants %d/%d, waiters %d/%d, deadlines %d/%d, ending sessions %d/%d, secrets %d/%d",
			grants, e.grants, waiters, e.waiters, deadlines, cow.Len(&e.due),
			ending, cow.Len(&e.ending), cow.Len(&e.sessions), len(e.bySecret))
	}
	return nil
}

// digestIsTheSum checks that the incrementally updated digest equals one computed from scratch.
func digestIsTheSum(e *Engine) error {
	var buf []byte
	buf = appendHeader(buf[:0], &e.state)
	sum := fingerprint.Of(seedHeader, buf)
	for _, s := range cow.All(&e.sessions) {
		buf = appendSession(buf[:0], s)
		sum += fingerprint.Of(seedSession, buf)
	}
	for _, l := range cow.All(&e.locks) {
		sum += lockFingerprint(&buf, l, l.recomputeHoldingsSum())
	}
	for _, w := range cow.All(&e.waiting) {
		buf = appendWaiter(buf[:0], w)
		sum += fingerprint.Of(seedWaiter, buf)
	}
	for l, principal := range cow.All(&e.left) {
		sum += fingerprint.Of(seedLeft, appendLeftover(buf[:0], l, principal))
	}
	for d, r := range cow.All(&e.pendingChecks) {
		sum += fingerprint.Of(seedPendingCheck, appendPendingCheck(buf[:0], d, r))
	}
	for _, r := range e.receipts.All() {
		sum += e.receiptStore.receiptSum(r)
	}
	for _, r := range cow.All(&e.records) {
		sum += fingerprint.Of(seedKeyed, writer(buf[:0]).keyedRecord(r).data)
	}
	for _, r := range e.rateReceipts.All() {
		sum += e.rateLimiter.rateReceiptSum(r)
	}
	if e.acl != nil {
		sum += fingerprint.Of(seedACL, appendACL(buf[:0], e.acl))
	}
	if kept := e.Digest(); kept != sum {
		return violated("stored digest %016x, recomputed %016x", kept, sum)
	}
	return nil
}

func (l *lock) recomputeHoldingsSum() (sum uint64) {
	for g := range l.holders.all() {
		sum += g.fingerprint()
	}
	if l.line != nil {
		for _, c := range cow.All(&l.line.lockDelays) {
			sum += c.fingerprint()
		}
	}
	return sum
}
