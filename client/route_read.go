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

// share is one cluster's response to a read of a prefix.
type share[A clientapi.Response] struct {
	from     *Cluster
	response A
	// table is the cluster's routing table, which determines the paths included in the response. It is
	// nil if the cluster serves the whole prefix.
	table *routes.Table
	err   error
}

// prefixRead is a prefix read that may span several clusters.
type prefixRead[A clientapi.Response] struct {
	target     Target
	op, prefix string
	options    readOptions
	// fetch reads from one cluster and may be called concurrently. alone is true if it is the only
	// cluster being read.
	fetch func(ctx context.Context, cluster *Cluster, alone bool) (A, error)
}

// gather returns one response per owning cluster, or a single response if the target is a Cluster.
func (g prefixRead[A]) gather(ctx context.Context) ([]share[A], error) {
	ctx, cancel := g.options.limit(ctx, g.target.homeCluster())
	defer cancel()
	if c, is := g.target.(*Client); is {
		return g.gatherFromOwners(ctx, c)
	}
	var s share[A]
	err := route(ctx, g.target, routed{op: g.op, path: g.prefix}, func(ctx context.Context, cluster *Cluster, _ time.Duration) error {
		s = g.ask(ctx, cluster, true /* alone */)
		return s.err
	})
	if err != nil {
		return nil, err
	}
	return []share[A]{s}, nil
}

// gatherFromOwners reads from every cluster that owns paths under the prefix. It retries if a range
// moves between two of the reads, so that no path is missed or duplicated.
func (g prefixRead[A]) gatherFromOwners(ctx context.Context, c *Client) ([]share[A], error) {
	prefix := cmp.Or(g.prefix, routes.Root)
	q := routed{op: g.op, path: g.prefix, began: c.home.mono().Now()}
	var latest routes.Routes
	for {
		owners, err := c.router.clustersNamed(c.router.routes().Below(prefix).Owners())
		if err != nil {
			return nil, withOp(g.op, g.prefix, err)
		}
		shares := make([]share[A], len(owners))
		inParallel(owners, func(i int, cluster *Cluster) { shares[i] = g.ask(ctx, cluster, len(owners) == 1) })
		latest = g.learn(c.router, latest, shares)
		if complete := covering(latest, prefix, shares); complete != nil {
			return complete, nil
		}
		var why error = errRerouted
		for _, s := range shares {
			if q.expiredWhileUnserved(ctx, s.err) {
				return nil, q.unserved(ctx, q.last)
			}
			if s.err != nil && !c.follow(ctx, s.from, prefix, s.err) {
				return nil, s.err
			}
			why = cmp.Or(s.err, why)
		}
		if err := q.pause(ctx, c.home, why); err != nil {
			return nil, err
		}
	}
}

func (g prefixRead[A]) ask(ctx context.Context, cluster *Cluster, alone bool) share[A] {
	s := share[A]{from: cluster}
	err := g.target.attempt(ctx, cluster, routed{path: cmp.Or(g.prefix, routes.Root)}, func(ctx context.Context) (err error) {
		s.response, err = g.fetch(ctx, cluster, alone)
		return err
	})
	if err == nil {
		s.table, err = cluster.parseTable(s.response.GetReadInfo().GetRoutes())
	}
	s.err = cluster.annotateError(err)
	return s
}

// learn merges the responses' routing tables into latest, since any single table may be partly
// outdated. If the responses contradict the client's table, the merged routes replace it.
func (g prefixRead[A]) learn(r *router, latest routes.Routes, shares []share[A]) routes.Routes {
	merged := routes.Table{Active: true}
	outdated := false
	for _, s := range shares {
		if s.table != nil {
			latest = latest.Merge(s.table.Routes)
			merged.Federation, merged.Clusters = s.table.Federation, merged.Clusters.Merge(s.table.Clusters...)
			outdated = outdated || !agrees(r.routes(), cmp.Or(g.prefix, routes.Root), s.from.Name(), s.table)
		}
	}
	if merged.Federation != "" {
		merged.Routes = latest
		r.learn(&merged, outdated)
	}
	return latest
}

// covering returns one response for each cluster that owns paths under prefix. It returns nil if a
// response is missing or its routing table disagrees with the given routes.
func covering[A clientapi.Response](all routes.Routes, prefix string, shares []share[A]) (complete []share[A]) {
	if len(shares) == 1 && shares[0].err == nil && shares[0].table.ServesAll(prefix) {
		return shares
	}
	for _, owner := range all.Below(prefix).Owners() {
		i := slices.IndexFunc(shares, func(s share[A]) bool { return s.from.Name() == owner })
		if i < 0 || shares[i].err != nil || !agrees(all, prefix, owner, shares[i].table) {
			return nil
		}
		complete = append(complete, shares[i])
	}
	return complete
}

// readOf returns the ReadInfo for shares[i], with Parts populated if there are several shares.
func readOf[A clientapi.Response](shares []share[A], i int) ReadInfo {
	read := shares[i].from.origin().readInfo(shares[i].response.GetReadInfo())
	if len(shares) > 1 {
		for _, s := range shares {
			read.Clusters = append(read.Clusters, s.from.origin().readInfo(s.response.GetReadInfo()))
		}
	}
	return read
}

// inParallel calls do concurrently for each cluster and waits for all calls. clusters must not be empty.
func inParallel(clusters []*Cluster, do func(i int, cluster *Cluster)) {
	var calls sync.WaitGroup
	for i := 1; i < len(clusters); i++ {
		calls.Go(func() { do(i, clusters[i]) })
	}
	do(0, clusters[0])
	calls.Wait()
}

// pathItem is an item in a listing sorted by path.
type pathItem interface{ GetPath() string }

// GetReadInfo implements clientapi.Response.
func (p page[T]) GetReadInfo() *lockstepv1.ReadInfo { return p.read }

// listByPath is like paged, but merges the pages of all clusters that have paths at or below prefix.
func listByPath[T pathItem, U any](
	ctx context.Context, source prefixRead[page[T]], convert func(origin, T) U,
	fetch func(ctx context.Context, cluster *Cluster, last T) (page[T], error),
) *List[U] {
	l := new(List[U])
	l.items = func(yield func(U, error) bool) {
		m := &mergedPages[T]{source: source}
		m.source.fetch = func(ctx context.Context, cluster *Cluster, _ bool) (page[T], error) {
			return fetch(ctx, cluster, m.last)
		}
		err := m.begin(ctx)
		for err == nil {
			i := clientapi.FirstOf(m.unread, func(a, b T) int { return strings.Compare(a.GetPath(), b.GetPath()) })
			l.read = m.reads[max(i, 0)]
			if i < 0 {
				return
			}
			m.last, m.unread[i] = m.unread[i][0], m.unread[i][1:]
			if !yield(convert(origin{Cluster: l.read.Cluster, Epoch: l.read.Position.origin().Epoch}, m.last), nil) {
				return
			}
			if len(m.unread[i]) == 0 && m.pages[i].response.more {
				err = m.refill(ctx, i)
			}
		}
		var none U
		yield(none, err)
	}
	return l
}

// mergedPages holds each cluster's current page of a list that spans several clusters.
type mergedPages[T pathItem] struct {
	// source fetches the items after last.
	source prefixRead[page[T]]
	last   T
	// pages, unread and reads are parallel slices.
	pages  []share[page[T]]
	unread [][]T
	reads  []ReadInfo
}

// begin fetches a page from each cluster that owns paths under the prefix.
func (m *mergedPages[T]) begin(ctx context.Context) (err error) {
	m.pages, err = m.source.gather(ctx)
	m.unread = nil
	for _, p := range m.pages {
		m.unread = append(m.unread, p.response.items)
	}
	m.describe()
	return err
}

// refill fetches the next page from one cluster. If that cluster has gained or lost paths, it
// refetches from all clusters.
func (m *mergedPages[T]) refill(ctx context.Context, i int) error {
	if len(m.pages) == 1 {
		return m.begin(ctx)
	}
	t, prefix, old := m.source.target, cmp.Or(m.source.prefix, routes.Root), m.pages[i]
	ctx, cancel := m.source.options.limit(ctx, old.from)
	defer cancel()
	next := m.source.ask(ctx, old.from, false /* alone */)
	if next.err != nil && !t.follow(ctx, old.from, prefix, next.err) {
		return next.err
	}
	if next.err != nil || !agrees(old.table.Routes, prefix, old.from.Name(), next.table) {
		return m.begin(ctx)
	}
	m.pages[i], m.unread[i] = next, next.response.items
	m.describe()
	return nil
}

func (m *mergedPages[T]) describe() {
	more := slices.ContainsFunc(m.pages, func(p share[page[T]]) bool { return p.response.more })
	m.reads = make([]ReadInfo, len(m.pages))
	for i := range m.reads {
		m.reads[i] = readOf(m.pages, i)
		m.reads[i].More = more
	}
}
