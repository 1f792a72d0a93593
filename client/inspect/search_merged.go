package inspect

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// These mirror the server's limits, which also apply to merged results.
const (
	defaultSearchLimit    = 1000
	maxSearchLimit        = 10_000
	defaultWaitGraphRoots = 50
	maxWaitGraphRoots     = 500
)

// lockSearchResponse is one cluster's response to a search. isPaged is set if the cluster has applied
// Skip and Limit.
type lockSearchResponse struct {
	*lockstepv1.LockList
	isPaged bool
}

// searchClusterForMerge searches one of several clusters. Skip can only be applied after merging, so it fetches
// the skipped matches as well.
func searchClusterForMerge(ctx context.Context, c *client.Cluster, s LockSearch, opts []client.ReadOption) (*lockstepv1.LockList, error) {
	if s.Skip > maxSearchLimit {
		return nil, newInvalidError(opSearch, "at most %d matches can be skipped: narrow the search", maxSearchLimit)
	}
	first := s
	first.Skip, first.Limit = 0, s.Skip+min(cmp.Or(s.Limit, defaultSearchLimit), maxSearchLimit)
	all, err := searchClusterLocks(ctx, c, first, opts)
	if err != nil {
		return nil, err
	}
	for all.GetMore() && len(all.GetLocks()) <= s.Skip {
		first.Skip = len(all.GetLocks())
		next, err := searchClusterLocks(ctx, c, first, opts)
		if err != nil {
			return nil, err
		}
		if !slices.EqualFunc(all.GetReadInfo().GetRoutes().GetRoutes(), next.GetReadInfo().GetRoutes().GetRoutes(), sameRoute) {
			return nil, &client.Error{Err: client.ErrInvalid, Reason: client.ReasonMoved} // readAcrossClusters retries
		}
		all.Locks = append(all.Locks, next.GetLocks()...)
		all.Sessions = append(all.Sessions, next.GetSessions()...)
		all.More = next.GetMore()
	}
	return all, nil
}

func sameRoute(a, b *lockstepv1.Route) bool { return proto.Equal(a, b) }

func mergeLockSearches(s LockSearch, responses []clusterResponse[lockSearchResponse], read client.ReadInfo) *FoundLocks {
	found := &FoundLocks{ReadInfo: read}
	unread := make([][]client.LockInfo, len(responses))
	for i, p := range responses {
		api := clientapi.Of(p.cluster)
		unread[i] = convertAll(p.response.GetLocks(), api.LockInfo)
		found.Total += p.response.GetTotal()
		found.Sessions = append(found.Sessions, convertAll(p.response.GetSessions(), sessionConverter(p.cluster))...)
		found.ReadInfo.More = found.ReadInfo.More || p.response.GetMore()
	}
	if responses[0].response.isPaged {
		found.Locks = unread[0]
		return found
	}
	for range s.Skip + min(cmp.Or(s.Limit, defaultSearchLimit), maxSearchLimit) {
		i := clientapi.IndexOfSmallestHead(unread, s.Order.compare)
		if i < 0 {
			break
		}
		found.Locks, unread[i] = append(found.Locks, unread[i][0]), unread[i][1:]
		if len(unread[i]) == 0 && responses[i].response.GetMore() {
			break // the next match may be on a page we have not fetched
		}
	}
	found.Locks = found.Locks[min(s.Skip, len(found.Locks)):]
	found.ReadInfo.More = found.ReadInfo.More || clientapi.IndexOfSmallestHead(unread, s.Order.compare) >= 0
	return found
}

// compare orders the locks of different clusters. It compares durations, because each cluster has its own log time.
func (o LockOrder) compare(a, b client.LockInfo) int {
	byAge, order := cmp.Compare(oldestGrantAge(b), oldestGrantAge(a)), 0
	switch o {
	case LocksByWaiters:
		order = cmp.Or(cmp.Compare(b.Waiters, a.Waiters), cmp.Compare(b.Attempts.Rejected, a.Attempts.Rejected), byAge)
	case LocksByAge:
		order = byAge
	case LocksByWait:
		order = cmp.Or(cmp.Compare(longestWaitTime(b), longestWaitTime(a)), byAge)
	case LocksByPath:
	}
	return cmp.Or(order, strings.Compare(a.Path, b.Path))
}

// oldestGrantAge returns the age of the oldest grant, or -1 if there is none.
func oldestGrantAge(l client.LockInfo) time.Duration {
	age := time.Duration(-1)
	for _, h := range l.Holders {
		age = max(age, l.Now.Sub(h.GrantedAt))
	}
	return age
}

// longestWaitTime returns the longest time that a client has been waiting or polling for a lock, or -1 if none is.
func longestWaitTime(l client.LockInfo) time.Duration {
	age := time.Duration(-1)
	for _, since := range []client.LogTime{l.WaitingSince, l.Attempts.RejectedSince} {
		if since != 0 {
			age = max(age, l.Now.Sub(since))
		}
	}
	return age
}

// mergeWaitGraphs merges per-cluster graphs, preserving each cluster's order. Nodes do not report
// total wait times, so it estimates them.
func mergeWaitGraphs(responses []clusterResponse[*lockstepv1.WaitGraph], read client.ReadInfo, limit int) *WaitGraph {
	graph := &WaitGraph{ReadInfo: read}
	unread := make([][]BlockingLock, len(responses))
	for i, p := range responses {
		unread[i] = convertAll(p.response.GetRoots(), blockingLock)
		for j := range unread[i] {
			unread[i][j].setCluster(p.cluster)
		}
		graph.TotalRoots += p.response.GetTotalRoots()
		graph.TotalWaiters += p.response.GetTotalWaiters()
		graph.Sessions = append(graph.Sessions, convertAll(p.response.GetSessions(), sessionConverter(p.cluster))...)
	}
	weight := func(l BlockingLock) float64 {
		return float64(l.Waiters) * graph.ReadInfo.ForCluster(l.Cluster).Now.Sub(l.WaitingSince).Seconds()
	}
	for range min(cmp.Or(limit, defaultWaitGraphRoots), maxWaitGraphRoots) {
		i := clientapi.IndexOfSmallestHead(unread, func(a, b BlockingLock) int {
			return cmp.Or(cmp.Compare(b.urgencyRank(), a.urgencyRank()), cmp.Compare(weight(b), weight(a)))
		})
		if i < 0 {
			break
		}
		graph.Roots, unread[i] = append(graph.Roots, unread[i][0]), unread[i][1:]
	}
	return graph
}

func (l *BlockingLock) urgencyRank() int {
	switch {
	case l.InDeadlock:
		return 2
	case l.Stuck:
		return 1
	case l.LongWaitExpected:
		return -1
	default:
		return 0
	}
}
