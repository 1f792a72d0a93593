package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
)

// invokeUnary submits q, waits for the response, and extracts its body with get.
func invokeUnary[A any](ctx context.Context, l *clusterLink, q *unaryCall, get func(*lockstepv1.NodeFrame) *A) (*A, error) {
	if ctx.Err() != nil {
		return nil, newNotSentError(ctx, q.op, q.path, ErrUnavailable)
	}
	q.setTraceContext(ctx)
	l.submit(&q.rpcCall)
	var r callResult
	select {
	case r = <-q.resultCh:
	case <-ctx.Done():
		r.err = q.noResponseError(contextCause(ctx))
		l.discardCall(&q.rpcCall)
	}
	response, err := decodeResult(q, r, get)
	if r.frame.GetRejection() != nil {
		l.cluster.logID().tagRejection(err)
	}
	// These errors come before deduplication, so they do not show what happened to an earlier attempt.
	if errors.Is(err, ErrNotPermitted) || errors.Is(err, ReasonClosed) {
		err = q.markIfOutcomeUnknown(err)
	}
	return response, err
}

// decodeResult extracts a response body with get, or converts the response to an error.
func decodeResult[A any](q *unaryCall, r callResult, get func(*lockstepv1.NodeFrame) *A) (*A, error) {
	switch response := get(r.frame); {
	case r.err != nil:
		return nil, withOp(q.op, q.path, r.err)
	case r.frame.GetRejection() != nil:
		return nil, newRejectionError(q.op, q.path, r.frame.GetRejection())
	case response == nil:
		return nil, newUnexpectedError(q.op, q.path, r.frame)
	default:
		return response, nil
	}
}

// Validate performs a linearizable read to check that the grant still exists on the server. If it
// returns nil, the lock was held for all work done under the grant before the call. It returns
// [ReasonNotHeld] if the grant no longer exists.
func (g *Grant) Validate(ctx context.Context) error {
	s := g.session
	s.mu.Lock()
	cause, released := s.endCause, g.releaseRequest != nil
	s.mu.Unlock()
	switch {
	case cause != nil:
		return newSessionEndedError("validate", g.Path(), cause)
	case released:
		return &Error{Op: "validate", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: errReleased}
	}
	q := newUnaryCall("validate", g.Path())
	q.session = s
	q.frame.Body = &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
		Session: uint64(s.id), Owner: uint64(g.Owner()), Path: g.Path(), Token: uint64(g.Token()),
	}}
	response, err := invokeUnary(ctx, s.link, q, (*lockstepv1.NodeFrame).GetValidated)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !response.GetHeld() {
		g.grantRecord.markLostLocked(g.grantRecord.newGrantGoneError())
		return &Error{Op: "validate", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld}
	}
	return g.grantRecord.endCause // a loss is final, even while the server still has the grant
}

func (o readOptions) consistency() *lockstepv1.Consistency {
	if o.maxStaleness == nil {
		return nil
	}
	bound := int64(*o.maxStaleness)
	return &lockstepv1.Consistency{MaxStalenessNs: &bound}
}

func newReadOptions(opts []ReadOption) readOptions {
	options := readOptions{pageSize: DefaultPageSize}
	for _, o := range opts {
		o(&options)
	}
	return options
}

// withPageTimeout returns a context that enforces the page timeout, if one is set.
func (o readOptions) withPageTimeout(ctx context.Context, c *Cluster) (context.Context, context.CancelFunc) {
	if o.pageTimeout <= 0 {
		return ctx, func() {}
	}
	return c.withTimeout(ctx, o.pageTimeout)
}

// routeRead sends a read to the cluster that owns path, or to the home cluster if path is empty. It
// extracts the response body with get.
func routeRead[A any](
	ctx context.Context, t Target, op, path string, o readOptions, frame *lockstepv1.ClientFrame, get func(*lockstepv1.NodeFrame) *A,
) (*A, error) {
	response, _, err := routeReadWithCluster(ctx, t, op, path, o, frame, get)
	return response, err
}

// routeReadWithCluster is like routeRead, but also returns the cluster that served the request.
func routeReadWithCluster[A any](
	ctx context.Context, t Target, op, path string, o readOptions, frame *lockstepv1.ClientFrame, get func(*lockstepv1.NodeFrame) *A,
) (response *A, from *Cluster, err error) {
	from = t.homeCluster()
	ctx, cancel := o.withPageTimeout(ctx, from)
	defer cancel()
	if path == "" {
		t = from
	}
	err = routeRequest(ctx, t, routedRequest{op: op, path: path}, func(ctx context.Context, cluster *Cluster, _ time.Duration) (err error) {
		from = cluster
		response, err = readFromCluster(ctx, cluster, op, path, o, frame, get)
		return err
	})
	return response, from, err
}

// readFromCluster sends a read to one cluster. It does not retry if the path is moving to another cluster.
func readFromCluster[A any](
	ctx context.Context, c *Cluster, op, path string, o readOptions, frame *lockstepv1.ClientFrame, get func(*lockstepv1.NodeFrame) *A,
) (*A, error) {
	if o.err == nil {
		o.err = checkString("the path", path)
	}
	if o.err == nil && path != "" && path[0] != '/' {
		o.err = fmt.Errorf("invalid path %q: must start with a slash", path)
	}
	if o.err != nil {
		return nil, &Error{Op: op, Err: ErrInvalid, Detail: o.err.Error()}
	}
	var q *unaryCall
	send := func(l *clusterLink) (*A, error) {
		q = newUnaryCall(op, path)
		q.frame.Body, q.isStaleRead = frame.GetBody(), o.maxStaleness != nil
		if err := l.breaker.check(ctx, op, path, noWaitLimit); err != nil && q.needsLeader() {
			return nil, err
		}
		return invokeUnary(ctx, l, q, get)
	}
	if o.maxStaleness != nil && c.readLink.prefersNearest {
		if response, err := send(c.readLink); !errors.Is(err, ReasonTooStale) {
			return response, err
		}
	}
	response, err := send(c.links[0])
	if errors.Is(err, ReasonTooStale) {
		if f := c.links[0].readFromOtherNodes(ctx, q.responseConn, frame); f != nil {
			return decodeResult(q, callResult{frame: f}, get)
		}
	}
	return response, err
}

// readFromOtherNodes sends a stale read to all nodes except the one that was too stale, and returns the
// first response, or nil. It uses temporary connections, so a link runs one such read at a time.
func (l *clusterLink) readFromOtherNodes(ctx context.Context, stale *conn, frame *lockstepv1.ClientFrame) *lockstepv1.NodeFrame {
	c := l.cluster
	ctx, cancel := c.withTimeout(ctx, cmp.Or(c.cfg.RequestTimeout, statusTimeout))
	defer cancel()
	defer context.AfterFunc(l.cluster.ctx, cancel)()
	select {
	case l.fallbackReadSem <- struct{}{}:
		defer func() { <-l.fallbackReadSem }()
	case <-ctx.Done():
		return nil
	}
	addresses := c.dialCandidates(stale.address)
	responses := make(chan *lockstepv1.NodeFrame, len(addresses))
	for _, address := range addresses {
		go func() { responses <- l.readFromNode(ctx, address, frame) }()
	}
	var first *lockstepv1.NodeFrame
	for range addresses {
		if f := <-responses; f != nil && first == nil {
			first = f
			cancel()
			l.startNodeSearch(stale, nodeSearch{seeksOtherLeader: true}) // so that later reads need no extra connections
		}
	}
	return first
}

// readFromNode sends a read over a temporary connection. It returns nil if the node cannot serve it.
func (l *clusterLink) readFromNode(ctx context.Context, address string, frame *lockstepv1.ClientFrame) *lockstepv1.NodeFrame {
	n, err := l.openConn(ctx, address)
	if err != nil {
		return nil
	}
	defer n.close(errors.New("stale read finished"))
	c := new(rpcCall)
	c.frame.Id, c.frame.Body = 1, frame.GetBody()
	c.setTraceContext(ctx)
	l.mu.Lock()
	l.observeRequestLocked(c, n)
	c.sendCount++
	l.mu.Unlock()
	f, err := n.sendAndReceive(ctx, &c.frame)
	if err != nil {
		return nil
	}
	l.observeResponse(c, n, f)
	if f.GetProblem() != nil {
		return nil
	}
	return f
}

// GetLock returns the state of the lock at path. An unused lock has the state [LockFree].
//
// It returns [ErrNotPermitted] if the client is not allowed to read the lock, whereas ListLocks would
// silently omit the lock. Other errors are the same as for [Client.ListLocks].
func (c *Client) GetLock(ctx context.Context, path string, opts ...ReadOption) (LockInfo, ReadInfo, error) {
	return getLock(ctx, c, path, opts)
}

// GetLock is like [Client.GetLock], but fails with [ReasonMoved] if another cluster owns the lock.
func (c *Cluster) GetLock(ctx context.Context, path string, opts ...ReadOption) (LockInfo, ReadInfo, error) {
	return getLock(ctx, c, path, opts)
}

func getLock(ctx context.Context, t Target, path string, opts []ReadOption) (LockInfo, ReadInfo, error) {
	options := newReadOptions(opts)
	m := &lockstepv1.GetLock{Path: path, Consistency: options.consistency()}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetLock{GetLock: m}}
	response, from, err := routeReadWithCluster(ctx, t, "read", path, options, frame, (*lockstepv1.NodeFrame).GetLockInfo)
	if err != nil {
		return LockInfo{}, ReadInfo{}, err
	}
	lock := LockInfo{Path: path, State: LockFree}
	if response.GetLock() != nil {
		lock = from.logID().toLockInfo(response.GetLock())
	}
	return lock, from.logID().toReadInfo(response.GetReadInfo()), nil
}

// List is a paginated result whose pages are fetched on demand. It is not safe for concurrent use.
type List[T any] clientapi.List[T, ReadInfo]

// newList returns a list of items, which updates readInfo for each page.
func newList[T any](items iter.Seq2[T, error], readInfo *ReadInfo) *List[T] {
	return (*List[T])(clientapi.NewList(items, func() ReadInfo { return *readInfo }))
}

// All returns an iterator over the items. Iteration stops after the first error. Each use of the
// iterator fetches the items again.
func (l *List[T]) All() iter.Seq2[T, error] { return (*clientapi.List[T, ReadInfo])(l).All() }

// Collect returns all items, or the first error.
func (l *List[T]) Collect() ([]T, error) {
	var all []T
	for item, err := range l.All() {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}

// ReadInfo returns the source and freshness of the page containing the most recent item.
func (l *List[T]) ReadInfo() ReadInfo { return (*clientapi.List[T, ReadInfo])(l).ReadInfo() }

type listPage[T any] struct {
	items    []T
	readInfo *lockstepv1.ReadInfo
	hasMore  bool
	logID    logID
}

// newPagedList returns a List backed by fetch, which is called with the last item of the previous page, or
// nil for the first page.
func newPagedList[T any](fetch func(last T) (listPage[T], error)) *List[T] {
	var read ReadInfo
	return newList(func(yield func(T, error) bool) {
		var last T
		for {
			p, err := fetch(last)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			read = p.logID.toReadInfo(p.readInfo)
			read.More = p.hasMore
			for _, last = range p.items {
				if !yield(last, nil) {
					return
				}
			}
			if !p.hasMore || len(p.items) == 0 {
				return
			}
		}
	}, &read)
}

// ListLocks lists the locks at or below prefix, sorted by path. Use "/" to list all locks. Each page
// is linearizable, but the listing as a whole is not a snapshot. In a federation, each lock appears
// once even if paths move during the listing, and errors identify the cluster that failed.
//
// Errors:
//   - [ErrUnavailable]: no node responded in time, or none was fresh enough for [ReadStale] ([ReasonTooStale]).
//   - [ErrInvalid]: the prefix or an option is invalid.
func (c *Client) ListLocks(ctx context.Context, prefix string, opts ...ReadOption) *List[LockInfo] {
	return listLocks(ctx, c, prefix, opts)
}

// ListLocks is like [Client.ListLocks], but only lists locks in this cluster.
func (c *Cluster) ListLocks(ctx context.Context, prefix string, opts ...ReadOption) *List[LockInfo] {
	return listLocks(ctx, c, prefix, opts)
}

func listLocks(ctx context.Context, t Target, prefix string, opts []ReadOption) *List[LockInfo] {
	options := newReadOptions(opts)
	source := prefixRead[listPage[*lockstepv1.Lock]]{target: t, op: "list locks", prefix: prefix, options: options}
	fetch := func(ctx context.Context, cluster *Cluster, last *lockstepv1.Lock) (listPage[*lockstepv1.Lock], error) {
		m := &lockstepv1.ListLocks{Prefix: prefix, Consistency: options.consistency(), Limit: options.pageSize, AfterPath: last.GetPath()}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: m}}
		l, err := readFromCluster(ctx, cluster, source.op, prefix, options, frame, (*lockstepv1.NodeFrame).GetLockList)
		return listPage[*lockstepv1.Lock]{items: l.GetLocks(), readInfo: l.GetReadInfo(), hasMore: l.GetMore()}, err
	}
	return listByPath(ctx, source, logID.toLockInfo, fetch)
}

// ListSessions implements inspect.Client.ListSessions.
func (a internalAPI) ListSessions(ctx context.Context, opts ...ReadOption) *List[*lockstepv1.SessionInfo] {
	c, options := a.cluster, newReadOptions(opts)
	return newPagedList(func(last *lockstepv1.SessionInfo) (listPage[*lockstepv1.SessionInfo], error) {
		m := &lockstepv1.ListSessions{
			Consistency: options.consistency(), Limit: options.pageSize, AfterSession: last.GetSession(), WithoutLeases: options.withoutLeases,
		}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: m}}
		l, err := routeRead(ctx, c, "list sessions", "", options, frame, (*lockstepv1.NodeFrame).GetSessionList)
		return listPage[*lockstepv1.SessionInfo]{l.GetSessions(), l.GetReadInfo(), l.GetMore(), c.logID()}, err
	})
}

// ListRules implements admin.Client.ListRules.
func (a internalAPI) ListRules(ctx context.Context, path string, opts ...ReadOption) *List[*lockstepv1.Rules] {
	options := newReadOptions(opts)
	return newPagedList(func(*lockstepv1.Rules) (listPage[*lockstepv1.Rules], error) {
		m := &lockstepv1.ListRules{Path: path, Consistency: options.consistency()}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListRules{ListRules: m}}
		l, from, err := routeReadWithCluster(ctx, a.target, "list rules", path, options, frame, (*lockstepv1.NodeFrame).GetRuleList)
		return listPage[*lockstepv1.Rules]{items: l.GetRules(), readInfo: l.GetReadInfo(), logID: from.logID()}, err
	})
}

// ListWaiters lists the queued requests at or below prefix, sorted by path and queue position. A multi-lock
// request appears once per lock. If the last request of a page leaves its queue before the next page is
// read, the rest of that queue is omitted. See [Client.ListLocks] for consistency and errors.
func (c *Client) ListWaiters(ctx context.Context, prefix string, opts ...ReadOption) *List[WaiterInfo] {
	return listWaiters(ctx, c, prefix, opts)
}

// ListWaiters is like [Client.ListWaiters], but only lists waiters in this cluster.
func (c *Cluster) ListWaiters(ctx context.Context, prefix string, opts ...ReadOption) *List[WaiterInfo] {
	return listWaiters(ctx, c, prefix, opts)
}

func listWaiters(ctx context.Context, t Target, prefix string, opts []ReadOption) *List[WaiterInfo] {
	options := newReadOptions(opts)
	source := prefixRead[listPage[*lockstepv1.Waiter]]{target: t, op: "list waiters", prefix: prefix, options: options}
	fetch := func(ctx context.Context, cluster *Cluster, last *lockstepv1.Waiter) (listPage[*lockstepv1.Waiter], error) {
		m := &lockstepv1.ListWaiters{
			Prefix: prefix, Consistency: options.consistency(), Limit: options.pageSize, AfterPath: last.GetPath(), AfterWaiter: last.GetWaiter(),
		}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListWaiters{ListWaiters: m}}
		l, err := readFromCluster(ctx, cluster, source.op, prefix, options, frame, (*lockstepv1.NodeFrame).GetWaiterList)
		return listPage[*lockstepv1.Waiter]{items: l.GetWaiters(), readInfo: l.GetReadInfo(), hasMore: l.GetMore()}, err
	}
	return listByPath(ctx, source, logID.toWaiterInfo, fetch)
}
