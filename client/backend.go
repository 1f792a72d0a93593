package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
	"lockstep/transport"
)

// apiHandle is an alias so that embedding it adds no exported field.
type apiHandle[API any] = clientapi.Handle[API]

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

func (b sessionAPI) Credential() clientapi.Credential {
	return clientapi.Credential{Session: uint64(b.session.id), Secret: b.session.secret, Cluster: b.Origin()}
}

// UseFullHolds disables the safety margin on a new session's hold limits. Use it only if the caller
// stops working before HeldUntil, or to test the exact limit.
func (b sessionAPI) UseFullHolds() {
	b.session.mu.Lock()
	defer b.session.mu.Unlock()
	b.session.fullHolds = true
}

// Abandon invalidates the session and stops its heartbeats without notifying the server.
func (b sessionAPI) Abandon() {
	b.session.over(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
}

func (b internalAPI) Agent() string { return b.cluster.cfg.Agent }

func (b internalAPI) Host() string { return b.cluster.cfg.Host }

func (b internalAPI) Now() time.Time { return b.cluster.deps.Clocks.Wall() }

func (b internalAPI) ReadInfo(m *lockstepv1.ReadInfo) ReadInfo { return b.cluster.origin().readInfo(m) }

func (b internalAPI) LockInfo(m *lockstepv1.Lock) LockInfo { return b.cluster.origin().lockInfo(m) }

func (b internalAPI) SessionInfo(m *lockstepv1.SessionInfo) SessionInfo {
	return b.cluster.origin().sessionInfo(m)
}

// Origin returns the cluster's name, or "" if the cluster is not in a federation.
func (b internalAPI) Origin() string { return b.cluster.origin().Cluster }

func (b internalAPI) SetGrantOrigin(g *GrantInfo) { b.cluster.origin().grant(g) }

func (b internalAPI) SetWaiterOrigin(w *WaiterInfo) { b.cluster.origin().waiter(w) }

func (b internalAPI) Clock() clockwork.Clock { return b.cluster.mono() }

func (internalAPI) CheckString(op, name, s string) error {
	if err := checkString(name, s); err != nil {
		return invalid(op, "%v", err)
	}
	return nil
}

// Acquire acquires a lock in the default session.
func (b internalAPI) Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error) {
	return acquireAtOwner(ctx, b.target, path, opts)
}

// WaitOf returns an option with the same wait limit as g's lock.
func (internalAPI) WaitOf(g *Grant) LockOption {
	return func(o *lockOptions) { o.wait = g.lock.options.wait }
}

// EndOnJeopardy marks a grant as lost as soon as its explicit session enters jeopardy, which is how
// grants in the default session behave. It also creates the grant's context, so that Close waits for
// the grant to be released.
func (internalAPI) EndOnJeopardy(g *Grant) {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.held.endsOnJeopardy = true
	g.held.contextLocked(g.session.cluster.now())
}

// SurviveJeopardy allows a grant in the default session to recover from jeopardy. The caller must
// release the grant if it is lost.
func (internalAPI) SurviveJeopardy(g *Grant) {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.held.endsOnJeopardy = false
}

// LossOf returns an error if the grant was lost or released, and nil if it is valid or in jeopardy.
func (internalAPI) LossOf(g *Grant) error {
	if g.over() {
		return cmp.Or[error](g.loss(), errReleased)
	}
	return g.loss()
}

// FailIfMoving makes Lock.Acquire return ReasonMoving instead of waiting for the move.
func (internalAPI) FailIfMoving() LockOption {
	return func(o *lockOptions) { o.failIfMoving = true }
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

func (o readOptions) params() clientapi.ReadParams {
	return clientapi.ReadParams{Consistency: o.consistency(), PageSize: o.page, WithoutLeases: o.noLeases}
}

// Read sends a read to the home cluster.
func (b internalAPI) Read(
	ctx context.Context, op, path string, opts []ReadOption, build clientapi.BuildRead,
) (*lockstepv1.NodeFrame, error) {
	options := readOptionsOf(opts)
	return read(ctx, b.cluster, op, path, options, build(options.params()), wholeFrame)
}

// ReadOnce is like Read, but does not retry if the path is moving between clusters. Gather handles
// those retries.
func (b internalAPI) ReadOnce(
	ctx context.Context, op, path string, opts []ReadOption, build clientapi.BuildRead,
) (*lockstepv1.NodeFrame, error) {
	options := readOptionsOf(opts)
	return readOwn(ctx, b.cluster, op, path, options, build(options.params()), wholeFrame)
}

// ReadAtOwner sends a read to the owner of its path, and also returns that cluster.
func (b internalAPI) ReadAtOwner(
	ctx context.Context, op, path string, opts []ReadOption, build clientapi.BuildRead,
) (*lockstepv1.NodeFrame, *Cluster, error) {
	options := readOptionsOf(opts)
	return readAtOwner(ctx, b.target, op, path, options, build(options.params()), wholeFrame)
}

// Gather calls fetch concurrently for every cluster that owns paths under prefix. It retries until the
// responses agree on which cluster owns each path, and then calls accept for each response.
func (b internalAPI) Gather(
	ctx context.Context, op, prefix string, opts []ReadOption,
	fetch func(ctx context.Context, c *Cluster, alone bool) (clientapi.Response, error), accept func(*Cluster, clientapi.Response),
) (ReadInfo, error) {
	g := prefixRead[clientapi.Response]{target: b.target, op: op, prefix: prefix, options: readOptionsOf(opts), fetch: fetch}
	shares, err := g.gather(ctx)
	if err != nil {
		return ReadInfo{}, err
	}
	for _, s := range shares {
		accept(s.from, s.response)
	}
	return readOf(shares, 0), nil
}

func (b internalAPI) Send(ctx context.Context, op string, changes bool, frame *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	q := newQuery(op, "")
	q.changes = changes
	q.frame.Body = frame.GetBody()
	response, err := ask(ctx, b.cluster.links[0], q, wholeFrame)
	// A rejected retry does not show what happened to an attempt whose response was lost.
	if e, failed := errors.AsType[*Error](err); failed && changes && q.link != nil && q.wasInDoubt() && !errors.Is(e, ErrOutcomeUnknown) {
		inDoubt := *e
		inDoubt.Cause = joined(ErrOutcomeUnknown, e.Cause)
		return nil, &inDoubt
	}
	return response, err
}

func (b internalAPI) Write(
	ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
) (*lockstepv1.NodeFrame, error) {
	b.target = b.cluster
	return b.WriteAtOwner(ctx, op, path, withdraw, build)
}

func (b internalAPI) WriteAtOwner(
	ctx context.Context, op, path string, withdraw bool, build func(*lockstepv1.RequestHeader) *lockstepv1.ClientFrame,
) (response *lockstepv1.NodeFrame, err error) {
	write := func(s *Session) (err error) {
		r := s.newRequest(op, path, nil)
		r.withdraws = withdraw
		r.frame.Body = build(&r.header).GetBody()
		response, err = change(ctx, r, wholeFrame)
		return err
	}
	if b.session != nil {
		err = write(b.session)
	} else {
		err = writeAtOwner(ctx, b.target, op, path, write)
	}
	return response, err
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
	if errors.Is(err, errIdleEpoch) || errors.Is(err, errEmptyNode) { // the status explains what the node is waiting for
		n, err = c.links[0].openWithRetry(ctx, endpoint, true /* ignoreEpoch */)
	}
	if err != nil {
		return nil, withOp("status", "", err)
	}
	defer n.close(errors.New("status request finished"))
	ctx, cancel := c.withTimeout(ctx, statusTimeout)
	defer cancel()
	f, err := n.exchange(ctx, frame)
	if err != nil {
		return nil, withOp("status", "", err)
	}
	if f.GetStatus() == nil {
		return nil, unexpected("status", "", f)
	}
	return f.GetStatus(), nil
}

// ReadClocks reads the clocks used to measure validity.
func (b internalAPI) ReadClocks() validity.Reading { return b.cluster.now() }

func (b internalAPI) RequestTimeout() time.Duration { return b.cluster.cfg.RequestTimeout }

// Reject returns an error if the circuit breaker would reject a read with this context.
func (b internalAPI) Reject(ctx context.Context, op, path string) error {
	cluster, err := b.target.owner(path)
	if err != nil {
		return withOp(op, path, err)
	}
	return cluster.annotateError(cluster.links[0].breaker.reject(ctx, op, path, noLimit))
}

// ClusterOf returns the cluster that granted a lease.
func (internalAPI) ClusterOf(l *Lease) *Cluster { return l.cluster.Load() }

// Watch starts a watch that can be asked to confirm that it is up to date. The caller must stop it.
func (internalAPI) Watch(c *Client, prefix string) cacheWatch {
	return cacheWatch{c, prefix, c.startWatch(prefix, watchOptionsOf(prefix, nil), location{})}
}

type cacheWatch struct {
	client *Client
	prefix string
	watch  watchSource
}

// Next returns the next event, or the context's cause if ctx is done. The *watchProof result is nil
// unless the event is EventConfirmed. If Next fails with ReasonMoving, the caller should start a new
// watch, which will use the updated routes.
func (c cacheWatch) Next(ctx context.Context) (Event, *watchProof, error) {
	item, ok := c.watch.next(ctx)
	if !ok {
		return Event{}, nil, context.Cause(ctx)
	}
	if errors.Is(item.err, ReasonMoved) {
		c.client.home.pause(ctx, 0) // the watched node may briefly lag behind the leader
		if _, err := c.client.locate(ctx, c.prefix, readOptions{}, false /* partial */); err != nil {
			return Event{}, nil, err
		}
		return Event{}, nil, &Error{Op: "watch", Path: c.prefix, Err: ErrUnavailable, Reason: ReasonMoving}
	}
	return item.event, item.proof, item.err
}

// Confirm asks the server to confirm that the watch is up to date, and returns a sequence number. Any
// confirmation with that number or higher was requested after this call started.
func (c cacheWatch) Confirm() uint64 { return c.watch.confirm() }

func (c cacheWatch) Stop() { c.watch.stop() }

const (
	// backupSilence is the idle timeout for a backup stream.
	backupSilence = 30 * time.Second
	// backupPause is the delay before retrying after every node has failed to start a backup.
	backupPause = 500 * time.Millisecond
)

// Backup implements admin.Client.Backup.
func (b internalAPI) Backup(ctx context.Context, w io.Writer) error {
	c := b.cluster
	to := &countingWriter{to: w}
	begin, cancel := c.withTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	for {
		nodes := c.candidates("")
		var errs []error
		fatal := true
		for i := range nodes { // the leader is listed first, so this tries it last
			err := c.backup(ctx, nodes[(i+1)%len(nodes)], new(lockstepv1.BackupRequest), to)
			switch {
			case err == nil:
				return nil
			case to.err != nil:
				return to.err
			case ctx.Err() != nil:
				return &Error{Op: "backup", Err: ErrUnavailable, Detail: "transfer interrupted", Cause: cause(ctx)}
			case to.written > 0, errors.Is(err, ErrNotPermitted): // other nodes would also deny it and log duplicate audit records
				return withOp("backup", "", err)
			}
			errs, fatal = append(errs, err), fatal && permanent(err)
		}
		if fatal {
			return withOp("backup", "", joined(errs...))
		}
		select {
		case <-c.mono().After(backupPause):
		case <-begin.Done():
			return withOp("backup", "", joined(errs...))
		}
	}
}

// Report implements admin.Client.Report.
func (b internalAPI) Report(ctx context.Context, endpoint string, w io.Writer) error {
	to := &countingWriter{to: w}
	switch err := b.cluster.backup(ctx, endpoint, &lockstepv1.BackupRequest{BugReport: true}, to); {
	case err == nil, to.err != nil:
		return to.err
	default:
		return withOp("report", "", err)
	}
}

// countingWriter counts the bytes written and records the first error.
type countingWriter struct {
	to      io.Writer
	written int64
	err     error
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.written += int64(n)
	if err != nil && w.err == nil {
		w.err = err
	}
	return n, err
}

// backup streams a backup or diagnostic report from one node to w.
func (c *Cluster) backup(ctx context.Context, address string, request *lockstepv1.BackupRequest, w io.Writer) error {
	n, err := c.links[0].openWithRetry(ctx, address, false /* ignoreEpoch */)
	if err != nil {
		return err
	}
	defer n.close(errors.New("backup finished"))
	stop := context.AfterFunc(ctx, func() { n.close(context.Cause(ctx)) })
	defer stop()
	ch, err := n.open(transport.PurposeBulk)
	if err != nil {
		return err
	}
	if err := ch.out.TryEnqueueMessage(request); err != nil {
		return err
	}
	welcome, err := ch.readWelcome()
	if err == nil {
		err = c.noteWelcome(welcome)
	}
	for err == nil {
		err = ch.stream.SetReadDeadline(c.mono().Now().Add(backupSilence))
		if err != nil {
			break
		}
		f := new(lockstepv1.BackupFrame)
		err = transport.ReadMessage(ch.frames, f)
		if err != nil {
			err = fmt.Errorf("%s stopped sending the file: %w", n.node(), err)
			break
		}
		switch body := f.GetBody().(type) {
		case *lockstepv1.BackupFrame_Data:
			_, err = w.Write(body.Data)
		case *lockstepv1.BackupFrame_Done:
			return nil
		case *lockstepv1.BackupFrame_Problem:
			_, err = classify(body.Problem)
			var rejected *Error
			if errors.As(err, &rejected) && errors.Is(rejected, ErrNotPermitted) {
				rejected.Reason = ReasonForbidden // the only reason a backup is denied
			}
		default:
			err = fmt.Errorf("%s sent an unknown frame", n.node())
		}
	}
	return err
}
