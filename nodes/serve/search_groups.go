package serve

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/leadership"
)

// Identical concurrent searches from one principal, such as those from several web UI tabs, share a
// single response. This does not weaken consistency, because a request can only join a group after
// passing its own freshness check and before the search reads the state.

// maxSearchGroupSize is the maximum number of requests that can share a search.
const maxSearchGroupSize = 16

// searchGroupTable holds the groups that are still open to new requests. The zero value is ready to use.
type searchGroupTable struct {
	mu         sync.Mutex
	openGroups map[searchKey]*searchGroup
}

type searchKey struct {
	principal, encodedRequest string
	spec                      *requestSpec
	leadership                *leadership.Leadership
}

type searchGroup struct {
	key         searchKey
	memberCount int
	// done is closed when the first request finishes. response is nil if it did not run the search.
	done     chan struct{}
	response *lockstepv1.NodeFrame
}

// join adds a request to a group and reports whether it is the first member.
func (gs *searchGroupTable) join(key searchKey) (g *searchGroup, first bool) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.openGroups == nil {
		gs.openGroups = map[searchKey]*searchGroup{}
	}
	g = gs.openGroups[key]
	if g == nil || g.memberCount == maxSearchGroupSize {
		g = &searchGroup{key: key, done: make(chan struct{})}
		gs.openGroups[key] = g
	}
	g.memberCount++
	return g, g.memberCount == 1
}

func (gs *searchGroupTable) closeToJoiners(g *searchGroup) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.openGroups[g.key] == g {
		delete(gs.openGroups, g.key)
	}
}

func isSearch(f *lockstepv1.ClientFrame) bool {
	return f.GetListLocks().GetSearch() != nil || f.GetListSessions().GetSearch() != nil || f.GetGetWaitGraph() != nil
}

// respondToSearch is like respondToLargeRead, but deduplicates identical searches.
func (q *request) respondToSearch(prepaid time.Duration) {
	encoded, err := proto.Marshal(requestBodyOf(q.frame).Interface())
	if err != nil {
		q.respondToLargeRead(prepaid)
		return
	}
	groups := &q.server.searchGroups
	g, first := groups.join(searchKey{q.Principal(), string(encoded), q.spec, q.leadership})
	if first {
		q.searchGroup = g
		defer close(g.done)
		defer groups.closeToJoiners(g)
	} else {
		<-g.done
		q.sharedResponse = g.response
	}
	q.respondToLargeRead(prepaid)
}

// replyAndShareSearch sends a search response and shares it with the group. The body must not be modified afterward.
func (q *request) replyAndShareSearch(response *lockstepv1.NodeFrame) {
	if q.searchGroup != nil {
		q.searchGroup.response = &lockstepv1.NodeFrame{Body: response.GetBody()}
	}
	q.reply(response)
}
