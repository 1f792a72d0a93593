package client

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
	"lockstep/internal/testprobe"
)

const (
	// secretBytes is the length of a session's secret.
	secretBytes = 32
	defaultTTL  = 10 * time.Second
)

// openRequest is a request to open a session. If it succeeds after timing out, the session gets no
// heartbeats and expires.
type openRequest struct {
	*query
	// opens is the new session. init fills it in from the response.
	opens *Session
	// isDecided is set by the response or the timeout, whichever comes first.
	isDecided atomic.Bool
}

// NewSession opens a session and keeps it alive until it is ended or the client is closed. In a
// federation, open the session on the cluster returned by [Client.For] instead.
//
// If the server opens the session after ctx is done, the client ends it in the background. If that
// happens after the request timeout, the session expires after its TTL.
//
// Errors:
//   - [ErrUnavailable]: no leader responded in time. If the error also matches [ErrOutcomeUnknown],
//     a session may have been opened.
//   - [ErrUnavailable] with [ReasonLimit]: there are too many sessions.
//   - [ErrNotPermitted]: the client is not allowed to open a session.
//   - [ErrInvalid]: an option is invalid.
func (c *Client) NewSession(ctx context.Context, opts ...SessionOption) (*Session, error) {
	return c.home.NewSession(ctx, opts...)
}

// NewSession is like [Client.NewSession], but opens the session in this cluster.
func (c *Cluster) NewSession(ctx context.Context, opts ...SessionOption) (*Session, error) {
	options := sessionOptions{ttl: cmp.Or(c.cfg.TTL, defaultTTL)}
	for _, o := range opts {
		o(&options)
	}
	if !options.graceSet {
		options.grace = options.ttl / 5 * 2
	}
	if err := options.check(); err != nil {
		return nil, err
	}
	secret := make([]byte, secretBytes)
	c.rng.fill(secret)
	o := c.newOpening(secret)
	o.opens.isDefault = options.isDefault
	if err := o.opens.link.breaker.reject(ctx, o.op, "", noLimit); err != nil {
		return nil, err
	}
	opens := &lockstepv1.OpenSession{
		Secret: secret, TtlNs: int64(options.ttl), GraceNs: int64(options.grace), Label: cmp.Or(options.label, c.cfg.Agent),
		Host: cmp.Or(options.host, c.cfg.Host), ClientKind: options.kind,
	}
	for _, outer := range options.outers {
		opens.EnclosingOwners = append(opens.EnclosingOwners, &lockstepv1.OpenSession_EnclosingOwner{
			Session: uint64(outer.Session), Owner: uint64(outer.Owner),
		})
	}
	o.frame.Body = &lockstepv1.ClientFrame_OpenSession{OpenSession: opens}
	return o.await(ctx)
}

func (o sessionOptions) check() error {
	err := cmp.Or(checkString("the label", o.label), checkString("the host", o.host), checkString("the client kind", o.kind))
	switch {
	case err != nil:
	case o.ttl <= 0:
		err = fmt.Errorf("the TTL must be positive, got %v", o.ttl)
	case o.grace < validity.MinGrace(o.ttl):
		err = fmt.Errorf("invalid grace period %v: a TTL of %v needs at least %v for clock drift", o.grace, o.ttl, validity.MinGrace(o.ttl))
	case o.grace >= o.ttl:
		err = fmt.Errorf("invalid grace period %v: must be shorter than the TTL of %v", o.grace, o.ttl)
	default:
		return nil
	}
	return &Error{Op: "open session", Err: ErrInvalid, Detail: err.Error()}
}

func (c *Cluster) newOpening(secret []byte) *openRequest {
	s := &Session{cluster: c, link: c.leastLoadedLink(), secret: secret, state: StateJeopardy, grants: newGrantSet()}
	s.feed.session = s
	s.apiHandle = clientapi.NewHandle(sessionAPI{internalAPI{target: c, cluster: c, session: s}})
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	o := &openRequest{query: newQuery("open session", ""), opens: s}
	o.handler = o
	o.timed = true
	o.changes = true
	return o
}

// init completes the session from the server's response.
func (o *openRequest) init(f *lockstepv1.NodeFrame) error {
	opened := f.GetSessionOpened()
	if opened == nil {
		return unexpected(o.op, "", f)
	}
	s := o.opens
	s.id = SessionID(opened.GetSession())
	s.epoch = s.cluster.servingEpoch()
	s.lifetime.ttl, s.lifetime.grace = time.Duration(opened.GetTtlNs()), time.Duration(opened.GetGraceNs())
	s.interval = heartbeatInterval(s.lifetime.ttl, s.lifetime.grace)
	s.feed.seen = position(opened.GetPosition())
	s.observeAcknowledged(clientapi.AcknowledgedOpening, o.stamp, false /* behind */)
	// The server starts the TTL at commit time, which is after our first send, so the response is
	// equivalent to an acknowledged heartbeat.
	s.lifetime.span = validity.Since(o.first, validity.SessionLength(s.lifetime.ttl, s.lifetime.grace))
	s.lifetime.grantSpan = s.lifetime.span
	s.nextBeat = o.first.Mono.Add(s.interval)
	s.window = newWindow()
	return nil
}

func (o *openRequest) await(ctx context.Context) (*Session, error) {
	l := o.opens.link
	l.mu.Lock()
	l.opening++
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		l.opening--
		l.mu.Unlock()
	}()
	l.submit(&o.call)
	select {
	case r := <-o.done:
		if r.err != nil {
			return nil, withOp(o.op, "", r.err)
		}
		return o.opens, nil
	case <-ctx.Done():
		err := withOp(o.op, "", o.unanswered(cause(ctx)))
		go o.abandon()
		return nil, err
	}
}

// abandon cleans up after the caller stops waiting. It drops the request if it cannot have taken
// effect, and otherwise ends the resulting session.
func (o *openRequest) abandon() {
	l := o.opens.link
	if l.giveUp(&o.call) {
		return
	}
	select {
	case r := <-o.done:
		if r.err == nil {
			_ = o.opens.End(l.ctx)
		}
	case <-l.ctx.Done():
	}
}

// overdue implements handler.
func (o *openRequest) overdue(c *call) bool { return o.isDecided.Swap(true) || o.query.overdue(c) }

// responded implements handler.
func (o *openRequest) responded(c *call, f *lockstepv1.NodeFrame, err error) {
	if o.isDecided.Swap(true) {
		return // the caller got a timeout, so nothing could ever end the session
	}
	if err == nil && f.GetRejection() != nil {
		err = rejected("", "", f.GetRejection())
	}
	if err == nil {
		err = o.init(f)
	}
	if err == nil {
		o.opens.link.register(o.opens, c.via)
	}
	o.query.responded(c, f, err)
}

// register adds a session that is already bound to the connection via.
func (l *link) register(s *Session, via *conn) {
	l.mu.Lock()
	closed := l.closed
	if !closed {
		l.sessions[s.id], s.bound = s, via
		via.kickLocked()
	}
	l.mu.Unlock()
	if closed {
		s.over(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refreshLocked(s.cluster.now())
}

// binding is the request that binds a session to a connection.
type binding struct {
	call
	of *Session
	on *conn
}

// bindLocked binds the session to the link's connection, unless that is already in progress.
func (l *link) bindLocked(s *Session) {
	n := l.conn
	if n == nil || n.pending == nil || s.binding == n || s.bound == n {
		return
	}
	s.binding = n
	b := &binding{of: s, on: n}
	b.handler = b
	b.oneConn = true
	b.link = l
	b.frame.Body = &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: uint64(s.id), Secret: s.secret,
	}}
	if !l.sendLocked(&b.call) {
		l.waiting = append(l.waiting, &b.call)
	}
}

// rebind binds the session to n again after the node dropped the binding or interrupted the event stream.
func (l *link) rebind(s *Session, n *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.bound == n {
		testprobe.Reached(testprobe.ClientBoundAnew)
		s.bound = nil
	}
	l.bindLocked(s)
}

func (b *binding) responded(_ *call, f *lockstepv1.NodeFrame, err error) {
	s, l := b.of, b.link
	bound := f.GetSessionBound()
	l.mu.Lock()
	current := s.binding == b.on
	if current {
		s.binding = nil
		if bound != nil && l.conn == b.on {
			s.bound = b.on
		}
	}
	l.mu.Unlock()
	if !current {
		return
	}
	switch {
	case bound != nil:
		s.feed.begin(position(bound.GetPosition()))
		l.mu.Lock()
		l.flushLocked(l.cluster.mono().Now())
		s.nextBeat = time.Time{}
		b.on.kickLocked()
		l.mu.Unlock()
	case f.GetRejection() != nil:
		s.over(rejected("session", "", f.GetRejection()))
	case err != nil:
		l.cluster.log.Error("failed to bind session", "session", s.id, "node", b.on.node(), "reason", err)
		b.on.close(err)
	default:
		b.on.close(unexpected("bind", "", f))
	}
}

func (b *binding) overdue(*call) bool { return false }
