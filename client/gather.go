package client

import (
	"cmp"
	"context"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/routes"
)

// readAnswer is the answer to a read of a prefix.
type readAnswer interface{ GetInfo() *lockstepv1.ReadInfo }

// share is one cluster's answer to a read of a prefix.
type share[A readAnswer] struct {
	from   *Client
	answer A
	// table says which paths the answer covers. It is nil if the cluster serves the whole prefix.
	table *routes.Table
	err   error
}

// gathering is a read of a prefix whose paths may belong to several clusters.
type gathering[A readAnswer] struct {
	client     *Client
	op, prefix string
	options    readOptions
	// fetch asks one cluster. alone is set if no other is asked. Calls may be concurrent.
	fetch func(ctx context.Context, one *Client, alone bool) (A, error)
}

// gather returns answers that cover each path of the prefix exactly once. It asks again if a range moves between two answers.
func (g gathering[A]) gather(ctx context.Context) ([]share[A], error) {
	c, prefix := g.client, cmp.Or(g.prefix, routes.Root)
	ctx, cancel := g.options.limit(ctx, c)
	defer cancel()
	q := routed{op: g.op, path: g.prefix, began: c.mono().Now()}
	var latest routes.Routes
	for {
		owners, err := c.owners(prefix)
		if err != nil {
			return nil, withOp(g.op, g.prefix, err)
		}
		shares := make([]share[A], len(owners))
		inParallel(owners, func(i int, one *Client) { shares[i] = g.ask(ctx, one, len(owners) == 1) })
		if !c.routing() && shares[0].err == nil {
			return shares, nil
		}
		latest = g.learn(latest, shares)
		if complete := covering(latest, prefix, shares); complete != nil {
			return complete, nil
		}
		var why error = errRerouted
		for _, s := range shares {
			if s.err != nil && !c.follow(ctx, s.from, prefix, s.err) {
				return nil, s.err
			}
			why = cmp.Or(s.err, why)
		}
		if err := q.pause(ctx, c, why); err != nil {
			return nil, err
		}
	}
}

// owners returns the clients to which the table sends the paths at and below a prefix.
func (c *Client) owners(prefix string) ([]*Client, error) {
	if !c.routing() {
		return []*Client{c.one}, nil
	}
	return c.router.clients(c.router.routes().Below(prefix).Owners())
}

func (g gathering[A]) ask(ctx context.Context, one *Client, alone bool) share[A] {
	s := share[A]{from: one}
	err := g.client.attempt(ctx, one, routed{path: cmp.Or(g.prefix, routes.Root)}, func(ctx context.Context) (err error) {
		s.answer, err = g.fetch(ctx, one, alone)
		return err
	})
	if err == nil {
		s.table, err = one.parseTable(s.answer.GetInfo().GetRoutes())
	}
	s.err = one.blame(err)
	return s
}

// learn merges the tables of answers into the routes from earlier ones. No single table need be right about all clusters. If the answers
// contradict the client's table, it adopts the result.
func (g gathering[A]) learn(latest routes.Routes, shares []share[A]) routes.Routes {
	r := g.client.router
	merged := routes.Table{Confirmed: true}
	outdated := false
	for _, s := range shares {
		if s.table != nil {
			latest = latest.Merge(s.table.Routes)
			merged.Federation, merged.Clusters = s.table.Federation, merged.Clusters.Merge(s.table.Clusters...)
			outdated = outdated || !agrees(r.routes(), cmp.Or(g.prefix, routes.Root), s.from.Cluster(), s.table)
		}
	}
	if merged.Federation != "" {
		merged.Routes = latest
		r.learn(&merged, outdated)
	}
	return latest
}

// covering returns the answers of the owners of a prefix, or nil unless each has answered for exactly its paths.
func covering[A readAnswer](all routes.Routes, prefix string, shares []share[A]) (complete []share[A]) {
	if len(shares) == 1 && shares[0].err == nil && shares[0].table.ServesAll(prefix) {
		return shares
	}
	for _, owner := range all.Below(prefix).Owners() {
		i := slices.IndexFunc(shares, func(s share[A]) bool { return s.from.Cluster() == owner })
		if i < 0 || shares[i].err != nil || !agrees(all, prefix, owner, shares[i].table) {
			return nil
		}
		complete = append(complete, shares[i])
	}
	return complete
}

// readOf returns the ReadInfo of one answer, with those of all as its parts if there are several.
func readOf[A readAnswer](shares []share[A], i int) ReadInfo {
	read := shares[i].from.origin().readInfo(shares[i].answer.GetInfo())
	if len(shares) > 1 {
		for _, s := range shares {
			read.Parts = append(read.Parts, s.from.origin().readInfo(s.answer.GetInfo()))
		}
	}
	return read
}

// inParallel calls do for each of at least one client, and waits for all calls.
func inParallel(clients []*Client, do func(i int, one *Client)) {
	var calls sync.WaitGroup
	for i := 1; i < len(clients); i++ {
		calls.Go(func() { do(i, clients[i]) })
	}
	do(0, clients[0])
	calls.Wait()
}

// firstOf returns the index of the list whose first item comes first, or -1 if all are empty.
func firstOf[T any](lists [][]T, compare func(a, b T) int) int {
	first := -1
	for i, items := range lists {
		if len(items) > 0 && (first < 0 || compare(items[0], lists[first][0]) < 0) {
			first = i
		}
	}
	return first
}
