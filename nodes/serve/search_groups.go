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

// maxCoalescedRequests is the maximum number of requests that can share a search.
const maxCoalescedRequests = 16

// searchCoalescer holds the groups that are still open to new requests. The zero value is ready to use.
type searchCoalescer struct {
	mu               sync.Mutex
	joinableSearches map[searchKey]*coalescedSearch
}

type searchKey struct {
	principal, encodedRequest string
	spec                      *requestSpec
	leadership                *leadership.Leadership
}

type coalescedSearch struct {
	key         searchKey
	memberCount int
	// done is closed when the first request finishes. response is nil if it did not run the search.
	done     chan struct{}
	response *lockstepv1.NodeFrame
}

// join adds a request to a group and reports whether it is the first member.
func (gs *searchCoalescer) join(key searchKey) (g *coalescedSearch, first bool) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.joinableSearches == nil {
		gs.joinableSearches = map[searchKey]*coalescedSearch{}
	}
	g = gs.joinableSearches[key]
	if g == nil || g.memberCount == maxCoalescedRequests {
		g = &coalescedSearch{key: key, done: make(chan struct{})}
		gs.joinableSearches[key] = g
	}
	g.memberCount++
	return g, g.memberCount == 1
}

func (gs *searchCoalescer) stopAcceptingJoins(g *coalescedSearch) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.joinableSearches[g.key] == g {
		delete(gs.joinableSearches, g.key)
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
	groups := &q.server.searchCoalescer
	g, first := groups.join(searchKey{q.Principal(), string(encoded), q.spec, q.leadership})
	if first {
		q.coalescedSearch = g
		defer close(g.done)
		defer groups.stopAcceptingJoins(g)
	} else {
		<-g.done
		q.sharedResponse = g.response
	}
	q.respondToLargeRead(prepaid)
}

// replyAndShareSearch sends a search response and shares it with the group. The body must not be modified afterward.
func (q *request) replyAndShareSearch(response *lockstepv1.NodeFrame) {
	if q.coalescedSearch != nil {
		q.coalescedSearch.response = &lockstepv1.NodeFrame{Body: response.GetBody()}
	}
	q.reply(response)
}
