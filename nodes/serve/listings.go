package serve

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

const (
	// DefaultPageSize is the default page size for list requests.
	DefaultPageSize = 1000
	// MaxPageSize is the maximum number of items in a page.
	MaxPageSize = 10_000
	// maxPageBytes is the approximate size limit for a page. It keeps a large response from
	// delaying other requests.
	maxPageBytes = 64 << 10
	// approxRecordBytes is the approximate size of a lock, holder or waiter on the wire, without paths
	// and labels.
	approxRecordBytes = 96
)

// readView is a snapshot of the state, restricted to what a principal may read. List requests read from a
// view so that they do not block the engine.
type readView struct {
	*engine.FilteredView
	logTime  engine.LogTime
	readInfo *lockstepv1.ReadInfo
}

// newReadView returns a view for a read request. The engine's time only advances with writes, so
// the view takes the current time from the leader's clock. Otherwise recent grants on an idle
// cluster would show an age of zero.
func (re *request) newReadView() *readView {
	filtered, clocks := re.server.replica.View().FilterFor(re.Principal()), re.server.replica.WallClockMap()
	v := &readView{FilteredView: filtered, logTime: filtered.Time(), readInfo: &lockstepv1.ReadInfo{
		Node: re.server.identity.Node, Position: protoconv.Position(positionAfterEntry(filtered.Index())),
		Linearizable: re.leadership != nil, StalenessNs: int64(re.actualStaleness),
		Routes: protoconv.RoutesIfPartiallyServed(filtered, cmp.Or(re.readPath, "/")),
	}}
	if re.leadership != nil {
		v.logTime = max(v.logTime, re.leadership.Now())
	} else if !clocks.WallTimeAt(v.logTime).IsZero() { // use the wall clock, because log time may be paused
		clocks.Record(v.logTime, re.server.clocks.Wall())
		v.logTime++
	}
	v.readInfo.NowNs = uint64(v.logTime)
	for _, m := range clocks.Marks() {
		v.readInfo.ClockMarks = append(v.readInfo.ClockMarks, protoconv.ClockMark(m.LogTime, m.WallTime))
	}
	return v
}

// pageBudget tracks how many more items and bytes fit in a paginated response.
type pageBudget struct{ itemsLeft, bytesLeft int }

func newPageBudget(limit uint32) pageBudget {
	if limit == 0 {
		limit = DefaultPageSize
	}
	return pageBudget{itemsLeft: int(min(limit, MaxPageSize)), bytesLeft: maxPageBytes}
}

// tryReserve reports whether the page has space for an item with the given number of records and
// additional bytes, and reserves that space. The first item always fits.
func (p *pageBudget) tryReserve(records, bytes int) bool {
	if p.itemsLeft <= 0 || p.bytesLeft <= 0 {
		return false
	}
	p.itemsLeft--
	p.bytesLeft -= records*approxRecordBytes + bytes
	return true
}

func getLock(q *request) {
	out := &lockstepv1.LockInfo{ReadInfo: q.readView.readInfo}
	if l, found := q.readView.Lock(q.readPath); found {
		out.Lock = protoconv.Lock(&l, q.readView.logTime, q.readView.IsLease)
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockInfo{LockInfo: out}})
}

func listLocks(q *request) {
	if q.frame.GetListLocks().GetSearch() != nil {
		searchLocks(q)
		return
	}
	m, out := q.frame.GetListLocks(), &lockstepv1.LockList{ReadInfo: q.readView.readInfo}
	page := newPageBudget(m.GetLimit())
	for l := range q.readView.Locks(q.readPath, m.GetAfterPath()) {
		records := 1 + len(l.Holders) + len(l.LockDelays)
		bytes := len(l.Path)
		for i := range l.Holders {
			bytes += l.Holders[i].Source.SizeBytes()
		}
		if l.Value != nil {
			bytes += len(l.Value.Data)
		}
		if !page.tryReserve(records, bytes) {
			out.More = true
			break
		}
		out.Locks = append(out.Locks, protoconv.Lock(&l, q.readView.logTime, q.readView.IsLease))
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockList{LockList: out}})
}

// newSessionConverter returns a function that converts a session to its protobuf form. On the leader, the
// function also adds heartbeat and connection details.
func (re *request) newSessionConverter() func(*engine.SessionInfo) *lockstepv1.SessionInfo {
	s := re.newSearcher()
	return func(info *engine.SessionInfo) *lockstepv1.SessionInfo {
		out := protoconv.Session(info)
		out.NearExpiry = s.IsNearExpiry(info)
		if info.IsLease { // leases have no heartbeats or connection
			out.RemainingNs = remainingTTLNs(re.readView.LeaseExpiry(info.ID), re.readView.logTime)
			return out
		}
		out.HeartbeatAgeNs = int64(s.LeaderInfo.SinceLastHeartbeat(info.ID))
		out.Address, out.RequestsPerSecond = s.LeaderInfo.ConnectionInfo(info.ID, info.Principal)
		return out
	}
}

func checkListSessions(f *lockstepv1.ClientFrame) error {
	m := f.GetListSessions()
	if only := m.GetSessionIds(); len(only) > DefaultPageSize || !slices.IsSorted(only) {
		return fmt.Errorf("%d sessions requested: specify at most %d, in ascending order", len(only), DefaultPageSize)
	}
	return checkSearch(m.GetSearch(), m.GetSearch().GetOrder(), m.GetAfterSession() != 0)
}

// sessions yields the sessions and leases whose IDs follow the given cursor. If a list of IDs is
// given, all other sessions are skipped.
func (v *readView) sessions(only []uint64, after uint64) iter.Seq[engine.SessionInfo] {
	if len(only) == 0 {
		return v.Sessions(engine.SessionID(after))
	}
	var ids []engine.SessionID
	for _, id := range only {
		if id > after {
			ids = append(ids, engine.SessionID(id))
		}
	}
	return slices.Values(v.SessionsByID(slices.Compact(ids)))
}

func listSessions(q *request) {
	if q.frame.GetListSessions().GetSearch() != nil {
		searchSessions(q)
		return
	}
	m, out := q.frame.GetListSessions(), &lockstepv1.SessionList{ReadInfo: q.readView.readInfo}
	page, describe := newPageBudget(m.GetLimit()), q.newSessionConverter()
	for s := range q.readView.sessions(m.GetSessionIds(), m.GetAfterSession()) {
		if s.IsLease && m.GetWithoutLeases() {
			continue
		}
		if !page.tryReserve(1, len(s.Principal)+len(s.Label)+len(s.Host)+len(s.ClientKind)) {
			out.More = true
			break
		}
		listed := s // copy, so that skipped sessions are not heap-allocated
		out.Sessions = append(out.Sessions, describe(&listed))
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionList{SessionList: out}})
}

func listWaiters(q *request) {
	m, out := q.frame.GetListWaiters(), &lockstepv1.WaiterList{ReadInfo: q.readView.readInfo}
	page := newPageBudget(m.GetLimit())
	for w := range q.readView.Waiters(q.readPath, m.GetAfterPath(), engine.WaiterID(m.GetAfterWaiter())) {
		bytes := len(w.Path)
		for i := range w.AdditionalLocks {
			bytes += len(w.AdditionalLocks[i].Path)
		}
		if !page.tryReserve(1+len(w.AdditionalLocks), bytes) {
			out.More = true
			break
		}
		out.Waiters = append(out.Waiters, protoconv.Waiter(&w))
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_WaiterList{WaiterList: out}})
}

// listOrphans lists the records that have outlived their sessions.
func listOrphans(q *request) {
	m, out := q.frame.GetListOrphans(), &lockstepv1.OrphanList{ReadInfo: q.readView.readInfo}
	page := newPageBudget(m.GetLimit())
	for l := range q.orphanedResourcesAfter(m.GetPrincipal(), m.GetAfterOrphan()) {
		if !page.tryReserve(1, len(l.GetPath())+len(l.GetPrincipal())+len(l.GetKeyHash())) {
			out.More = true
			break
		}
		out.Orphans = append(out.Orphans, l)
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_OrphanList{OrphanList: out}})
}

// orphanedResourcesAfter yields the orphaned records and then the rate limiters that follow a cursor. An empty
// principal matches all.
func (re *request) orphanedResourcesAfter(principal string, after *lockstepv1.OrphanedResource) iter.Seq[*lockstepv1.OrphanedResource] {
	matches := func(creator string) bool { return principal == "" || creator == principal }
	return func(yield func(*lockstepv1.OrphanedResource) bool) {
		lastLimiter := engine.LimiterID{Path: after.GetPath(), Key: after.GetKeyHash(), PeriodMs: after.GetPeriodMs()}
		if after.GetKind() != lockstepv1.OrphanedResource_KIND_LIMITER {
			lastLimiter = engine.LimiterID{}
			for l, creator := range re.readView.Orphans(re.readPath, protoconv.FromOrphanCursor(after)) {
				if matches(creator) && !yield(protoconv.OrphanedResource(l, creator)) {
					return
				}
			}
		}
		for id, creator := range re.readView.Limiters(re.readPath, lastLimiter) {
			if matches(creator) && !yield(protoconv.OrphanedLimiter(id, creator)) {
				return
			}
		}
	}
}

// listRules lists the rules that apply to a path, or all rules if no path is given. The result is always small.
func listRules(q *request) {
	out := &lockstepv1.RuleList{ReadInfo: q.readView.readInfo}
	if q.readPath != "" {
		r, rulesPath := q.readView.RulesOf(q.readPath)
		out.Rules = append(out.Rules, protoconv.Rules(rulesPath, r))
	} else {
		for path, r := range q.readView.AllRules() {
			out.Rules = append(out.Rules, protoconv.Rules(path, r))
		}
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_RuleList{RuleList: out}})
}

func listDeadlocks(q *request) {
	out := &lockstepv1.DeadlockList{ReadInfo: q.readView.readInfo}
	deadlocks := q.readView.Deadlocks()
	for i := range deadlocks {
		out.Deadlocks = append(out.Deadlocks, protoconv.Deadlock(&deadlocks[i]))
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_DeadlockList{DeadlockList: out}})
}

func getACL(q *request) {
	list, version := q.readView.ACL()
	out := protoconv.ACL(q.newVisibilityFilter().filterACL(list), version)
	out.Principal, out.Operator = q.Principal(), q.isOperator()
	out.ReadInfo = q.readView.readInfo
	if q.frame.GetGetAcl().GetWithHashes() {
		for _, p := range out.GetPasswords() {
			hash := list.FindPassword(p.GetId()).Hash
			p.Hash = hash[:]
		}
	}
	if find := q.frame.GetGetAcl().GetFindCredentials(); find != nil && out.GetOperator() {
		out.Nodes = q.server.collectCredentials(find)
	}
	out.Usage = q.server.usageByPrincipal(out.GetPrincipal(), out.GetOperator())
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Acl{Acl: out}})
}
