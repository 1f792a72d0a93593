package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// Minimum encoded sizes, used to reject impossible element counts before allocating memory.
const (
	minRulesBytes              = 8
	minACLRuleBytes            = 3
	minQuotaBytes              = 10
	minPasswordBytes           = 39
	minRevocationBytes         = 4
	minRevokedWaiterRangeBytes = 2
	minDeadlockBytes           = 5
	minDeadlockLinkBytes       = 5
	minResponseBytes           = 5
	minWaitOutcomeBytes        = 7
	minVictimAgeBytes          = 2
	minEnclosingOwnerBytes     = 2
	minHolderBytes             = 13
	minLockDelayBytes          = 6
)

type snapshotRecordCounts struct {
	hasACL                                                      bool
	orphans, sessions, locks, waiters, deadlockChecks, receipts uint64
	keyedRecords, rateReceipts                                  uint64
}

func (st *state) snapshotRecordCounts() snapshotRecordCounts {
	return snapshotRecordCounts{
		hasACL: st.acl != nil, orphans: uint64(cow.Len(&st.orphanCreators)), sessions: uint64(cow.Len(&st.sessions)),
		locks:   uint64(cow.Len(&st.locks)),
		waiters: uint64(cow.Len(&st.waitersByID)), deadlockChecks: uint64(cow.Len(&st.deadlockChecks)),
		receipts:     uint64(st.requestReceipts.Len()),
		keyedRecords: uint64(cow.Len(&st.keyedRecords)), rateReceipts: uint64(st.rateReceipts.Len()),
	}
}

func (x codec) snapshotHeader(st *state, n *snapshotRecordCounts) codec {
	x = x.uint32((*uint32)(&st.clusterVersion)).position(&st.lastReorderPosition)
	x = x.uint(&st.epoch).uint(&st.appliedIndex).uint(&st.appliedTerm).logTime(&st.logTime)
	for _, limit := range st.limits.encodedFields() {
		x = x.uint32(limit)
	}
	x = x.string(&st.leadership.Node).uint(&st.leadership.Term).logTime(&st.leadership.StartedAt)
	x = x.session(&st.lastSessionID).waiter(&st.lastWaiterID).token(&st.lastToken).uint(&st.lastRevocationNumber).uint(&st.lastOwnerAge)
	x = encodeOrDecodeLength(x.allRules(st), &st.recentDeadlocks, minDeadlockBytes)
	for i := range st.recentDeadlocks {
		s := &st.recentDeadlocks[i]
		x = x.position(&s.Position).logTime(&s.Time).uint32(&s.CycleLength).deadlockLinks(&s.Links)
		if len(s.Labels) != len(s.Links) { // only while decoding
			s.Labels = make([]string, len(s.Links))
		}
		for k := range s.Labels {
			x = x.string(&s.Labels[k])
		}
	}
	x = x.waiter(&st.deadlockScan.nextID).waiter(&st.deadlockScan.restartID).waiter(&st.requeueScan.nextID).waiter(&st.requeueScan.restartID)
	x = x.bool(&n.hasACL).uint(&n.orphans).uint(&n.sessions).uint(&n.locks).uint(&n.waiters).uint(&n.deadlockChecks).uint(&n.receipts)
	return x.uint(&n.keyedRecords).uint(&n.rateReceipts).uint(&st.lastRateWaiterSeq).federation(st)
}

func (x codec) allRules(st *state) codec {
	n := cow.Len(&st.rulesByPath)
	x = x.elementCount(&n, minRulesBytes)
	if x.isEncoding() {
		for _, r := range cow.All(&st.rulesByPath) {
			x = x.rules(r)
		}
		return x
	}
	for range n {
		next := new(pathRules)
		x = x.rules(next)
		if last, _, exists := cow.Max(&st.rulesByPath); x.failed() || exists && last >= next.path {
			return x.failUnless(false)
		}
		cow.Insert(&st.rulesByPath, 0, next.path, next)
		x = x.failUnless(next.setPosition.Compare(st.lastReorderPosition) <= 0)
	}
	return x
}

func (x codec) rules(r *pathRules) codec {
	x = x.string(&r.path).bool(&r.Hierarchy).byte((*byte)(&r.Policy)).byte((*byte)(&r.DeadlockScheme))
	x = x.boundedDuration(&r.AgingStep, MaxAgingStep).uint(&r.Seed).position(&r.setPosition)
	if x.isEncoding() {
		return x
	}
	return x.failUnless(r.path == rootPath || lockpath.Validate(r.path) == nil).failUnless(r.Policy.Valid() && r.DeadlockScheme.Valid())
}

func (x codec) acl(l *authz.ACL) codec {
	x = x.passwords(&l.Passwords)
	x = encodeOrDecodeLength(x, &l.Rules, minACLRuleBytes)
	for i := range l.Rules {
		r := &l.Rules[i]
		x = x.string(&r.Principal).string(&r.Path).byte((*byte)(&r.Permissions))
	}
	x = encodeOrDecodeLength(x, &l.Quotas, minQuotaBytes)
	for i := range l.Quotas {
		q := &l.Quotas[i]
		x = x.string(&q.Principal).string(&q.Namespace).uint32(&q.Sessions).uint32(&q.Locks).uint32(&q.Waiters).uint32(&q.Watches)
		x = x.uint32(&q.Requests).uint32(&q.PriorityBelow).uint32(&q.Limiters).uint32(&q.Runs)
	}
	x = encodeOrDecodeLength(x, &l.Revoked, minRevocationBytes)
	for i := range l.Revoked {
		r := &l.Revoked[i]
		x = x.string(&r.Principal).string(&r.Serial).int(&r.IssuedBefore).string(&r.Password)
	}
	return x
}

func (x codec) passwords(list *[]authz.Password) codec {
	x = encodeOrDecodeLength(x, list, minPasswordBytes)
	for i := range *list {
		p := &(*list)[i]
		x = x.string(&p.ID).hash(&p.Hash).string(&p.Principal).string(&p.Note).int(&p.Issued).int(&p.Expires).bool(&p.Revoke)
		x = encodeOrDecodeLength(x, &p.Networks, 1)
		for k := range p.Networks {
			x = x.string(&p.Networks[k])
		}
	}
	return x
}

func (x codec) versionedACL(a *versionedACL) codec {
	x = x.acl(&a.ACL).uint(&a.version).waiter(&a.permissionRecheckScan.nextID).waiter(&a.permissionRecheckScan.restartID)
	x = encodeOrDecodeLength(x, &a.revokedWaiters, minRevokedWaiterRangeBytes)
	for i := range a.revokedWaiters {
		x = x.string(&a.revokedWaiters[i].principalPattern).waiter(&a.revokedWaiters[i].lastRevokedWaiterID)
	}
	if x.isEncoding() {
		return x
	}
	return x.failUnless(a.version > 0 && a.HasOnlyCompletePasswords() && a.Validate(checkPrincipal) == nil &&
		(len(a.Rules) == 0 || a.HasOperator()))
}

func (x codec) deadlockLinks(links *[]DeadlockLink) codec {
	x = encodeOrDecodeLength(x, links, minDeadlockLinkBytes)
	for i := range *links {
		l := &(*links)[i]
		x = x.session(&l.Session).owner(&l.Owner).string(&l.Path).mode(&l.Mode).token(&l.Token)
	}
	return x
}

func (x codec) sessionRecord(s *session) codec {
	isLease := s.lease != nil
	x = x.session(&s.id).bool(&isLease)
	if isLease {
		return x.leaseRecord(s)
	}
	x = x.byte((*byte)(&s.state)).bool(&s.closedByClient)
	if !x.isEncoding() {
		s.client, s.sessionProtocolState = new(Client), new(sessionProtocolState)
	}
	x = x.hash(&s.secretHash).client(s.client)
	x = x.boundedDuration(&s.ttl, MaxTTL).boundedDuration(&s.gracePeriod, MaxTTL).boundedDuration(&s.unresponsiveFor, MaxTTL)
	x = x.position(&s.openedPosition).logTime(&s.openedAt).position(&s.lastGrantChange)
	x = encodeOrDecodeLength(x.uint(&s.lastSequence).uint(&s.ackedThrough), &s.cachedResponses, minResponseBytes)
	for i := range s.cachedResponses {
		r := &s.cachedResponses[i]
		x = x.uint(&r.sequence).uint(&r.fingerprint).cachedResponse(&r.result)
	}
	return x.waitOutcomes(s).deadlockFields(s)
}

func (x codec) leaseRecord(s *session) codec {
	if !x.isEncoding() {
		s.state = SessionAlive
		s.client = &Client{IsLease: true}
		s.lease = new(leaseState)
	}
	x = x.hash(&s.secretHash).client(s.client).boundedDuration(&s.ttl, MaxKeyTTL)
	x = x.position(&s.openedPosition).logTime(&s.openedAt).position(&s.lastGrantChange)
	x = x.uint(&s.lease.requestFingerprint).string(&s.lease.path).logTime(&s.lease.claimDeadline).boundedDuration(&s.longestLeaseTTL,
		MaxKeyTTL).byte((*byte)(&s.leaseLossReason))
	if s.isKey() {
		x = x.string(&s.lease.keyValue)
	} else {
		x = x.uint(&s.adopterID)
	}
	if !x.isEncoding() {
		s.sessionProtocolState = &emptySessionProtocolState
		if string(x.data) != "\x00\x00\x00" { // the lease has wait outcomes, saved ages or outer owners
			s.unshareSessionProtocolState()
		}
	}
	return x.waitOutcomes(s).deadlockFields(s)
}

func (x codec) waitOutcomes(s *session) codec {
	x = encodeOrDecodeLength(x, &s.waitOutcomes, minWaitOutcomeBytes)
	for i := range s.waitOutcomes {
		o := &s.waitOutcomes[i]
		x = x.waiter(&o.Waiter).uint(&o.Sequence).token(&o.Token).byte((*byte)(&o.Reason)).position(&o.Position).uint(&o.OwnerAge)
	}
	return x
}

// deadlockFields encodes a session's victim ages and enclosing owners.
func (x codec) deadlockFields(s *session) codec {
	x = encodeOrDecodeLength(x, &s.victimAges, minVictimAgeBytes)
	for i := range s.victimAges {
		x = x.owner(&s.victimAges[i].owner).uint(&s.victimAges[i].age)
	}
	enclosing := s.enclosingOwners()
	x = x.enclosingOwners(&enclosing)
	if !x.isEncoding() && len(enclosing) > 0 {
		s.enclosingOwnerList = new([]EnclosingOwner)
		*s.enclosingOwnerList = enclosing
	}
	return x
}

func (x codec) enclosingOwners(enclosing *[]EnclosingOwner) codec {
	x = encodeOrDecodeLength(x, enclosing, minEnclosingOwnerBytes)
	for i := range *enclosing {
		x = x.session(&(*enclosing)[i].Session).owner(&(*enclosing)[i].Owner)
	}
	return x
}

// lockRecord encodes a lock for a snapshot. lockFingerprint must cover the same fields.
func (x codec) lockRecord(l *lock) codec {
	x = x.lockHeader(l).holders(l).value(&l.value).lockDelays(l)
	if x.isEncoding() {
		return x
	}
	return x.failUnless(lockpath.Validate(l.path) == nil)
}

func (x codec) lockHeader(l *lock) codec {
	x = x.string(&l.path).token(&l.baseToken)
	last := l.lastTokens.toArray()
	for i := range last {
		x = x.token(&last[i])
	}
	if !x.isEncoding() {
		l.lastTokens.setAll(last)
	}
	return x.uint32(&l.totalPermits)
}

func (x codec) holders(l *lock) codec {
	n := l.holders.len()
	x = x.elementCount(&n, minHolderBytes)
	if x.isEncoding() {
		for g := range l.holders.all() {
			x = x.grantRecord(g)
		}
		return x
	}
	before := Token(0)
	for range n {
		var g grant
		x = x.grantRecord(&g)
		if x.failed() || g.token <= before {
			return x.failUnless(false) // stop before using g.mode, which may be invalid
		}
		before = g.token
		l.holders.add(0, g)
		l.heldModes.Add(g.mode)
		l.usedPermits += g.extras().permits
		if g.extras().revocationNumber == 0 {
			l.unrevokedPermits += g.extras().permits
		}
	}
	return x
}

func (x codec) grantRecord(g *grant) codec {
	t := g.extras()
	x = x.session(&g.session).owner(&g.owner).token(&g.token).token(&g.floor)
	x = x.uint(&g.positionIndex).uint32(&g.positionOrdinal).logTime(&g.grantedAt).waiter(&t.waiterID)
	x = x.logTime(&t.expiresAt).boundedDuration(&t.lockDelay, MaxLockDelay).uint(&g.ownerAge)
	more := t.originalToken != 0 || t.permits != 0 || t.revocationNumber != 0 || g.persistent || t.source != nil
	x = x.modeAndOptionalFlag(&g.mode, &more).uint32(&g.holdCount)
	if more {
		x = x.optionalGrantFields(&t.originalToken, &t.permits, &t.revocationNumber, &g.persistent, &t.source)
	}
	if t.revocationNumber != 0 {
		x = x.byte((*byte)(&g.revocationReason))
	}
	if !x.isEncoding() {
		g.setExtras(t)
		x = x.failUnless(t.source.validate() == nil)
	}
	return x
}

// value encodes a lock's value. A nil value is encoded as one byte.
func (x codec) value(v **Value) codec {
	if *v == nil && x.oneByteVarintLimit != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.valueSlowPath(v)
}

func (x codec) valueSlowPath(v **Value) codec {
	data := ""
	if *v != nil {
		data = (*v).Data
	}
	x = x.string(&data)
	if data == "" {
		return x
	}
	if !x.isEncoding() {
		*v = &Value{Data: data}
	}
	return x.version(&(*v).Version).token(&(*v).GrantToken)
}

func (x codec) lockDelays(l *lock) codec {
	if l.queue == nil && x.oneByteVarintLimit != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.lockDelaysSlowPath(l)
}

func (x codec) lockDelaysSlowPath(l *lock) codec {
	n := 0
	if l.queue != nil {
		n = cow.Len(&l.queue.lockDelays)
	}
	x = x.elementCount(&n, minLockDelayBytes)
	if n == 0 {
		return x
	}
	if x.isEncoding() {
		for _, c := range cow.All(&l.queue.lockDelays) {
			x = x.lockDelay(&c)
		}
		return x
	}
	l.queue = newWaitQueue()
	for range n {
		var c lockDelay
		x = x.lockDelay(&c)
		if last, _, exists := cow.Max(&l.queue.lockDelays); x.failed() || exists && last.Compare(c.startPosition) >= 0 {
			return x.failUnless(false)
		}
		cow.Insert(&l.queue.lockDelays, 0, c.startPosition, c)
		l.queue.delayFingerprintSum += c.fingerprint()
		l.heldModes.Add(c.Mode)
		l.usedPermits += c.Permits
	}
	return x
}

func (x codec) lockDelay(c *lockDelay) codec {
	return x.mode(&c.Mode).uint32(&c.Permits).token(&c.Token).logTime(&c.ExpiresAt).position(&c.startPosition)
}

// waiterRecord encodes a queued request. The queueSlots and fingerprintInDigest fields are omitted
// because Restore recomputes them.
func (x codec) waiterRecord(w *waiter) codec {
	x = x.waiter(&w.id).int(&w.queueKey.Rank).session(&w.session).owner(&w.owner).uint(&w.sequence)
	x = x.position(&w.queuedPosition).logTime(&w.queuedAt).logTime(&w.deadline).boundedDuration(&w.holdLimit,
		MaxHold).boundedDuration(&w.lockDelay, MaxLockDelay)
	x = x.uint32(&w.priority).uint(&w.ownerAge).token(&w.convertingToken).lockRequests(&w.requestedLocks).boolAndOptionalSource(&w.persistent,
		&w.source)
	x = x.bool(&w.parkedByDrain).bool(&w.queueKey.HoldsDrainingLock)
	if x.isEncoding() {
		return x
	}
	w.queueKey.WaiterID, w.queueKey.IsConversion = uint64(w.id), w.convertingToken != 0
	for i := range w.requestedLocks {
		x = x.failUnless(w.requestedLocks[i].validate() == nil && (i == 0 || w.requestedLocks[i].Path > w.requestedLocks[i-1].Path))
	}
	return x.failUnless(len(w.requestedLocks) > 0 && len(w.requestedLocks) <= MaxLocksPerRequest && w.source.validate() == nil)
}

func appendSnapshotHeader(dst []byte, st *state) []byte {
	counts := st.snapshotRecordCounts()
	return newEncoder(dst).snapshotHeader(st, &counts).data
}

func appendACL(dst []byte, a *versionedACL) []byte { return newEncoder(dst).versionedACL(a).data }

func appendSession(dst []byte, s *session) []byte { return newEncoder(dst).sessionRecord(s).data }

func appendLock(dst []byte, l *lock) []byte { return newEncoder(dst).lockRecord(l).data }

func appendWaiter(dst []byte, w *waiter) []byte { return newEncoder(dst).waiterRecord(w).data }
