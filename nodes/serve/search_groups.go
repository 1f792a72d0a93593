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
	key          searchKey
	requestCount int
	// done is closed when the first request finishes. response is nil if it did not run the search.
	done     chan struct{}
	response *lockstepv1.NodeFrame
}

// join adds a request to a group and reports whether it is the first member.
func (c *searchCoalescer) join(key searchKey) (g *coalescedSearch, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.joinableSearches == nil {
		c.joinableSearches = map[searchKey]*coalescedSearch{}
	}
	g = c.joinableSearches[key]
	if g == nil || g.requestCount == maxCoalescedRequests {
		g = &coalescedSearch{key: key, done: make(chan struct{})}
		c.joinableSearches[key] = g
	}
	g.requestCount++
	return g, g.requestCount == 1
}

func (c *searchCoalescer) stopAcceptingJoins(g *coalescedSearch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.joinableSearches[g.key] == g {
		delete(c.joinableSearches, g.key)
	}
}

func isSearch(f *lockstepv1.ClientFrame) bool {
	return f.GetListLocks().GetSearch() != nil || f.GetListSessions().GetSearch() != nil || f.GetGetWaitGraph() != nil ||
		f.GetListJobs() != nil || f.GetSearchRuns() != nil || f.GetListLimiters() != nil
}

// respondToSearch is like respondToLargeRead, but deduplicates identical searches.
func (req *request) respondToSearch(prepaid time.Duration) {
	encoded, err := proto.Marshal(requestBodyOf(req.frame).Interface())
	if err != nil {
		req.respondToLargeRead(prepaid)
		return
	}
	groups := &req.server.searchCoalescer
	g, first := groups.join(searchKey{req.Principal(), string(encoded), req.spec, req.leadership})
	if first {
		req.coalescedSearch = g
		defer close(g.done)
		defer groups.stopAcceptingJoins(g)
	} else {
		<-g.done
		req.sharedResponse = g.response
	}
	req.respondToLargeRead(prepaid)
}

// replyAndShareSearch sends a search response and shares it with the group. The body must not be
// modified afterward.
func (req *request) replyAndShareSearch(response *lockstepv1.NodeFrame) {
	if req.coalescedSearch != nil {
		req.coalescedSearch.response = &lockstepv1.NodeFrame{Body: response.GetBody()}
	}
	req.reply(response)
}
