package engine

import (
	"cmp"
	"errors"

	"lockstep/engine/cow"
)

// checkKeyedRecords checks that keyed records are valid, indexed, counted and within limits.
func checkKeyedRecords(e *Engine) error {
	var expiring, waiters int
	for key, r := range cow.All(&e.keyedRecords) {
		if err := e.recordStore.checkStoredRecord(r); err != nil {
			return violationf("%v: %w", key, err)
		}
		if r.expiresAt != 0 {
			expiring++
		}
		waiters += len(r.waiters)
	}
	if indexed := cow.Len(&e.recordStore.expiryIndex); expiring != indexed || waiters != e.rateWaiterCount {
		return violationf("%d records expire, %d indexed; %d waiters, %d counted", expiring, indexed, waiters, e.rateWaiterCount)
	}
	if limiters, runs := e.countLimitersAndRuns(); uint64(limiters) > e.limits.MaxLimiters() || uint64(runs) > e.limits.MaxRunRecords() {
		return violationf("%d limiters, %d run records", limiters, runs)
	}
	return nil
}

func (rs *keyedRecordStore) checkStoredRecord(r *keyedRecord) error {
	_, indexed := cow.Get(&rs.expiryIndex, recordExpiryKey{r.expiresAt, r.key})
	switch {
	case indexed != (r.expiresAt != 0) || indexed && (r.key.Kind == RecordFloor || r.isRunningJob()):
		return errors.New("wrong expiry")
	case r.key.Kind == RecordLimiter &&
		(!indexed || r.updatedAt > rs.logTime || len(r.waiters) > MaxRateWaiters || checkBucket(r.bucket) != nil):
		return errors.New("invalid limiter")
	}
	for i, w := range r.waiters {
		if w.cost > MaxRate || w.arrivalSeq > rs.lastRateWaiterSeq || i > 0 && w.arrivalSeq < r.waiters[i-1].arrivalSeq {
			return errors.New("invalid queue")
		}
	}
	v := r.toCopiedValue(rs.logTime)
	return cmp.Or(checkPath(v.Path), checkPrincipal(v.Principal), checkRequiredField("content", v.hasKeyedRecord()), v.checkKeyedRecord())
}

// checkJobRunsHoldLocks checks that each active run has its own exclusive grant, so that a job's runs never overlap.
func checkJobRunsHoldLocks(e *Engine) error {
	running := 0
	for key, r := range cow.All(&e.keyedRecords) {
		if !r.isRunningJob() {
			continue
		}
		running++
		l, found := cow.Get(&e.locks, key.Path)
		if !found {
			return violationf("%v is running without a lock", key)
		}
		if g, held := l.holders.get(r.jobRun.Token); !held || g.mode != Exclusive || e.recordStore.activeRunsByToken[g.token] != key {
			return violationf("%v is running without its own exclusive grant, token %d", key, r.jobRun.Token)
		}
	}
	if running != len(e.recordStore.activeRunsByToken) {
		return violationf("%d runs are running, %d indexed", running, len(e.recordStore.activeRunsByToken))
	}
	return nil
}

// checkRateReceipts checks that rate limit receipts are indexed and in time order.
func checkRateReceipts(e *Engine) error {
	var last LogTime
	for number, r := range e.rateReceipts.All() {
		if r.createdAt < last || r.createdAt > e.logTime || e.rateLimiter.findRateReceipt(r.requestID) != r {
			return violationf("rate limit receipt %d from %d follows one from %d, or is not indexed", number, r.createdAt, last)
		}
		last = r.createdAt
	}
	return nil
}

// checkUsageTotals checks that each principal's recorded usage matches the resources that it actually owns.
func checkUsageTotals(e *Engine) error {
	c := &usageRecount{Engine: e, byPrincipal: map[string]*principalUsage{}}
	for _, s := range cow.All(&e.sessions) {
		if e.byPrincipal[s.client.Principal] != s.usage {
			return violationf("session %d is not linked to user %q", s.id, s.client.Principal)
		}
		c.countSession(s)
	}
	for _, w := range cow.All(&e.waitersByID) {
		s, _ := cow.Get(&e.sessions, w.session)
		c.addUsage(c.usageOf(s.client.Principal), totalLockWeight(w.requestedLocks), w.memoryBytes())
	}
	for _, l := range cow.All(&e.locks) {
		c.countLock(l)
	}
	for _, r := range e.requestReceipts.All() {
		c.usageOf(r.principal).requestReceiptCount++
		c.addUsage(c.usageOf(r.principal), 0, r.memoryBytes())
	}
	c.countKeyedRecords()
	for path := range cow.All(&e.rulesByPath) {
		c.countOrphan(OrphanedResource{Path: path, Kind: OrphanedRules})
	}
	if len(c.unchargedOrphans) > 0 {
		return violationf("no principal is charged for %+v", c.unchargedOrphans[0])
	}
	if c.orphanCount != cow.Len(&e.orphanCreators) || c.memoryBytes != e.memoryBytes {
		return violationf("found %d of %d orphans; %d bytes taken, counted %d",
			c.orphanCount, cow.Len(&e.orphanCreators), c.memoryBytes, e.memoryBytes)
	}
	if len(c.byPrincipal) != len(e.byPrincipal) {
		return violationf("%d users, counted %d", len(c.byPrincipal), len(e.byPrincipal))
	}
	for principal, u := range e.byPrincipal {
		recounted := c.usageOf(principal)
		if u.Usage != recounted.Usage || u.weightedLockCount != recounted.weightedLockCount ||
			u.requestReceiptCount != recounted.requestReceiptCount || u.unclaimedLeases != recounted.unclaimedLeases ||
			u.rateWaiterCount != recounted.rateWaiterCount || u.rateReceiptCount != recounted.rateReceiptCount {
			return violationf("%q is charged for %+v, share %d; want %+v, share %d",
				principal, u.Usage, u.weightedLockCount, recounted.Usage, recounted.weightedLockCount)
		}
	}
	return nil
}

type usageRecount struct {
	*Engine
	byPrincipal              map[string]*principalUsage
	orphanCount, memoryBytes int
	unchargedOrphans         []OrphanedResource
}

func (ur *usageRecount) usageOf(principal string) *principalUsage {
	if ur.byPrincipal[principal] == nil {
		ur.byPrincipal[principal] = &principalUsage{Usage: Usage{Principal: principal}}
	}
	return ur.byPrincipal[principal]
}

func (ur *usageRecount) addUsage(u *principalUsage, share, memory int) {
	ur.memoryBytes += memory
	if u != nil {
		u.weightedLockCount += share
		u.MemoryBytes += memory
	}
}

// countOrphan counts an orphan and returns the usage that it is charged to.
func (ur *usageRecount) countOrphan(l OrphanedResource) *principalUsage {
	principal, known := cow.Get(&ur.orphanCreators, l)
	if !known {
		ur.unchargedOrphans = append(ur.unchargedOrphans, l)
		return nil
	}
	ur.orphanCount++
	u := ur.usageOf(principal)
	*u.orphanCounter(l.Kind)++
	return u
}

func (ur *usageRecount) countSession(s *session) {
	u := ur.usageOf(s.client.Principal)
	if s.lease == nil {
		u.Sessions++
	} else {
		u.Leases++
		ur.addUsage(u, 0, leaseBytes+len(s.lease.keyValue))
		if s.lease.claimDeadline != 0 {
			u.unclaimedLeases++
		}
	}
	for _, path := range s.grantsFrom(0) {
		ur.addUsage(u, lockFairShareWeight(path), lockEntryBytes)
	}
	u.Grants += s.grantCount
	u.Waiters += s.waiterCount
	u.RequestedLocks += s.requestedLockCount
	memory := len(s.waitOutcomes) * waitOutcomeBytes
	for i := range s.cachedResponses {
		memory += responseBytes(s.cachedResponses[i].result)
	}
	ur.addUsage(u, 0, memory)
}

func (ur *usageRecount) countLock(l *lock) {
	for g := range l.holders.all() {
		if g.session == 0 {
			ur.addUsage(ur.countOrphan(OrphanedResource{l.path, OrphanedGrant, g.token}), lockFairShareWeight(l.path), g.memoryBytes())
		} else if extra := g.memoryBytes() - lockEntryBytes; extra > 0 { // usageRecount.countSession has counted the rest
			s, _ := cow.Get(&ur.sessions, g.session)
			ur.addUsage(ur.usageOf(s.client.Principal), 0, extra)
		}
	}
	if l.queue != nil {
		for _, d := range cow.All(&l.queue.lockDelays) {
			ur.addUsage(ur.countOrphan(OrphanedResource{l.path, OrphanedDelay, d.Token}), lockFairShareWeight(l.path), lockEntryBytes)
		}
	}
	if l.value != nil {
		if u := ur.countOrphan(OrphanedResource{Path: l.path, Kind: OrphanedValue}); u != nil {
			u.ValueBytes += int(l.valueBytes())
			ur.addUsage(u, lockFairShareWeight(l.path), 0)
		}
	}
}

func (ur *usageRecount) countKeyedRecords() {
	for key, r := range cow.All(&ur.keyedRecords) {
		*ur.usageOf(r.principal).keyedRecordCounter(key.Kind)++
		for _, w := range r.waiters {
			ur.usageOf(w.principal).rateWaiterCount++
		}
	}
	for _, r := range ur.rateReceipts.All() {
		ur.usageOf(r.principal).rateReceiptCount++
	}
}
