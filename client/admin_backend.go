package client

import (
	"context"
	"errors"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/internal/backend"
	"lockstep/engine/routes"
	"lockstep/transport"
)

// backendHandle is an alias so that embedding it adds no exported field.
type backendHandle = backend.Handle[internalAPI]

// internalAPI is what backend.Of returns to the packages below this one. In its methods, op and path
// name the request in errors.
type internalAPI struct {
	target Target
	// cluster is the target's home cluster.
	cluster *Cluster
	// session is the session for writes, or nil for the default session.
	session *Session
}

// InSession returns a copy that writes in s.
func (b internalAPI) InSession(s *Session) internalAPI {
	b.session = s
	return b
}

func (b internalAPI) Agent() string { return b.cluster.cfg.Agent }

func (b internalAPI) Host() string { return b.cluster.cfg.Host }

func (b internalAPI) Now() time.Time { return b.cluster.deps.Clocks.Wall() }

func (b internalAPI) ReadInfo(m *lockstepv1.ReadInfo) ReadInfo { return b.cluster.origin().readInfo(m) }

func (b internalAPI) LockInfo(m *lockstepv1.Lock) LockInfo { return b.cluster.origin().lockInfo(m) }

func (b internalAPI) SessionInfo(m *lockstepv1.SessionInfo) SessionInfo {
	return b.cluster.origin().sessionInfo(m)
}

// Origin returns the cluster's name, or "" without a federation.
func (b internalAPI) Origin() string { return string(b.cluster.origin()) }

func (b internalAPI) SetGrantOrigin(g *GrantInfo) { b.cluster.origin().grant(g) }

func (b internalAPI) SetWaiterOrigin(w *WaiterInfo) { b.cluster.origin().waiter(w) }

func (b internalAPI) Clock() clockwork.Clock { return b.cluster.mono() }

// Dial connects to a cluster of the federation, independently of the client's routing. The caller
// must call disconnect before it closes the client.
func (b internalAPI) Dial(name string, addresses []string) (c *Cluster, disconnect func(), err error) {
	c, err = b.cluster.dialCluster(name, addresses)
	if err != nil {
		return nil, nil, err
	}
	return c, c.close, nil
}

func (internalAPI) CheckString(op, name, s string) error {
	if wrong := checkString(name, s); wrong != "" {
		return invalid(op, "%s", wrong)
	}
	return nil
}

// Acquire acquires a lock in the default session.
func (b internalAPI) Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error) {
	return acquireAtOwner(ctx, b.target, path, opts)
}

func (b internalAPI) ClearValue(ctx context.Context, path string) (err error) {
	if b.session != nil {
		_, err = b.session.SetValue(ctx, path, nil)
	} else {
		_, err = setValueAtOwner(ctx, b.target, path, nil /* data */, nil /* opts */)
	}
	return err
}

func (b internalAPI) Owner(ctx context.Context, prefix string) (*Cluster, error) {
	c, is := b.target.(*Client)
	if !is || len(prefix) <= len(routes.Root) || c.router.routes().IsSpread(prefix) {
		return b.cluster, nil
	}
	return c.For(ctx, prefix)
}

func (o readOptions) params() backend.ReadParams {
	return backend.ReadParams{Consistency: o.consistency(), PageSize: o.page, WithoutLeases: o.noLeases}
}

// Read sends a read to the home cluster.
func (b internalAPI) Read(
	ctx context.Context, op, path string, opts []ReadOption, build backend.BuildRead,
) (*lockstepv1.NodeFrame, error) {
	options := readOptionsOf(opts)
	return read(ctx, b.cluster, op, path, options, build(options.params()), wholeFrame)
}

// ReadOnce is like Read, but leaves retries during a move to Gather.
func (b internalAPI) ReadOnce(
	ctx context.Context, op, path string, opts []ReadOption, build backend.BuildRead,
) (*lockstepv1.NodeFrame, error) {
	options := readOptionsOf(opts)
	return readOwn(ctx, b.cluster, op, path, options, build(options.params()), wholeFrame)
}

// ReadAtOwner sends a read to the owner of its path, and also returns that cluster.
func (b internalAPI) ReadAtOwner(
	ctx context.Context, op, path string, opts []ReadOption, build backend.BuildRead,
) (*lockstepv1.NodeFrame, *Cluster, error) {
	options := readOptionsOf(opts)
	return readAtOwner(ctx, b.target, op, path, options, build(options.params()), wholeFrame)
}

// Gather calls fetch concurrently for the owners of a prefix, and retries until their responses
// cover each path exactly once. It then calls accept for each of those responses.
func (b internalAPI) Gather(
	ctx context.Context, op, prefix string, opts []ReadOption,
	fetch func(ctx context.Context, c *Cluster, alone bool) (backend.Response, error), accept func(*Cluster, backend.Response),
) (ReadInfo, error) {
	g := gathering[backend.Response]{target: b.target, op: op, prefix: prefix, options: readOptionsOf(opts), fetch: fetch}
	shares, err := g.gather(ctx)
	if err != nil {
		return ReadInfo{}, err
	}
	for _, s := range shares {
		accept(s.from, s.answer)
	}
	return readOf(shares, 0), nil
}

func (b internalAPI) Send(ctx context.Context, op string, changes bool, frame *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	q := newQuery(op, "")
	q.changes = changes
	q.frame.Body = frame.GetBody()
	return ask(ctx, b.cluster.links[0], q, wholeFrame)
}

func (b internalAPI) Write(
	ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
) (*lockstepv1.NodeFrame, error) {
	b.target = b.cluster
	return b.WriteAtOwner(ctx, op, path, withdraw, build)
}

func (b internalAPI) WriteAtOwner(
	ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
) (answer *lockstepv1.NodeFrame, err error) {
	write := func(s *Session) (err error) {
		r := s.newRequest(op, path, nil)
		r.withdraws = withdraw
		r.frame.Body = build(&r.header).GetBody()
		answer, err = change(ctx, r, wholeFrame)
		return err
	}
	if b.session != nil {
		err = write(b.session)
	} else {
		err = writeAtOwner(ctx, b.target, op, path, write)
	}
	return answer, err
}

func wholeFrame(f *lockstepv1.NodeFrame) *lockstepv1.NodeFrame { return f }

// Status implements admin.Client.Status.
func (b internalAPI) Status(ctx context.Context, endpoint string) (*lockstepv1.Status, error) {
	c := b.cluster
	frame := &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}}
	if endpoint == "" {
		return read(ctx, c, "status", "", readOptions{}, frame, (*lockstepv1.NodeFrame).GetStatus)
	}
	n, err := c.links[0].openWithRetry(ctx, endpoint, false /* ignoreEpoch */)
	if errors.Is(err, errIdleEpoch) || errors.Is(err, errEmptyNode) { // the status says what such a node waits for
		n, err = c.links[0].openWithRetry(ctx, endpoint, true /* ignoreEpoch */)
	}
	if err != nil {
		return nil, withOp("status", "", err)
	}
	defer n.close(errors.New("status request finished"))
	ctx, cancel := c.withTimeout(ctx, statusTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { n.close(context.Cause(ctx)) })
	defer stop()
	if err := n.ops.out.TryEnqueueMessage(frame); err != nil {
		return nil, withOp("status", "", err)
	}
	f := new(lockstepv1.NodeFrame)
	if err := transport.ReadMessage(n.ops.frames, f); err != nil { // no link reads this connection
		return nil, withOp("status", "", err)
	}
	if f.GetStatus() == nil {
		return nil, unexpected("status", "", f)
	}
	return f.GetStatus(), nil
}
