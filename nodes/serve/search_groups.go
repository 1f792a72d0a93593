package serve

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/leadership"
)

// Ten tabs of one page send the same search. Equal searches of a principal that wait at the same time therefore share one answer. That
// weakens no read: a request joins a group after its own check of freshness, and before the group's view is taken.

// maxGroupSize bounds the responses that a principal gets without waiting for its share again.
const maxGroupSize = 16

// searchGroups has the groups that requests can still join. The zero value is empty.
type searchGroups struct {
	mu   sync.Mutex
	open map[searchKey]*searchGroup
}

type searchKey struct {
	principal, request string
	row                *row
	leadership         *leadership.Leadership
}

type searchGroup struct {
	key  searchKey
	size int
	// done is closed when the first request has ended. answer is nil if that one has not searched.
	done     chan struct{}
	response *lockstepv1.NodeFrame
}

// join returns the group of a request, and whether the request is its first.
func (gs *searchGroups) join(key searchKey) (g *searchGroup, first bool) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.open == nil {
		gs.open = map[searchKey]*searchGroup{}
	}
	g = gs.open[key]
	if g == nil || g.size == maxGroupSize {
		g = &searchGroup{key: key, done: make(chan struct{})}
		gs.open[key] = g
	}
	g.size++
	return g, g.size == 1
}

// seal lets no further request join a group.
func (gs *searchGroups) seal(g *searchGroup) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.open[g.key] == g {
		delete(gs.open, g.key)
	}
}

func isSearch(f *lockstepv1.ClientFrame) bool {
	return f.GetListLocks().GetSearch() != nil || f.GetListSessions().GetSearch() != nil || f.GetGetWaitGraph() != nil
}

// respondToSearch is like respondLarge, and shares the work with equal searches.
func (q *request) respondToSearch(counted time.Duration) {
	encoded, err := proto.Marshal(bodyOf(q.frame).Interface())
	if err != nil {
		q.respondLarge(counted)
		return
	}
	groups := &q.server.searchGroups
	g, first := groups.join(searchKey{q.Principal(), string(encoded), q.row, q.leadership})
	if first {
		q.group = g
		defer close(g.done)
		defer groups.seal(g)
	} else {
		<-g.done
		q.shared = g.response
	}
	q.respondLarge(counted)
}

// replyFound sends the response to a search, and leaves it for the request's group. Nobody may change its body afterwards.
func (q *request) replyFound(response *lockstepv1.NodeFrame) {
	if q.group != nil {
		q.group.response = &lockstepv1.NodeFrame{Body: response.GetBody()}
	}
	q.reply(response)
}
