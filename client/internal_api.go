package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
)

// apiHandle is an alias so that embedding it adds no exported field.
type apiHandle[API any] = clientapi.InternalAPIHandle[API]

// internalAPI is exposed to other packages through clientapi.Of. The op and path arguments of its methods
// appear in error messages.
type internalAPI struct {
	target Target
	// cluster is the target's home cluster.
	cluster *Cluster
	// session is the session for writes, or nil for the default session.
	session *Session
}

// sessionAPI is the internal API of a Session. It sends writes in that session.
type sessionAPI struct{ internalAPI }

func (a sessionAPI) Credential() clientapi.SessionCredential {
	return clientapi.SessionCredential{Session: uint64(a.session.id), Secret: a.session.secret, Cluster: a.FederatedClusterName()}
}

// DisableHoldMargin disables the safety margin on a new session's hold limits. Use it only if the caller
// stops working before HeldUntil, or to test the exact limit.
func (a sessionAPI) DisableHoldMargin() {
	a.session.mu.Lock()
	defer a.session.mu.Unlock()
	a.session.isHoldMarginDisabled = true
}

// Abandon invalidates the session and stops its heartbeats without notifying the server.
func (a sessionAPI) Abandon() {
	a.session.markEnded(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
}

func (a internalAPI) Agent() string { return a.cluster.cfg.Agent }

func (a internalAPI) Host() string { return a.cluster.cfg.Host }

func (a internalAPI) Now() time.Time { return a.cluster.deps.Clocks.Wall() }

func (a internalAPI) ReadInfo(m *lockstepv1.ReadInfo) ReadInfo {
	return a.cluster.logID().toReadInfo(m)
}

func (a internalAPI) LockInfo(m *lockstepv1.Lock) LockInfo { return a.cluster.logID().toLockInfo(m) }

// FederatedClusterName returns the cluster's name, or "" if the cluster is not in a federation.
func (a internalAPI) FederatedClusterName() string { return a.cluster.logID().Cluster }

func (a internalAPI) SetPositionOrigin(p *Position) { a.cluster.logID().tagPosition(p) }

func (a internalAPI) SetGrantOrigin(g *GrantInfo) { a.cluster.logID().tagGrant(g) }

func (a internalAPI) SetWaiterOrigin(w *WaiterInfo) { a.cluster.logID().tagWaiter(w) }

func (a internalAPI) Clock() clockwork.Clock { return a.cluster.clock() }

func (internalAPI) CheckString(op, name, s string) error {
	if err := checkString(name, s); err != nil {
		return newInvalidError(op, "%v", err)
	}
	return nil
}

// Acquire acquires a lock in the default session.
func (a internalAPI) Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error) {
	return routeAcquire(ctx, a.target, path, opts)
}

// WithWaitLimitOf returns an option with the same wait limit as g's lock.
func (internalAPI) WithWaitLimitOf(g *Grant) LockOption {
	return func(o *lockOptions) { o.waitLimit = g.lock.options.waitLimit }
}

// RecipeState returns the cluster's only value of type T, which starts as the zero value. It lets a
// recipe's calls share state.
func (a internalAPI) RecipeState[T any]() *T {
	state, _ := a.cluster.recipeStates.LoadOrStore((*T)(nil), new(T))
	return state.(*T)
}

// EndOnJeopardy marks a grant as lost as soon as its explicit session enters jeopardy, which is how
// grants in the default session behave. It also creates the grant's context, so that Close waits for
// the grant to be released.
func (internalAPI) EndOnJeopardy(g *Grant) {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.grantRecord.endsOnJeopardy = true
	g.grantRecord.contextLocked(g.session.cluster.readClocks())
}

// SurviveJeopardy allows a grant in the default session to recover from jeopardy. The caller must
// release the grant if it is lost.
func (internalAPI) SurviveJeopardy(g *Grant) {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.grantRecord.endsOnJeopardy = false
}

// LossError returns an error if the grant was lost or released, and nil if it is valid or in jeopardy.
func (internalAPI) LossError(g *Grant) error {
	if g.isReleasedOrLost() {
		return cmp.Or[error](g.lossError(), errReleased)
	}
	return g.lossError()
}

func (a internalAPI) ClearValue(ctx context.Context, path string) (err error) {
	if a.session != nil {
		_, err = a.session.SetValue(ctx, path, nil)
	} else {
		_, err = routeSetValue(ctx, a.target, path, nil /* data */, nil /* opts */)
	}
	return err
}

func (a internalAPI) OwningCluster(ctx context.Context, prefix string) (*Cluster, error) {
	c, ok := a.target.(*Client)
	if !ok || len(prefix) <= len(routes.Root) || c.router.routes().IsSpread(prefix) {
		return a.cluster, nil
	}
	return c.ClusterFor(ctx, prefix)
}

func (o readOptions) readParams() clientapi.ReadParams {
	return clientapi.ReadParams{Consistency: o.consistency(), PageSize: o.pageSize, WithoutLeases: o.withoutLeases}
}

// Read sends a read to the home cluster.
func (a internalAPI) Read(
	ctx context.Context, op, path string, opts []ReadOption, build clientapi.ReadRequestBuilder,
) (*lockstepv1.NodeFrame, error) {
	options := newReadOptions(opts)
	return routeRead(ctx, a.cluster, op, path, options, build(options.readParams()), identityFrame)
}

// ReadWithoutReroute is like Read, but does not retry if the path is moving between clusters.
// ReadAcrossClusters handles those retries.
func (a internalAPI) ReadWithoutReroute(
	ctx context.Context, op, path string, opts []ReadOption, build clientapi.ReadRequestBuilder,
) (*lockstepv1.NodeFrame, error) {
	options := newReadOptions(opts)
	return readFromCluster(ctx, a.cluster, op, path, options, build(options.readParams()), identityFrame)
}

// ReadRouted sends a read to the owner of its path, and also returns that cluster.
func (a internalAPI) ReadRouted(
	ctx context.Context, op, path string, opts []ReadOption, build clientapi.ReadRequestBuilder,
) (*lockstepv1.NodeFrame, *Cluster, error) {
	options := newReadOptions(opts)
	return routeReadWithCluster(ctx, a.target, op, path, options, build(options.readParams()), identityFrame)
}

// ReadAcrossClusters calls fetch concurrently for every cluster that owns paths under prefix. It retries until the
// responses agree on which cluster owns each path, and then calls accept for each response.
func (a internalAPI) ReadAcrossClusters(
	ctx context.Context, op, prefix string, opts []ReadOption,
	fetch func(ctx context.Context, c *Cluster, isOnly bool) (clientapi.ReadResponse, error), accept func(*Cluster, clientapi.ReadResponse),
) (ReadInfo, error) {
	g := prefixRead[clientapi.ReadResponse]{target: a.target, op: op, prefix: prefix, options: newReadOptions(opts), fetch: fetch}
	responses, err := g.readAll(ctx)
	if err != nil {
		return ReadInfo{}, err
	}
	for _, s := range responses {
		accept(s.cluster, s.response)
	}
	return mergedReadInfo(responses, 0), nil
}

func (a internalAPI) Send(ctx context.Context, op string, changes bool, frame *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	q := newUnaryCall(op, "")
	q.isWrite = changes
	q.frame.Body = frame.GetBody()
	response, err := invokeUnary(ctx, a.cluster.links[0], q, identityFrame)
	// A rejected retry does not show what happened to an attempt whose response was lost.
	return response, q.markIfOutcomeUnknown(err)
}

func (a internalAPI) Write(
	ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
) (*lockstepv1.NodeFrame, error) {
	a.target = a.cluster
	return a.WriteRouted(ctx, op, path, withdraw, build)
}

func (a internalAPI) WriteRouted(
	ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
) (response *lockstepv1.NodeFrame, err error) {
	write := func(s *Session) (err error) {
		r := s.newRequest(op, path, nil)
		r.withdrawOnCancel = withdraw
		r.frame.Body = build(&r.header).GetBody()
		response, err = invokeWrite(ctx, r, identityFrame)
		return err
	}
	if a.session != nil {
		err = write(a.session)
	} else {
		err = routeWrite(ctx, a.target, op, path, write)
	}
	return response, err
}

func identityFrame(f *lockstepv1.NodeFrame) *lockstepv1.NodeFrame { return f }

// Status implements admin.Client.Status.
func (a internalAPI) Status(ctx context.Context, endpoint string) (*lockstepv1.Status, error) {
	c := a.cluster
	frame := &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}}
	if endpoint == "" {
		return routeRead(ctx, c, "status", "", readOptions{}, frame, (*lockstepv1.NodeFrame).GetStatus)
	}
	n, err := c.links[0].openWithRetry(ctx, endpoint, false /* ignoreEpoch */)
	if errors.Is(err, errUnconfirmedEpoch) || errors.Is(err, errNodeHasNoData) { // the status explains what the node is waiting for
		n, err = c.links[0].openWithRetry(ctx, endpoint, true /* ignoreEpoch */)
	}
	if err != nil {
		return nil, withOp("status", "", err)
	}
	defer n.close(errors.New("status request finished"))
	ctx, cancel := c.withTimeout(ctx, statusTimeout)
	defer cancel()
	f, err := n.sendAndReceive(ctx, frame)
	if err != nil {
		return nil, withOp("status", "", err)
	}
	if f.GetStatus() == nil {
		return nil, newUnexpectedError("status", "", f)
	}
	return f.GetStatus(), nil
}

// ReadClocks reads the clocks used to measure validity.
func (a internalAPI) ReadClocks() validity.ClockReading { return a.cluster.readClocks() }

func (a internalAPI) RequestTimeout() time.Duration { return a.cluster.cfg.RequestTimeout }

// CheckBreaker returns an error if the circuit breaker would reject a read with this context.
func (a internalAPI) CheckBreaker(ctx context.Context, op, path string) error {
	cluster, err := a.target.clusterForPath(path)
	if err != nil {
		return withOp(op, path, err)
	}
	return cluster.annotateError(cluster.links[0].breaker.check(ctx, op, path, noWaitLimit))
}

// LeaseCluster returns the cluster that granted a lease.
func (internalAPI) LeaseCluster(l *Lease) *Cluster { return l.cluster.Load() }

// Watch starts a watch that can be asked to confirm that it is up to date. The caller must stop it.
func (internalAPI) Watch(c *Client, prefix string) cacheWatch {
	return cacheWatch{c, prefix, c.startWatch(prefix, newWatchOptions(prefix, nil), watchTargets{})}
}

type cacheWatch struct {
	client *Client
	prefix string
	watch  watchSource
}

// Next returns the next event, or the context's cause if ctx is done. The *watchConfirmation result is nil
// unless the event is EventConfirmed. If Next fails with ReasonMoving, the caller should start a new
// watch, which will use the updated routes.
func (c cacheWatch) Next(ctx context.Context) (Event, *watchConfirmation, error) {
	item, ok := c.watch.next(ctx)
	if !ok {
		return Event{}, nil, context.Cause(ctx)
	}
	if errors.Is(item.err, ReasonMoved) {
		c.client.home.backOff(ctx, 0) // the watched node may briefly lag behind the leader
		if _, err := c.client.locateWatchTargets(ctx, c.prefix, readOptions{}, false /* partial */); err != nil {
			return Event{}, nil, err
		}
		return Event{}, nil, &Error{Op: "watch", Path: c.prefix, Err: ErrUnavailable, Reason: ReasonMoving}
	}
	return item.event, item.confirmation, item.err
}

// RequestProgress asks the server to confirm that the watch is up to date, and returns a sequence number. Any
// confirmation with that number or higher was requested after this call started.
func (c cacheWatch) RequestProgress() uint64 { return c.watch.requestProgress() }

func (c cacheWatch) Stop() { c.watch.stop() }
