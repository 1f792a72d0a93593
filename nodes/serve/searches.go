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
	// maxSkip is the maximum search offset. It limits memory use.
	maxSkip = 10_000
	// maxFoundHolders is the maximum number of holders listed per lock.
	maxFoundHolders = 100
	// searchPageBytes is the page size limit for searches. It is larger than pageBytes because every
	// page requires a full scan.
	searchPageBytes = 1 << 20
)

// searchFields holds the fields common to lock and session searches.
type searchFields interface {
	GetClient() string
	GetHost() string
	GetSkip() uint32
}

// checkSearch validates a search, which may be nil. continues is true if the request has a cursor.
func checkSearch(m searchFields, order protoreflect.Enum, continues bool) error {
	switch {
	case order.Descriptor().Values().ByNumber(order.Number()) == nil:
		return errors.New("unknown sort order; the client may be newer than the server")
	case order.Number() != 0 && continues:
		return errors.New("`after` works only in the default order: use `skip`")
	case m.GetSkip() > maxSkip:
		return fmt.Errorf("a search can skip at most %d matches: narrow it, or use the default order with `after`", maxSkip)
	}
	return cmp.Or(
		checkText("client to search for", m.GetClient(), lockpath.MaxBytes), checkText("host to search for", m.GetHost(), lockpath.MaxBytes),
	)
}

// leaderKnowledge provides the session details that only the leader has. Addresses and request rates
// are only visible to the session's principal and to operators.
type leaderKnowledge struct {
	q       *request
	visible visibility
	now     time.Time
}

var _ search.Leader = leaderKnowledge{}

// Heard implements search.Leader.
func (k leaderKnowledge) Heard(id engine.SessionID) time.Duration {
	if k.q.leadership == nil {
		return 0
	}
	return k.q.leadership.Heard(id)
}

// Connection implements search.Leader.
func (k leaderKnowledge) Connection(id engine.SessionID, principal string) (address string, rate float64) {
	if k.q.leadership == nil || !k.visible.connectionsOf(principal) {
		return "", 0
	}
	if c := k.q.server.pushes.conn(id); c != nil {
		return c.client.Address, c.requestsFor(id, k.now)
	}
	return "", 0
}

func (q *request) searcher() *search.Searcher {
	known := leaderKnowledge{q: q}
	if q.leadership != nil {
		known.visible, known.now = q.visibility(), q.server.clocks.Mono.Now()
	}
	return &search.Searcher{View: q.view.FilteredView, Now: q.view.now, Leader: known, Step: q.turn.step}
}

func searchLocks(q *request) {
	m, s := q.frame.GetListLocks(), q.searcher()
	if q.leadership != nil {
		s.Attempts = q.server.attempts.All(q.view.now)
	}
	page := newPage(m.GetLimit())
	page.bytes = searchPageBytes
	found := s.Locks(q.path, m.GetAfterPath(), m.GetSearch(), page.items)
	out := &lockstepv1.LockList{ReadInfo: q.view.info, Total: uint64(found.Total), More: found.More}
	var mentioned []engine.SessionID
	for _, ref := range found.Items {
		info, more := ref.Info(maxFoundHolders)
		lock := protoconv.Lock(&info, q.view.now, q.view.IsLease)
		lock.OmittedHolders = uint32(more)
		q.addDemand(lock)
		if !page.reserve(2*len(info.Holders), proto.Size(lock)) { // reserve about two records for each holder's session and label
			out.More = true
			break
		}
		out.Locks = append(out.Locks, lock)
		mentioned = append(mentioned, engine.SessionID(lock.GetWaitingSession()))
		for i := range info.Holders {
			mentioned = append(mentioned, info.Holders[i].Session)
		}
	}
	out.Sessions = q.describeMentioned(mentioned)
	q.replyFound(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockList{LockList: out}})
}

// addDemand adds the oldest waiter and the recent try-lock counts to a lock. The caller must have
// checked that the principal can read the lock.
func (q *request) addDemand(lock *lockstepv1.Lock) {
	if ref, found := q.view.LockRef(lock.GetPath()); found {
		session, since := ref.OldestWaiter()
		lock.WaitingSession, lock.WaitingSinceNs = uint64(session), uint64(since)
	}
	lock.Attempts = q.attemptsAt(lock.GetPath())
}

// describeMentioned returns the visible sessions among ids, sorted and deduplicated. It modifies ids.
func (q *request) describeMentioned(ids []engine.SessionID) (all []*lockstepv1.SessionInfo) {
	slices.Sort(ids)
	sessions, describe := q.view.SessionsByID(slices.Compact(ids)), q.describe()
	for i := range sessions {
		all = append(all, describe(&sessions[i]))
	}
	return all
}

func searchSessions(q *request) {
	m := q.frame.GetListSessions()
	page := newPage(m.GetLimit())
	page.bytes = searchPageBytes
	found := q.searcher().Sessions(q.view.sessions(m.GetSessionIds(), 0), m, page.items)
	out := &lockstepv1.SessionList{ReadInfo: q.view.info, Total: uint64(found.Total), More: found.More}
	sessions, describe := q.view.SessionsByID(found.Items), q.describe()
	for i := range sessions {
		if !page.reserve(1, len(sessions[i].Principal)+len(sessions[i].Label)+len(sessions[i].Host)+len(sessions[i].ClientKind)) {
			out.More = true
			break
		}
		out.Sessions = append(out.Sessions, describe(&sessions[i]))
	}
	q.replyFound(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionList{SessionList: out}})
}
