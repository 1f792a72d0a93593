package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/api/routes"
	"lockstep/internal/clientapi"
)

// Client is a connection to Lockstep. In a federation, where paths are sharded across clusters, it
// routes each request to the [Cluster] that owns the path. A Client is safe for concurrent use.
type Client struct {
	apiHandle[internalAPI]

	home         *Cluster
	router       *router
	closeOnce    sync.Once
	isClosed     atomic.Bool
	stateMonitor stateMonitor
}

// newClient is like [Open], but uses the network, clocks and random source in deps. It does not open sockets
// or files itself, which makes it suitable for tests and simulation.
//
// It blocks until a node responds, unless Config.BackgroundConnect is set. It fails without retrying if
// every node rejects the client. It returns the same errors as Open.
func newClient(ctx context.Context, cfg clientapi.Config, deps clientapi.Deps) (*Client, error) {
	if err := errors.Join(validateConfig(cfg), validateDeps(deps)); err != nil {
		return nil, err
	}
	home := newCluster(cfg, deps)
	c := &Client{home: home, router: &router{home: home, firstTableCh: make(chan struct{})}}
	c.apiHandle = clientapi.NewInternalAPIHandle(internalAPI{target: c, cluster: home})
	if deps.MeterProvider != nil {
		var err error
		home.metrics, err = newClientMetrics(deps.MeterProvider, c)
		if err != nil {
			return nil, &Error{Op: opOpen, Err: ErrInvalid, Detail: "failed to create the metrics", Cause: err}
		}
	}
	c.router.attachCluster(home)
	home.start()
	if cfg.BackgroundConnect {
		return c, nil
	}
	if err := c.awaitFirstConnection(ctx); err != nil {
		c.Close()
		return nil, err
	}
	if r := c.router; r.needsTable() {
		r.reloadTable(ctx, home, r.needsTable)
	}
	return c, nil
}

// awaitFirstConnection blocks until the first connection is established or another cluster in the
// federation responds.
func (c *Client) awaitFirstConnection(ctx context.Context) error {
	if c.home.cfg.RequestTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = c.home.withTimeout(ctx, c.home.cfg.RequestTimeout)
		defer cancel()
	}
	var last error
	for {
		select {
		case <-c.router.firstTableCh:
			return nil
		case <-c.home.links[0].connectedCh:
			return nil
		case round := <-c.home.links[0].dialFailureCh:
			if round.isPermanent {
				return withOp(opOpen, "", round.err)
			}
			last = round.err
		case <-ctx.Done():
			if last == nil {
				last = fmt.Errorf("no response from %s: %w", strings.Join(c.home.currentEndpoints(), ", "), context.Cause(ctx))
			}
			return withOp(opOpen, "", newUnavailableError(last))
		}
	}
}

// Do acquires the lock at path, calls fn, and releases the lock, even if fn panics. The context passed
// to fn is canceled when ctx is done or the grant becomes invalid (see [Grant.Context]).
//
// The client keeps the lock until fn returns, even after a loss, a revocation or [Client.Close], and
// logs a warning if that takes longer than the stop margin. Another holder can only start earlier if
// the session expires, the hold limit is reached, or an operator releases the lock immediately.
//
// Do is not reentrant, and calls in the same process exclude each other. If fn uses its context to
// request a conflicting lock (the same path, an ancestor or a descendant) from this client, the
// request fails with [ErrInvalid] instead of deadlocking. Pass [Within] to nested calls so that they
// share the grant's owner and are covered by deadlock detection.
//
// To start work that acquires the lock after fn returns, use a context that is not derived from fn's.
// context.WithoutCancel also works, but adding a timeout to it makes the call look nested again, so
// use [WithWait] to limit the wait.
//
// If the lock cannot be acquired, Do returns the same errors as [Client.Acquire] without calling fn.
// Otherwise it returns the error from fn, joined with any release error and with [ErrLost] if the lock
// was lost while fn was running.
func (c *Client) Do(ctx context.Context, path string, fn func(ctx context.Context, g *Grant) error, opts ...LockOption) error {
	g, err := routeAcquire(ctx, c, path, withReleasedByDo(opts))
	if err != nil {
		return err
	}
	return runAndRelease(ctx, g, fn)
}

// Acquire blocks until the lock at path is granted, ctx is done, or the [WithWait] limit is reached.
// The caller must release the grant, even after a loss: the client keeps the lock until then.
//
// If a valid grant is garbage collected without being released, the client logs a warning and the lock
// remains held. If a lost grant is, the client releases it, but not before the stop margin has ended.
//
// Each call has a separate owner, so calls in the same process exclude each other unless they are
// nested with [Within]. Calls for the same path are queued in the order they were made, except
// that consecutive shared calls are sent together.
//
// Acquire and Do use the client's default session, which is opened on first use and replaced if it
// expires. Acquire returns the same errors as [Lock.Acquire], except that it retries if the session
// expires while waiting.
func (c *Client) Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error) {
	return routeAcquire(ctx, c, path, opts)
}

// Close invalidates all grants and closes the client's connections. It always returns nil.
//
// A running Do function keeps its lock until it returns. Grants from Acquire stay held until they are
// released or the stop margin (4s by default) elapses. Close waits at most that margin, and only for
// work that it can signal to stop: Do functions, election terms, and grants whose Context method was
// called. If it is called from a Do function, it does not wait for any work.
//
// The remaining locks are released in the background, or expire with their session if
// the process exits first. Explicit sessions without a running Do function expire after their TTL.
func (c *Client) Close() error {
	isAwaited, wasClosed := (*Grant).hasCancelableWork, c.isClosed.Swap(true)
	switch {
	case isInsideDo():
		if wasClosed {
			return nil // the earlier call may be waiting for the caller
		}
		isAwaited = func(*Grant) bool { return false }
	case c.home.deps.OnClosed == nil:
		isAwaited = (*Grant).blocksSessionEnd
	}
	c.closeOnce.Do(func() {
		c.stateMonitor.setState(StateClosed)
		c.home.metrics.close()
		c.router.close(isAwaited)
	})
	return nil
}

// Home returns the cluster that the client was configured to connect to. Outside a federation, it is
// the only cluster.
func (c *Client) Home() *Cluster { return c.home }

// NewOwner returns a unique owner ID for use with [WithOwner]. Reuse the ID when retrying after
// [ReasonDeadlock]. Deadlocks are resolved in favor of older owners, so the retry eventually succeeds.
func (c *Client) NewOwner() OwnerID { return c.home.newOwner() }

// Federated reports whether the cluster is known to be part of a federation.
func (c *Client) Federated() bool { return c.home.isFederated.Load() }

// ClusterFor returns the cluster that currently owns path. Use it to open an explicit session, which is tied
// to one cluster. If the path later moves, the session's requests fail with [ReasonMoved] and the
// caller should call it again. In a federation, each call makes a request to the server.
//
// It returns [ErrUnavailable] if the owner does not respond in time or the path currently has no
// owner ([ReasonMoving]).
func (c *Client) ClusterFor(ctx context.Context, path string) (*Cluster, error) {
	if !c.router.needsRouting() {
		return c.home, nil
	}
	var owner *Cluster
	err := routeRequest(ctx, c, routedRequest{op: "locate", path: path}, func(ctx context.Context, cluster *Cluster, _ time.Duration) error {
		owner = cluster
		return cluster.checkOwnsPath(ctx, path)
	})
	if err != nil {
		return nil, err
	}
	return owner, nil
}

// checkOwnsPath fetches the cluster's routing table and returns an error if the cluster would reject a
// read of path.
func (c *Cluster) checkOwnsPath(ctx context.Context, path string) error {
	table, err := c.fetchRouteTable(ctx)
	switch {
	case err != nil || table.ServesPath(path):
		return err
	case !table.Active:
		return &Error{Err: ErrUnavailable, Reason: ReasonMoving, isClusterInactive: true, Detail: routes.ClusterInactiveMessage}
	case table.Routes.IsSpread(path):
		return nil
	case table.IsMoveTarget(table.Routes.Find(path)):
		return &Error{Err: ErrUnavailable, Reason: ReasonMoving}
	}
	return &Error{Err: ErrInvalid, Reason: ReasonMoved, OwningCluster: table.Routes.Find(path).Cluster}
}

// Clusters returns all clusters in the federation, sorted by name. Use it to access per-cluster state
// such as sessions, nodes and the audit log. Outside a federation, it returns only the home cluster.
// Connections are established in the background.
//
// The list comes from the first cluster to respond. If none responds, Clusters returns [ErrUnavailable].
func (c *Client) Clusters(ctx context.Context) ([]*Cluster, error) {
	r := c.router
	if !r.needsRouting() {
		return []*Cluster{c.home}, nil
	}
	known, err := r.getOrDialClusters(r.clusters().Names())
	if err != nil {
		return nil, withOp("list clusters", "", err)
	}
	first, errs := r.tryClustersInParallel(ctx, known, func(ctx context.Context, i int) error {
		table, err := known[i].fetchRouteTable(ctx)
		if table == nil {
			return err
		}
		r.mergeTable(table, false /* prefer */)
		if len(known) > 1 && (!table.Active || table.IsClusterRemoved()) {
			return errRerouted // prefer a table from an active cluster
		}
		return nil
	})
	if first < 0 && !slices.ContainsFunc(errs, func(err error) bool { return errors.Is(err, errRerouted) }) {
		return nil, errs[0]
	}
	all, err := r.getOrDialClusters(r.clusters().Names())
	return all, withOp("list clusters", "", err)
}

// tryClustersInParallel calls try on all clusters concurrently. When a call succeeds, it cancels the rest and returns
// its index. If all calls fail, it returns -1 and their errors, using errRerouted for clusters that
// have left the federation.
func (r *router) tryClustersInParallel(ctx context.Context, clusters []*Cluster, try func(ctx context.Context, i int) error) (first int,
	errs []error,
) {
	ctx, finish := context.WithCancel(ctx)
	defer finish()
	errs = make([]error, len(clusters))
	forEachCluster(clusters, func(i int, cluster *Cluster) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer r.trackRequest(&pendingRequest{cluster: cluster, isStillRouted: func() bool { return !r.isRemoved(cluster) }, interrupt: cancel})()
		switch err := try(ctx, i); {
		case err == nil:
			finish()
		case r.isRemoved(cluster):
			errs[i] = errRerouted
		default:
			errs[i] = cluster.annotateError(err)
		}
	})
	return slices.Index(errs, nil), errs
}

// ClusterByName returns the cluster with the given name, as reported in a listing or event. An empty
// name selects the home cluster. It does not contact the server. It returns [ErrInvalid] with
// [ReasonWrongCluster] if the name is unknown.
func (c *Client) ClusterByName(cluster string) (*Cluster, error) {
	return c.router.getOrDialCluster(cluster)
}

// Cluster returns the cluster that the session belongs to.
func (s *Session) Cluster() *Cluster { return s.cluster }
