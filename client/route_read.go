package client

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/internal/clientapi"
)

type clusterResponse[A clientapi.ReadResponse] struct {
	cluster  *Cluster
	response A
	// table is the cluster's routing table, which determines the paths included in the response. It is
	// nil if the cluster serves the whole prefix.
	table *routes.Table
	err   error
}

type prefixRead[A clientapi.ReadResponse] struct {
	target     Target
	op, prefix string
	options    readOptions
	// fetch reads from one cluster and may be called concurrently. isOnly is true if it is the only
	// cluster being read.
	fetch func(ctx context.Context, cluster *Cluster, isOnly bool) (A, error)
}

// readAll returns one response per owning cluster, or a single response if the target is a Cluster.
func (p prefixRead[A]) readAll(ctx context.Context) ([]clusterResponse[A], error) {
	ctx, cancel := p.options.withPageTimeout(ctx, p.target.homeCluster())
	defer cancel()
	if c, ok := p.target.(*Client); ok {
		return p.readOwningClusters(ctx, c)
	}
	var s clusterResponse[A]
	err := routeRequest(ctx, p.target, routedRequest{op: p.op, path: p.prefix},
		func(ctx context.Context, cluster *Cluster, _ time.Duration) error {
			s = p.readCluster(ctx, cluster, true /* isOnly */)
			return s.err
		})
	if err != nil {
		return nil, err
	}
	return []clusterResponse[A]{s}, nil
}

// readOwningClusters reads from every cluster that owns paths under the prefix. It retries if a range
// moves between two of the reads, so that no path is missed or duplicated.
func (p prefixRead[A]) readOwningClusters(ctx context.Context, c *Client) ([]clusterResponse[A], error) {
	prefix := cmp.Or(p.prefix, routes.Root)
	q := routedRequest{op: p.op, path: p.prefix, startedAt: c.home.clock().Now()}
	var latest routes.Routes
	for {
		owners, err := c.router.getOrDialClusters(c.router.routes().ForPrefix(prefix).Owners())
		if err != nil {
			return nil, withOp(p.op, p.prefix, err)
		}
		responses := make([]clusterResponse[A], len(owners))
		forEachCluster(owners, func(i int, cluster *Cluster) { responses[i] = p.readCluster(ctx, cluster, len(owners) == 1) })
		previous := latest
		latest = p.mergeRoutes(c.router, latest, responses)
		if complete := owningClusterResponses(latest, prefix, responses); complete != nil {
			return complete, nil
		}
		if slices.Equal(latest, previous) {
			latest = nil // an earlier table may have been filtered by an old ACL, and would then never match again
		}
		var cause error = errRerouted
		for _, s := range responses {
			if q.timedOutDuringMove(ctx, s.err) {
				return nil, q.newMoveTimeoutError(ctx, q.lastErr)
			}
			if s.err != nil && !c.followMove(ctx, s.cluster, prefix, s.err) {
				return nil, s.err
			}
			cause = cmp.Or(s.err, cause)
		}
		if err := q.backOff(ctx, c.home, cause); err != nil {
			return nil, err
		}
	}
}

func (p prefixRead[A]) readCluster(ctx context.Context, cluster *Cluster, isOnly bool) clusterResponse[A] {
	s := clusterResponse[A]{cluster: cluster}
	err := p.target.runAttempt(ctx, cluster, routedRequest{path: cmp.Or(p.prefix, routes.Root)}, func(ctx context.Context) (err error) {
		s.response, err = p.fetch(ctx, cluster, isOnly)
		return err
	})
	if err == nil {
		s.table, err = cluster.parseRouteTable(s.response.GetReadInfo().GetRoutes())
	}
	s.err = cluster.annotateError(err)
	return s
}

// mergeRoutes merges the responses' routing tables into latest, since any single table may be partly
// outdated. If the responses contradict the client's table, the merged routes replace it.
func (p prefixRead[A]) mergeRoutes(r *router, latest routes.Routes, responses []clusterResponse[A]) routes.Routes {
	merged := routes.Table{Active: true}
	outdated := false
	for _, s := range responses {
		if s.table != nil {
			latest = latest.Merge(s.table.Routes)
			merged.Federation, merged.Clusters = s.table.Federation, merged.Clusters.Merge(s.table.Clusters...)
			outdated = outdated || !tableMatchesRoutes(r.routes(), cmp.Or(p.prefix, routes.Root), s.cluster.Name(), s.table)
		}
	}
	if merged.Federation != "" {
		merged.Routes = latest
		r.mergeTable(&merged, outdated)
	}
	return latest
}

// owningClusterResponses returns one response for each cluster that owns paths under prefix. It returns nil if a
// response is missing or its routing table disagrees with the given routes.
func owningClusterResponses[A clientapi.ReadResponse](
	all routes.Routes, prefix string, responses []clusterResponse[A],
) (complete []clusterResponse[A]) {
	if len(responses) == 1 && responses[0].err == nil && responses[0].table.ServesPrefix(prefix) {
		return responses
	}
	for _, owner := range all.ForPrefix(prefix).Owners() {
		i := slices.IndexFunc(responses, func(s clusterResponse[A]) bool { return s.cluster.Name() == owner })
		if i < 0 || responses[i].err != nil || !tableMatchesRoutes(all, prefix, owner, responses[i].table) {
			return nil
		}
		complete = append(complete, responses[i])
	}
	return complete
}

// mergedReadInfo returns the ReadInfo for responses[i], with Clusters populated if there are several.
func mergedReadInfo[A clientapi.ReadResponse](responses []clusterResponse[A], i int) ReadInfo {
	read := responses[i].cluster.logID().toReadInfo(responses[i].response.GetReadInfo())
	if len(responses) > 1 {
		for _, s := range responses {
			read.Clusters = append(read.Clusters, s.cluster.logID().toReadInfo(s.response.GetReadInfo()))
		}
	}
	return read
}

// forEachCluster calls do concurrently for each cluster and waits for all calls. clusters must not be empty.
func forEachCluster(clusters []*Cluster, do func(i int, cluster *Cluster)) {
	var calls sync.WaitGroup
	for i := 1; i < len(clusters); i++ {
		calls.Go(func() { do(i, clusters[i]) })
	}
	do(0, clusters[0])
	calls.Wait()
}

// pathItem is an item in a listing sorted by path.
type pathItem interface{ GetPath() string }

// GetReadInfo implements clientapi.ReadResponse.
func (p listPage[T]) GetReadInfo() *lockstepv1.ReadInfo { return p.readInfo }

// listByPath is like newPagedList, but merges the pages of all clusters that have paths at or below the
// source's prefix.
func listByPath[T pathItem, U any](
	ctx context.Context, source prefixRead[listPage[T]], convert func(logID, T) U,
	fetch func(ctx context.Context, cluster *Cluster, last T) (listPage[T], error),
) *List[U] {
	var read ReadInfo
	return newList(func(yield func(U, error) bool) {
		m := &mergedPages[T]{source: source}
		m.source.fetch = func(ctx context.Context, cluster *Cluster, _ bool) (listPage[T], error) {
			return fetch(ctx, cluster, m.lastItem)
		}
		err := m.fetchAllPages(ctx)
		for err == nil {
			i := clientapi.IndexOfSmallestHead(m.unreadItems, func(a, b T) int { return strings.Compare(a.GetPath(), b.GetPath()) })
			read = m.readInfos[max(i, 0)]
			if i < 0 {
				return
			}
			m.lastItem, m.unreadItems[i] = m.unreadItems[i][0], m.unreadItems[i][1:]
			if !yield(convert(logID{Cluster: read.Cluster, Epoch: read.Position.logID().Epoch}, m.lastItem), nil) {
				return
			}
			if len(m.unreadItems[i]) == 0 && m.pages[i].response.hasMore {
				err = m.fetchNextPage(ctx, i)
			}
		}
		var none U
		yield(none, err)
	}, &read)
}

// mergedPages holds each cluster's current page of a list that spans several clusters.
type mergedPages[T pathItem] struct {
	// source fetches the items after lastItem.
	source   prefixRead[listPage[T]]
	lastItem T
	// pages, unreadItems and readInfos are parallel slices.
	pages       []clusterResponse[listPage[T]]
	unreadItems [][]T
	readInfos   []ReadInfo
}

func (m *mergedPages[T]) fetchAllPages(ctx context.Context) (err error) {
	m.pages, err = m.source.readAll(ctx)
	m.unreadItems = nil
	for _, p := range m.pages {
		m.unreadItems = append(m.unreadItems, p.response.items)
	}
	m.updateReadInfos()
	return err
}

// fetchNextPage fetches the next page from one cluster. If that cluster has gained or lost paths, it
// refetches from all clusters.
func (m *mergedPages[T]) fetchNextPage(ctx context.Context, i int) error {
	if len(m.pages) == 1 {
		return m.fetchAllPages(ctx)
	}
	t, prefix, old := m.source.target, cmp.Or(m.source.prefix, routes.Root), m.pages[i]
	ctx, cancel := m.source.options.withPageTimeout(ctx, old.cluster)
	defer cancel()
	next := m.source.readCluster(ctx, old.cluster, false /* isOnly */)
	if next.err != nil && !t.followMove(ctx, old.cluster, prefix, next.err) {
		return next.err
	}
	if next.err != nil || !tableMatchesRoutes(old.table.Routes, prefix, old.cluster.Name(), next.table) {
		return m.fetchAllPages(ctx)
	}
	m.pages[i], m.unreadItems[i] = next, next.response.items
	m.updateReadInfos()
	return nil
}

func (m *mergedPages[T]) updateReadInfos() {
	more := slices.ContainsFunc(m.pages, func(p clusterResponse[listPage[T]]) bool { return p.response.hasMore })
	m.readInfos = make([]ReadInfo, len(m.pages))
	for i := range m.readInfos {
		m.readInfos[i] = mergedReadInfo(m.pages, i)
		m.readInfos[i].More = more
	}
}
