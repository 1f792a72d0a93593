package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// Minimum encoded sizes, used to reject impossible element counts before allocating memory.
const (
	minRulesBytes       = 8
	minPermissionsBytes = 3
	minQuotaBytes       = 10
	minPasswordBytes    = 39
	minRevokedBytes     = 4
	minCutoffBytes      = 2
	minDeadlockBytes    = 5
	minLinkBytes        = 5
	minReplyBytes       = 5
	minOutcomeBytes     = 7
	minAgeBytes         = 2
	minOuterBytes       = 2
	minHolderBytes      = 13
	minLockDelayBytes   = 6
)

// recordCounts holds the number of records of each kind in a snapshot.
type recordCounts struct {
	acl                                                     bool
	left, sessions, locks, waiters, pendingChecks, receipts uint64
	keyed, rateReceipts                                     uint64
}

func (st *state) recordCounts() recordCounts {
	return recordCounts{
		acl: st.acl != nil, left: uint64(cow.Len(&st.left)), sessions: uint64(cow.Len(&st.sessions)), locks: uint64(cow.Len(&st.locks)),
		waiters: uint64(cow.Len(&st.waiting)), pendingChecks: uint64(cow.Len(&st.pendingChecks)), receipts: uint64(st.receipts.Len()),
		keyed: uint64(cow.Len(&st.records)), rateReceipts: uint64(st.rateReceipts.Len()),
	}
}

// header encodes the top-level state fields and the record counts.
func (x codec) header(st *state, n *recordCounts) codec {
	x = x.uint32((*uint32)(&st.clusterVersion)).position(&st.reordered)
	x = x.uint(&st.epoch).uint(&st.index).uint(&st.term).logTime(&st.time)
	for _, limit := range st.limits.all() {
		x = x.uint32(limit)
	}
	x = x.string(&st.leadership.Node).uint(&st.leadership.Term).logTime(&st.leadership.StartedAt)
	x = x.session(&st.lastSession).waiter(&st.lastWaiter).token(&st.lastToken).uint(&st.lastRevocation).uint(&st.lastAge)
	x = elements(x.allRules(st), &st.deadlocks, minDeadlockBytes)
	for i := range st.deadlocks {
		s := &st.deadlocks[i]
		x = x.position(&s.Position).logTime(&s.Time).uint32(&s.CycleLength).links(&s.Links)
		if len(s.Labels) != len(s.Links) { // only while decoding
			s.Labels = make([]string, len(s.Links))
		}
		for k := range s.Labels {
			x = x.string(&s.Labels[k])
		}
	}
	x = x.waiter(&st.recheck.next).waiter(&st.recheck.again).waiter(&st.requeued.next).waiter(&st.requeued.again)
	x = x.bool(&n.acl).uint(&n.left).uint(&n.sessions).uint(&n.locks).uint(&n.waiters).uint(&n.pendingChecks).uint(&n.receipts)
	return x.uint(&n.keyed).uint(&n.rateReceipts).uint(&st.lastArrival).federation(st)
}

func (x codec) allRules(st *state) codec {
	n := cow.Len(&st.rules)
	x = x.count(&n, minRulesBytes)
	if x.writes() {
		for _, r := range cow.All(&st.rules) {
			x = x.rules(r)
		}
		return x
	}
	for range n {
		next := new(rules)
		x = x.rules(next)
		if last, _, some := cow.Max(&st.rules); x.failed() || some && last >= next.path {
			return x.must(false)
		}
		cow.Insert(&st.rules, 0, next.path, next)
		x = x.must(next.since.Compare(st.reordered) <= 0)
	}
	return x
}

func (x codec) rules(r *rules) codec {
	x = x.string(&r.path).bool(&r.Hierarchy).byte((*byte)(&r.Policy)).byte((*byte)(&r.DeadlockScheme))
	x = x.span(&r.AgingStep, MaxStep).uint(&r.Seed).position(&r.since)
	if x.writes() {
		return x
	}
	return x.must(r.path == everything || lockpath.Validate(r.path) == nil).must(r.Policy.Valid() && r.DeadlockScheme.Valid())
}

// accessList encodes an access control list.
func (x codec) accessList(l *authz.List) codec {
	x = x.passwords(&l.Passwords)
	x = elements(x, &l.Rules, minPermissionsBytes)
	for i := range l.Rules {
		r := &l.Rules[i]
		x = x.string(&r.Principal).string(&r.Path).byte((*byte)(&r.Permissions))
	}
	x = elements(x, &l.Quotas, minQuotaBytes)
	for i := range l.Quotas {
		q := &l.Quotas[i]
		x = x.string(&q.Principal).string(&q.Namespace).uint32(&q.Sessions).uint32(&q.Locks).uint32(&q.Waiters).uint32(&q.Watches)
		x = x.uint32(&q.Requests).uint32(&q.PriorityBelow).uint32(&q.Limiters).uint32(&q.Runs)
	}
	x = elements(x, &l.Revoked, minRevokedBytes)
	for i := range l.Revoked {
		r := &l.Revoked[i]
		x = x.string(&r.Principal).string(&r.Serial).int(&r.IssuedBefore).string(&r.Password)
	}
	return x
}

func (x codec) passwords(list *[]authz.Password) codec {
	x = elements(x, list, minPasswordBytes)
	for i := range *list {
		p := &(*list)[i]
		x = x.string(&p.ID).hash(&p.Hash).string(&p.Principal).string(&p.Note).int(&p.Issued).int(&p.Expires).bool(&p.Revoke)
		x = elements(x, &p.Networks, 1)
		for k := range p.Networks {
			x = x.string(&p.Networks[k])
		}
	}
	return x
}

// acl encodes the access control list as part of the state.
func (x codec) acl(a *acl) codec {
	x = x.accessList(&a.List).uint(&a.version).waiter(&a.review.next).waiter(&a.review.again)
	x = elements(x, &a.cutoffs, minCutoffBytes)
	for i := range a.cutoffs {
		x = x.string(&a.cutoffs[i].pattern).waiter(&a.cutoffs[i].last)
	}
	if x.writes() {
		return x
	}
	return x.must(a.version > 0 && a.Settled() && a.Check(checkPrincipal) == nil && (len(a.Rules) == 0 || a.Governed()))
}

func (x codec) links(links *[]Link) codec {
	x = elements(x, links, minLinkBytes)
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
	x = x.byte((*byte)(&s.state)).bool(&s.ended)
	if !x.writes() {
		s.client, s.clientState = new(Client), new(clientState)
	}
	x = x.hash(&s.secretHash).client(s.client)
	x = x.span(&s.ttl, MaxTTL).span(&s.grace, MaxTTL).span(&s.silence, MaxTTL)
	x = x.position(&s.opened).logTime(&s.openedTime).position(&s.grantsChanged)
	x = elements(x.uint(&s.lastSequence).uint(&s.ackedThrough), &s.replies, minReplyBytes)
	for i := range s.replies {
		r := &s.replies[i]
		x = x.uint(&r.sequence).uint(&r.fingerprint).respond(&r.result)
	}
	return x.outcomes(s).ages(s)
}

func (x codec) leaseRecord(s *session) codec {
	if !x.writes() {
		s.state = SessionAlive
		s.client = &Client{Lease: true}
		s.lease = new(lease)
	}
	x = x.hash(&s.secretHash).client(s.client).span(&s.ttl, MaxKeyHold)
	x = x.position(&s.opened).logTime(&s.openedTime).position(&s.grantsChanged)
	x = x.uint(&s.lease.request).string(&s.lease.path).logTime(&s.lease.claimBy).span(&s.longestHold, MaxKeyHold).byte((*byte)(&s.lost))
	if s.isKey() {
		x = x.string(&s.lease.data)
	} else {
		x = x.uint(&s.adopter)
	}
	if !x.writes() {
		s.clientState = &noClientState
		if string(x.data) != "\x00\x00\x00" { // the lease has wait outcomes, saved ages or outer owners
			s.unshareClientState()
		}
	}
	return x.outcomes(s).ages(s)
}

func (x codec) outcomes(s *session) codec {
	x = elements(x, &s.endedWaits, minOutcomeBytes)
	for i := range s.endedWaits {
		o := &s.endedWaits[i]
		x = x.waiter(&o.Waiter).uint(&o.Sequence).token(&o.Token).byte((*byte)(&o.Reason)).position(&o.Position).uint(&o.OwnerAge)
	}
	return x
}

// ages encodes a session's saved owner ages and its outer owners.
func (x codec) ages(s *session) codec {
	x = elements(x, &s.ages, minAgeBytes)
	for i := range s.ages {
		x = x.owner(&s.ages[i].owner).uint(&s.ages[i].age)
	}
	outers := s.outers()
	x = x.outers(&outers)
	if !x.writes() && len(outers) > 0 {
		s.within = new([]EnclosingOwner)
		*s.within = outers
	}
	return x
}

func (x codec) outers(outers *[]EnclosingOwner) codec {
	x = elements(x, outers, minOuterBytes)
	for i := range *outers {
		x = x.session(&(*outers)[i].Session).owner(&(*outers)[i].Owner)
	}
	return x
}

// lock encodes a lock for a snapshot. lockFingerprint must cover the same fields.
func (x codec) lock(l *lock) codec {
	x = x.lockHeader(l).holders(l).value(&l.value).lockDelays(l)
	if x.writes() {
		return x
	}
	return x.must(lockpath.Validate(l.path) == nil)
}

func (x codec) lockHeader(l *lock) codec {
	x = x.string(&l.path).token(&l.base)
	last := l.last.all()
	for i := range last {
		x = x.token(&last[i])
	}
	if !x.writes() {
		l.last.setAll(last)
	}
	return x.uint32(&l.of)
}

func (x codec) holders(l *lock) codec {
	n := l.holders.len()
	x = x.count(&n, minHolderBytes)
	if x.writes() {
		for g := range l.holders.all() {
			x = x.holder(g)
		}
		return x
	}
	before := Token(0)
	for range n {
		var g grant
		x = x.holder(&g)
		if x.failed() || g.token <= before {
			return x.must(false) // stop before using g.mode, which may be invalid
		}
		before = g.token
		l.holders.add(0, g)
		l.granted.Add(g.mode)
		l.taken += g.terms().permits
		if g.terms().revocation == 0 {
			l.kept += g.terms().permits
		}
	}
	return x
}

func (x codec) holder(g *grant) codec {
	t := g.terms()
	x = x.session(&g.session).owner(&g.owner).token(&g.token).token(&g.floor)
	x = x.uint(&g.sinceIndex).uint32(&g.sinceN).logTime(&g.sinceTime).waiter(&t.waiter)
	x = x.logTime(&t.until).span(&t.delay, MaxDelay).uint(&g.age)
	more := t.first != 0 || t.permits != 0 || t.revocation != 0 || g.persistent || t.source != nil
	x = x.markedMode(&g.mode, &more).uint32(&g.count)
	if more {
		x = x.extras(&t.first, &t.permits, &t.revocation, &g.persistent, &t.source)
	}
	if t.revocation != 0 {
		x = x.byte((*byte)(&g.revocationReason))
	}
	if !x.writes() {
		g.setTerms(t)
		x = x.must(t.source.check() == nil)
	}
	return x
}

// value encodes a lock's value. A nil value is encoded as one byte.
func (x codec) value(v **Value) codec {
	if *v == nil && x.short != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.anyValue(v)
}

func (x codec) anyValue(v **Value) codec {
	data := ""
	if *v != nil {
		data = (*v).Data
	}
	x = x.string(&data)
	if data == "" {
		return x
	}
	if !x.writes() {
		*v = &Value{Data: data}
	}
	return x.version(&(*v).Version).token(&(*v).GrantToken)
}

func (x codec) lockDelays(l *lock) codec {
	if l.line == nil && x.short != 0 {
		x.data = append(x.data, 0)
		return x
	}
	return x.anyLockDelays(l)
}

func (x codec) anyLockDelays(l *lock) codec {
	n := 0
	if l.line != nil {
		n = cow.Len(&l.line.lockDelays)
	}
	x = x.count(&n, minLockDelayBytes)
	if n == 0 {
		return x
	}
	if x.writes() {
		for _, c := range cow.All(&l.line.lockDelays) {
			x = x.lockDelay(&c)
		}
		return x
	}
	l.line = newLine()
	for range n {
		var c lockDelay
		x = x.lockDelay(&c)
		if last, _, some := cow.Max(&l.line.lockDelays); x.failed() || some && last.Compare(c.since) >= 0 {
			return x.must(false)
		}
		cow.Insert(&l.line.lockDelays, 0, c.since, c)
		l.line.delaySum += c.fingerprint()
		l.granted.Add(c.Mode)
		l.taken += c.Permits
	}
	return x
}

func (x codec) lockDelay(c *lockDelay) codec {
	return x.mode(&c.Mode).uint32(&c.Permits).token(&c.Token).logTime(&c.ExpiresAt).position(&c.since)
}

// waiterRecord encodes a queued request. The places and sum fields are omitted because Restore recomputes them.
func (x codec) waiterRecord(w *waiter) codec {
	x = x.waiter(&w.id).int(&w.key.Rank).session(&w.session).owner(&w.owner).uint(&w.sequence)
	x = x.position(&w.since).logTime(&w.sinceTime).logTime(&w.deadline).span(&w.hold, MaxHold).span(&w.delay, MaxDelay)
	x = x.uint32(&w.priority).uint(&w.age).token(&w.convert).requested(&w.requested).flagAndSource(&w.persistent, &w.source)
	x = x.bool(&w.parked).bool(&w.key.Nested)
	if x.writes() {
		return x
	}
	w.key.Waiter, w.key.Front = uint64(w.id), w.convert != 0
	for i := range w.requested {
		x = x.must(w.requested[i].check() == nil && (i == 0 || w.requested[i].Path > w.requested[i-1].Path))
	}
	return x.must(len(w.requested) > 0 && len(w.requested) <= MaxLocksAtOnce && w.source.check() == nil)
}

func appendHeader(dst []byte, st *state) []byte {
	counts := st.recordCounts()
	return writer(dst).header(st, &counts).data
}

func appendACL(dst []byte, a *acl) []byte { return writer(dst).acl(a).data }

func appendSession(dst []byte, s *session) []byte { return writer(dst).sessionRecord(s).data }

func appendLock(dst []byte, l *lock) []byte { return writer(dst).lock(l).data }

func appendWaiter(dst []byte, w *waiter) []byte { return writer(dst).waiterRecord(w).data }
