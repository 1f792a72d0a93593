package client

import (
	"context"
	"errors"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/routes"
	"lockstep/transport"
)

// adminBackend sends the requests of package admin, whose interface backend describes the methods.
type adminBackend struct {
	client *Client
	// session is the session of the writes, or nil for the client's default session.
	session *Session
}

// AdminBackend is for packages admin and federation only, and may change in any version. Call admin.New instead.
func (c *Client) AdminBackend() adminBackend { return adminBackend{client: c} }

// AdminBackend is for package admin only, and may change in any version. Call admin.InSession instead.
func (s *Session) AdminBackend() adminBackend { return adminBackend{client: s.client, session: s} }

func (b adminBackend) Agent() string { return b.client.cfg.Agent }

func (b adminBackend) Now() time.Time { return b.client.deps.Clocks.Wall() }

func (b adminBackend) ReadInfo(m *lockstepv1.ReadInfo) ReadInfo { return b.client.origin().readInfo(m) }

func (adminBackend) LockInfo(m *lockstepv1.Lock) LockInfo { return lockInfo(m) }

func (b adminBackend) Clock() clockwork.Clock { return b.client.mono() }

func (b adminBackend) Dial(cluster string, addresses []string) (*Client, error) {
	return b.client.dialCluster(cluster, addresses)
}

func (adminBackend) CheckString(op, name, s string) error {
	if wrong := checkString(name, s); wrong != "" {
		return invalid(op, "%s", wrong)
	}
	return nil
}

func (b adminBackend) Holder() Holder {
	if b.session != nil {
		return b.session
	}
	return b.client
}

func (b adminBackend) Owner(ctx context.Context, prefix string) (*Client, error) {
	c := b.client
	if !c.routing() || len(prefix) <= len(routes.Root) || c.router.routes().IsSpread(prefix) {
		return c.one, nil
	}
	return c.For(ctx, prefix)
}

func (b adminBackend) Read(
	ctx context.Context, op, path string, opts []ReadOption, build func(*lockstepv1.Consistency, uint32) *lockstepv1.ClientFrame,
) (*lockstepv1.NodeFrame, error) {
	options := readOptionsOf(opts)
	return read(ctx, b.client.one, op, path, options, build(options.consistency(), options.page), wholeFrame)
}

func (b adminBackend) Send(ctx context.Context, op string, changes bool, frame *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	q := newQuery(op, "")
	q.changes = changes
	q.frame.Body = frame.GetBody()
	return ask(ctx, b.client.links[0], q, wholeFrame)
}

func (b adminBackend) Write(
	ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
) (*lockstepv1.NodeFrame, error) {
	b.client = b.client.one
	return b.WriteAtOwner(ctx, op, path, withdraw, build)
}

func (b adminBackend) WriteAtOwner(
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
		err = b.client.writeAtOwner(ctx, op, path, write)
	}
	return answer, err
}

func wholeFrame(f *lockstepv1.NodeFrame) *lockstepv1.NodeFrame { return f }

// Status implements admin.Client.Status.
func (b adminBackend) Status(ctx context.Context, endpoint string) (*lockstepv1.Status, error) {
	c := b.client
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
