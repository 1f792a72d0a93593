package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/engine/routes"
)

// Federated reports whether a node has said that the cluster belongs to a federation, in which each path has one of several clusters.
func (c *Client) Federated() bool { return c.federated.Load() }

// For returns a client for the cluster that serves a path now. Open explicit sessions on it, because a session belongs to one cluster.
// Their requests fail with [ReasonMoved] once the path has moved: call For again then. In a federation, each call takes one request.
//
// The returned client is bound to its cluster: it follows no routes, its listings have only the paths of that cluster, and its own For
// and Clusters return itself. It shares the connections of c, and its Close does nothing.
//
// For returns [ErrUnavailable] if the owner does not answer in time, or if there is none ([ReasonMoving]).
func (c *Client) For(ctx context.Context, path string) (*Client, error) {
	if !c.routing() || !c.router.active() {
		return c.one, nil
	}
	var owner *Client
	err := c.route(ctx, routed{op: "find the cluster of", path: path}, func(ctx context.Context, one *Client, _ time.Duration) error {
		owner = one
		return one.checkServes(ctx, path)
	})
	if err != nil {
		return nil, err
	}
	return owner, nil
}

// checkServes asks the client's own cluster for its table, and returns the refusal that a read of the path would get.
func (c *Client) checkServes(ctx context.Context, path string) error {
	table, err := c.readTable(ctx)
	switch {
	case err != nil || table.Serves(path):
		return err
	case !table.Confirmed:
		return &Error{Err: ErrUnavailable, Reason: ReasonMoving, Limit: unconfirmed, Detail: detailUnconfirmed}
	case table.Routes.IsSpread(path):
		return nil
	}
	return &Error{Err: ErrInvalid, Reason: ReasonMoved, Limit: table.Routes.Find(path).Cluster}
}

const detailUnconfirmed = "the cluster is new, wiped or restored: run `lockstep routes sync`"

// Clusters returns a client for each cluster of the federation, ordered by [Client.Cluster], for what each has of its own: sessions,
// nodes and the audit log. Without a federation there is one. They are bound like the result of For, and connect in the background.
//
// The list comes from the first cluster that answers. Clusters returns [ErrUnavailable] if none does.
func (c *Client) Clusters(ctx context.Context) ([]*Client, error) {
	r := c.router
	if !c.routing() || !r.active() {
		return []*Client{c.one}, nil
	}
	known, err := r.clients(r.clusters().Names())
	if err != nil {
		return nil, withOp("list clusters", "", err)
	}
	first, errs := r.race(ctx, known, func(ctx context.Context, i int) error {
		table, err := known[i].readTable(ctx)
		if table == nil {
			return err
		}
		r.learn(table, false /* prefer */)
		if len(known) > 1 && (!table.Confirmed || table.Self().State() == routes.Removed) {
			return errRerouted // others know better
		}
		return nil
	})
	if first < 0 && !slices.ContainsFunc(errs, func(err error) bool { return errors.Is(err, errRerouted) }) {
		return nil, errs[0]
	}
	all, err := r.clients(r.clusters().Names())
	return all, withOp("list clusters", "", err)
}

// race calls try for all clients at once, and returns the index of one that has succeeded. It cancels the others then. If
// all fail, it returns -1 and their errors. The error of a silent cluster that has left the federation is errRerouted.
func (r *router) race(ctx context.Context, clients []*Client, try func(ctx context.Context, i int) error) (first int, errs []error) {
	ctx, finish := context.WithCancel(ctx)
	defer finish()
	errs = make([]error, len(clients))
	inParallel(clients, func(i int, one *Client) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer r.track(&pendingRequest{at: one, needed: func() bool { return !r.isRemoved(one) }, interrupt: cancel})()
		switch err := try(ctx, i); {
		case err == nil:
			finish()
		case r.isRemoved(one):
			errs[i] = errRerouted
		default:
			errs[i] = one.blame(err)
		}
	})
	return slices.Index(errs, nil), errs
}

// In returns the client of the cluster that a listing or an event names. It is bound like the result of For. The empty name stands for
// the cluster of c. In sends nothing, and returns [ErrInvalid] with [ReasonWrongCluster] for a name that c has not heard of.
func (c *Client) In(cluster string) (*Client, error) {
	switch {
	case cluster == "" || cluster == c.Cluster():
		return c.one, nil
	case c.router == nil:
		return nil, errUnknownCluster(cluster)
	}
	return c.router.client(cluster)
}

// find is like In, but looks for a cluster that has been added lately.
func (c *Client) find(ctx context.Context, cluster string) (*Client, error) {
	if one, err := c.In(cluster); err == nil || !c.routing() {
		return one, err
	}
	c.router.refresh(ctx, c.one, func() bool { return c.router.table.Load() == nil })
	if _, err := c.Clusters(ctx); err != nil {
		return nil, err
	}
	return c.In(cluster)
}

// Client returns the client of the session's cluster. It is bound like the result of [Client.For].
func (s *Session) Client() *Client { return s.client }
