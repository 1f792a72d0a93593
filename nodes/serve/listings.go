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
func (req *request) newReadView() *readView {
	filtered, clocks := req.server.replica.View().FilterFor(req.Principal()), req.server.replica.WallClockMap()
	v := &readView{FilteredView: filtered, logTime: filtered.Time(), readInfo: &lockstepv1.ReadInfo{
		Node: req.server.identity.Node, Position: protoconv.Position(positionAfterEntry(filtered.Index())),
		Linearizable: req.leadership != nil, StalenessNs: int64(req.actualStaleness),
		Routes: protoconv.RoutesIfPartiallyServed(filtered, cmp.Or(req.readPath, "/")),
	}}
	if req.leadership != nil {
		v.logTime = max(v.logTime, req.leadership.Now())
	} else if !clocks.WallTimeAt(v.logTime).IsZero() { // use the wall clock, because log time may be paused
		clocks.Record(v.logTime, req.server.clocks.Wall())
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

func getLock(req *request) {
	out := &lockstepv1.LockInfo{ReadInfo: req.readView.readInfo}
	if l, found := req.readView.Lock(req.readPath); found {
		out.Lock = protoconv.Lock(&l, req.readView.logTime, req.readView.IsLease)
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockInfo{LockInfo: out}})
}

func listLocks(req *request) {
	if req.frame.GetListLocks().GetSearch() != nil {
		searchLocks(req)
		return
	}
	m, out := req.frame.GetListLocks(), &lockstepv1.LockList{ReadInfo: req.readView.readInfo}
	page := newPageBudget(m.GetLimit())
	for l := range req.readView.Locks(req.readPath, m.GetAfterPath()) {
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
		out.Locks = append(out.Locks, protoconv.Lock(&l, req.readView.logTime, req.readView.IsLease))
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockList{LockList: out}})
}

// newSessionConverter returns a function that converts a session to its protobuf form. On the leader, the
// function also adds heartbeat and connection details.
func (req *request) newSessionConverter() func(*engine.SessionInfo) *lockstepv1.SessionInfo {
	s := req.newSearcher()
	return func(info *engine.SessionInfo) *lockstepv1.SessionInfo {
		out := protoconv.Session(info)
		out.NearExpiry = s.IsNearExpiry(info)
		if info.IsLease { // leases have no heartbeats or connection
			out.RemainingNs = remainingTTLNs(req.readView.LeaseExpiry(info.ID), req.readView.logTime)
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

func listSessions(req *request) {
	if req.frame.GetListSessions().GetSearch() != nil {
		searchSessions(req)
		return
	}
	m, out := req.frame.GetListSessions(), &lockstepv1.SessionList{ReadInfo: req.readView.readInfo}
	page, describe := newPageBudget(m.GetLimit()), req.newSessionConverter()
	for s := range req.readView.sessions(m.GetSessionIds(), m.GetAfterSession()) {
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
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionList{SessionList: out}})
}

func listWaiters(req *request) {
	m, out := req.frame.GetListWaiters(), &lockstepv1.WaiterList{ReadInfo: req.readView.readInfo}
	page := newPageBudget(m.GetLimit())
	for w := range req.readView.Waiters(req.readPath, m.GetAfterPath(), engine.WaiterID(m.GetAfterWaiter())) {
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
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_WaiterList{WaiterList: out}})
}

// listOrphans lists the records that have outlived their sessions.
func listOrphans(req *request) {
	m, out := req.frame.GetListOrphans(), &lockstepv1.OrphanList{ReadInfo: req.readView.readInfo}
	page := newPageBudget(m.GetLimit())
	for l := range req.orphanedResourcesAfter(m.GetPrincipal(), m.GetAfterOrphan()) {
		if !page.tryReserve(1, len(l.GetPath())+len(l.GetPrincipal())+len(l.GetKeyHash())) {
			out.More = true
			break
		}
		out.Orphans = append(out.Orphans, l)
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_OrphanList{OrphanList: out}})
}

// orphanedResourcesAfter yields the orphaned records and then the rate limiters that follow a cursor. An empty
// principal matches all.
func (req *request) orphanedResourcesAfter(principal string, after *lockstepv1.OrphanedResource) iter.Seq[*lockstepv1.OrphanedResource] {
	matches := func(creator string) bool { return principal == "" || creator == principal }
	return func(yield func(*lockstepv1.OrphanedResource) bool) {
		lastLimiter := engine.LimiterID{Path: after.GetPath(), Key: after.GetKeyHash(), PeriodMs: after.GetPeriodMs()}
		if after.GetKind() != lockstepv1.OrphanedResource_KIND_LIMITER {
			lastLimiter = engine.LimiterID{}
			for l, creator := range req.readView.Orphans(req.readPath, protoconv.FromOrphanCursor(after)) {
				if matches(creator) && !yield(protoconv.OrphanedResource(l, creator)) {
					return
				}
			}
		}
		for id, creator := range req.readView.Limiters(req.readPath, lastLimiter) {
			if matches(creator) && !yield(protoconv.OrphanedLimiter(id, creator)) {
				return
			}
		}
	}
}

// listRules lists the rules that apply to a path, or all rules if no path is given. The result is always small.
func listRules(req *request) {
	out := &lockstepv1.RuleList{ReadInfo: req.readView.readInfo}
	if req.readPath != "" {
		r, rulesPath := req.readView.RulesOf(req.readPath)
		out.Rules = append(out.Rules, protoconv.Rules(rulesPath, r))
	} else {
		for path, r := range req.readView.AllRules() {
			out.Rules = append(out.Rules, protoconv.Rules(path, r))
		}
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_RuleList{RuleList: out}})
}

func listDeadlocks(req *request) {
	out := &lockstepv1.DeadlockList{ReadInfo: req.readView.readInfo}
	deadlocks := req.readView.Deadlocks()
	for i := range deadlocks {
		out.Deadlocks = append(out.Deadlocks, protoconv.Deadlock(&deadlocks[i]))
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_DeadlockList{DeadlockList: out}})
}

func getACL(req *request) {
	list, version := req.readView.ACL()
	out := protoconv.ACL(req.newVisibilityFilter().filterACL(list), version)
	out.Principal, out.Operator = req.Principal(), req.isOperator()
	out.ReadInfo = req.readView.readInfo
	if req.frame.GetGetAcl().GetWithHashes() {
		for _, p := range out.GetPasswords() {
			hash := list.FindPassword(p.GetId()).Hash
			p.Hash = hash[:]
		}
	}
	if find := req.frame.GetGetAcl().GetFindCredentials(); find != nil && out.GetOperator() {
		out.Nodes = req.server.collectCredentials(find)
	}
	out.Usage = req.server.usageByPrincipal(out.GetPrincipal(), out.GetOperator())
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Acl{Acl: out}})
}
