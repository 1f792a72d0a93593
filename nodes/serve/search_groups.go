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
	return f.GetListLocks().GetSearch() != nil || f.GetListSessions().GetSearch() != nil || f.GetGetWaitGraph() != nil
}

// respondToSearch is like respondToLargeRead, but deduplicates identical searches.
func (re *request) respondToSearch(prepaid time.Duration) {
	encoded, err := proto.Marshal(requestBodyOf(re.frame).Interface())
	if err != nil {
		re.respondToLargeRead(prepaid)
		return
	}
	groups := &re.server.searchCoalescer
	g, first := groups.join(searchKey{re.Principal(), string(encoded), re.spec, re.leadership})
	if first {
		re.coalescedSearch = g
		defer close(g.done)
		defer groups.stopAcceptingJoins(g)
	} else {
		<-g.done
		re.sharedResponse = g.response
	}
	re.respondToLargeRead(prepaid)
}

// replyAndShareSearch sends a search response and shares it with the group. The body must not be
// modified afterward.
func (re *request) replyAndShareSearch(response *lockstepv1.NodeFrame) {
	if re.coalescedSearch != nil {
		re.coalescedSearch.response = &lockstepv1.NodeFrame{Body: response.GetBody()}
	}
	re.reply(response)
}
