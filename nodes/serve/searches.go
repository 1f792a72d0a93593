package serve

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/inspect/search"
	"lockstep/nodes/protoconv"
)

const (
	// maxSearchOffset is the maximum search offset. It limits memory use.
	maxSearchOffset           = 10_000
	maxHoldersPerSearchResult = 100
	// maxSearchPageBytes is the page size limit for searches. It is larger than maxPageBytes because every
	// page requires a full scan.
	maxSearchPageBytes = 1 << 20
)

type commonSearchFields interface {
	GetClient() string
	GetHost() string
	GetSkip() uint32
}

// checkSearch validates a search, which may be nil.
func checkSearch(m commonSearchFields, order protoreflect.Enum, hasCursor bool) error {
	switch {
	case order.Descriptor().Values().ByNumber(order.Number()) == nil:
		return errors.New("unknown sort order; the client may be newer than the server")
	case order.Number() != 0 && hasCursor:
		return errors.New("`after` works only in the default order: use `skip`")
	case m.GetSkip() > maxSearchOffset:
		return fmt.Errorf("a search can skip at most %d matches: narrow it, or use the default order with `after`", maxSearchOffset)
	}
	return cmp.Or(
		checkTextField("client to search for", m.GetClient(), lockpath.MaxBytes),
		checkTextField("host to search for", m.GetHost(), lockpath.MaxBytes),
	)
}

// leaderSessionInfo provides the session details that only the leader has. Addresses and request rates
// are only visible to the session's principal and to operators.
type leaderSessionInfo struct {
	request          *request
	visibilityFilter visibilityFilter
	now              time.Time
}

var _ search.LeaderSessionInfo = leaderSessionInfo{}

// SinceLastHeartbeat implements search.LeaderSessionInfo.
func (i leaderSessionInfo) SinceLastHeartbeat(id engine.SessionID) time.Duration {
	if i.request.leadership == nil {
		return 0
	}
	return i.request.leadership.SinceLastHeartbeat(id)
}

// ConnectionInfo implements search.LeaderSessionInfo.
func (i leaderSessionInfo) ConnectionInfo(id engine.SessionID, principal string) (address string, rate float64) {
	if i.request.leadership == nil || !i.visibilityFilter.canSeeConnectionsOf(principal) {
		return "", 0
	}
	if c := i.request.server.sessionPusher.subscriberConn(id); c != nil {
		return c.peer.Address, c.sessionRequestRate(id, i.now)
	}
	return "", 0
}

func (req *request) newSearcher() *search.Searcher {
	info := leaderSessionInfo{request: req}
	if req.leadership != nil {
		info.visibilityFilter, info.now = req.newVisibilityFilter(), req.server.clocks.Mono.Now()
	}
	return &search.Searcher{
		View: req.readView.FilteredView, ReadTime: req.readView.logTime, LeaderInfo: info, OnRecordScanned: req.timeSlice.recordWorkAndMaybeYield,
	}
}

func searchLocks(req *request) {
	m, s := req.frame.GetListLocks(), req.newSearcher()
	if req.leadership != nil {
		s.AttemptsByPath = req.server.tryLockTracker.AllCounts(req.readView.logTime)
	}
	page := newSearchPageBudget(m.GetLimit())
	found := s.SearchLocks(req.readPath, m.GetAfterPath(), m.GetSearch(), page.itemsLeft)
	out := &lockstepv1.LockList{ReadInfo: req.readView.readInfo, Total: uint64(found.TotalMatches), More: found.HasMore}
	var mentioned []engine.SessionID
	for _, ref := range found.Items {
		info, more := ref.Info(maxHoldersPerSearchResult)
		lock := protoconv.Lock(&info, req.readView.logTime, req.readView.IsLease)
		lock.OmittedHolders = uint32(more)
		req.addContentionStats(lock)
		if !page.tryReserve(2*len(info.Holders), proto.Size(lock)) { // reserve about two records for each holder's session and label
			out.More = true
			break
		}
		out.Locks = append(out.Locks, lock)
		mentioned = append(mentioned, engine.SessionID(lock.GetWaitingSession()))
		for i := range info.Holders {
			mentioned = append(mentioned, info.Holders[i].Session)
		}
	}
	out.Sessions = req.sessionInfosByIDs(mentioned)
	req.replyAndShareSearch(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockList{LockList: out}})
}

// addContentionStats adds the oldest waiter and the recent try-lock counts to a lock. The caller must have
// checked that the principal can read the lock.
func (req *request) addContentionStats(lock *lockstepv1.Lock) {
	if ref, found := req.readView.LockRef(lock.GetPath()); found {
		session, since := ref.OldestWaiter()
		lock.WaitingSession, lock.WaitingSinceNs = uint64(session), uint64(since)
	}
	lock.Attempts = req.tryLockStats(lock.GetPath())
}

// sessionInfosByIDs returns the visible sessions among ids, sorted and deduplicated. It modifies ids.
func (req *request) sessionInfosByIDs(ids []engine.SessionID) (all []*lockstepv1.SessionInfo) {
	slices.Sort(ids)
	sessions, describe := req.readView.SessionsByID(slices.Compact(ids)), req.newSessionConverter()
	for i := range sessions {
		all = append(all, describe(&sessions[i]))
	}
	return all
}

func searchSessions(req *request) {
	m := req.frame.GetListSessions()
	page := newSearchPageBudget(m.GetLimit())
	var after uint64
	if m.GetSearch().GetOmitTotal() {
		after = m.GetAfterSession()
	}
	found := req.newSearcher().SearchSessions(req.readView.sessions(m.GetSessionIds(), after), m, page.itemsLeft)
	out := &lockstepv1.SessionList{ReadInfo: req.readView.readInfo, Total: uint64(found.TotalMatches), More: found.HasMore}
	sessions, describe := req.readView.SessionsByID(found.Items), req.newSessionConverter()
	for i := range sessions {
		if !page.tryReserve(1, len(sessions[i].Principal)+len(sessions[i].Label)+len(sessions[i].Host)+len(sessions[i].ClientKind)) {
			out.More = true
			break
		}
		out.Sessions = append(out.Sessions, describe(&sessions[i]))
	}
	req.replyAndShareSearch(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionList{SessionList: out}})
}
