package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/traffic"
)

const (
	// secretBytes is the length of a session's secret.
	secretBytes = 32
	// defaultTTL is the TTL if no option sets another.
	defaultTTL = 10 * time.Second
)

// opening is the query that opens a session or takes it over. Nobody keeps a session alive that is opened after the query is overdue.
type opening struct {
	*query
	// opens is the session, which build completes from the answer.
	opens *Session
	build func(f *lockstepv1.NodeFrame) error
	// taking is set for a take-over. If its caller gives up, the session must not be ended, because
	// it may hold locks.
	taking bool
	// abandoned is set when nobody waits for the take-over any more.
	abandoned atomic.Bool
}

// NewSession opens a session and keeps it alive until the session is ended or the client is closed. If ctx ends first,
// the client ends a session that is opened nevertheless in the background. If the RequestTimeout ends first, such a
// session ends after its TTL. In a federation, call it on the result of [Client.For].
//
// Errors:
//   - [ErrUnavailable]: no leader answered in time. With [ErrOutcomeUnknown], a session may have been opened.
//   - [ErrUnavailable] with [ReasonLimit]: there are too many sessions.
//   - [ErrNotPermitted]: the client may not open a session.
//   - [ErrInvalid]: an option is invalid.
func (c *Client) NewSession(ctx context.Context, opts ...SessionOption) (*Session, error) {
	return c.home.NewSession(ctx, opts...)
}

// NewSession is like [Client.NewSession], but opens the session in this cluster.
func (c *Cluster) NewSession(ctx context.Context, opts ...SessionOption) (*Session, error) {
	options := sessionOptions{ttl: defaultTTL}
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
	o := c.newOpening("open session", secret)
	if err := o.opens.link.breaker.refuse(ctx, o.op, "", noLimit); err != nil {
		return nil, err
	}
	opens := &lockstepv1.OpenSession{
		Secret: secret, TtlNs: int64(options.ttl), GraceNs: int64(options.grace), Label: cmp.Or(options.label, c.cfg.Agent),
	}
	for _, outer := range options.outers {
		opens.Outers = append(opens.Outers, &lockstepv1.OpenSession_Outer{Session: uint64(outer.Session), Owner: uint64(outer.Owner)})
	}
	o.frame.Body = &lockstepv1.ClientFrame_OpenSession{OpenSession: opens}
	o.build = func(f *lockstepv1.NodeFrame) error {
		opened := f.GetSessionOpened()
		if opened == nil {
			return unexpected("open session", "", f)
		}
		s := o.opens
		s.id, s.incarnation = SessionID(opened.GetSession()), opened.GetIncarnation()
		s.lifetime.ttlVersion = opened.GetTtlVersion()
		s.begins(time.Duration(opened.GetTtlNs()), time.Duration(opened.GetGraceNs()), position(opened.GetPosition()))
		s.observeAcknowledged(traffic.AcknowledgedOpening, o.stamp, false /* behind */)
		// The service's deadline counts from the commit, which came after the first sending. The
		// answer is therefore as good as an acknowledged heartbeat.
		s.lifetime.span = validity.Since(o.first, validity.SessionLength(s.lifetime.ttl, s.lifetime.grace))
		s.lifetime.grantSpan = s.lifetime.span
		s.nextBeat = o.first.Mono.Add(s.interval)
		s.window = newWindow(0)
		return nil
	}
	return o.await(ctx)
}

func (o sessionOptions) check() error {
	detail := checkString("the label", o.label)
	switch {
	case detail != "":
	case o.ttl <= 0:
		detail = fmt.Sprintf("the TTL must be positive, got %v", o.ttl)
	case o.grace < validity.MinGrace(o.ttl):
		detail = fmt.Sprintf("the grace is %v; a TTL of %v needs at least %v to allow for clock drift", o.grace, o.ttl, validity.MinGrace(o.ttl))
	case o.grace >= o.ttl:
		detail = fmt.Sprintf("the grace is %v, but must be shorter than the TTL of %v", o.grace, o.ttl)
	default:
		return nil
	}
	return &Error{Op: "open session", Err: ErrInvalid, Detail: detail}
}

// TakeOver continues a session in this process and excludes the process that had it. The session keeps its locks (see
// Session.Grants), and its waiting requests are withdrawn. TakeOver returns when the session is valid.
//
// For up to a TTL, until the session is certainly invalid in the other process, the service executes nothing that
// weakens its grants: a release waits.
//
// Errors:
//   - [ErrSessionExpired]: the session has ended.
//   - [ErrNotPermitted]: the secret or the principal does not match.
//   - [ErrUnavailable]: no leader answered in time.
//   - [ErrOutcomeUnknown]: the other process may already be excluded. The session then lasts for its TTL, and TakeOver
//     can be called again.
func (c *Client) TakeOver(ctx context.Context, credential Credential) (*Session, error) {
	if credential.Session == 0 || len(credential.Secret) == 0 || len(credential.Secret) > maxStringBytes {
		return nil, &Error{Op: "take over", Err: ErrInvalid, Detail: "the credential is missing its session or secret"}
	}
	one, err := c.find(ctx, credential.Cluster)
	if err == nil && one != c.home && one.Epoch() == 0 {
		err = one.awaitConnection(ctx, routed{wait: noLimit})
	}
	if err != nil {
		return nil, withOp("take over", "", err)
	}
	return one.takeOver(ctx, credential)
}

func (c *Cluster) takeOver(ctx context.Context, credential Credential) (*Session, error) {
	if epoch := c.Epoch(); credential.Epoch != epoch {
		return nil, &Error{
			Op: "take over", Err: ErrSessionExpired, Reason: ReasonNewEpoch,
			Detail: fmt.Sprintf("the session belongs to epoch %d, but the cluster is in epoch %d", credential.Epoch, epoch),
		}
	}
	var nonce [8]byte
	c.rng.fill(nonce[:])
	o := c.newOpening("take over", slices.Clone(credential.Secret))
	o.taking = true
	take := &lockstepv1.TakeOverSession{Session: uint64(credential.Session), Secret: credential.Secret}
	for _, b := range nonce {
		take.Nonce = take.Nonce<<8 | uint64(b)
	}
	o.frame.Body = &lockstepv1.ClientFrame_TakeOverSession{TakeOverSession: take}
	o.build = func(f *lockstepv1.NodeFrame) error {
		taken := f.GetSessionTakenOver()
		if taken == nil {
			return unexpected("take over", "", f)
		}
		s := o.opens
		s.id, s.incarnation = credential.Session, taken.GetIncarnation()
		s.lifetime.ttlVersion = taken.GetTtlVersion()
		s.begins(time.Duration(taken.GetTtlNs()), time.Duration(taken.GetGraceNs()), position(taken.GetPosition()))
		s.observeAcknowledged(traffic.AcknowledgedTakeOver, o.stamp, true /* behind */)
		s.window = newWindow(taken.GetLastSequence())
		return nil
	}
	s, err := o.await(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.inherit(ctx); err != nil {
		s.abandon()
		return nil, taken(err)
	}
	return s, nil
}

// abandon stops the heartbeats of a session that the application has no handle on.
func (s *Session) abandon() {
	s.over(&Error{Op: "session", Err: ErrSessionExpired, Detail: "the caller stopped waiting for it", Reason: ReasonClosed})
}

// taken returns the error of a take-over that took effect on the service.
func taken(err error) error {
	var e *Error
	if !errors.As(err, &e) || !errors.Is(e.Err, ErrUnavailable) {
		return err
	}
	uncertain := *e
	uncertain.Cause = joined(ErrOutcomeUnknown, e.Cause)
	return &uncertain
}

func (c *Cluster) newOpening(op string, secret []byte) *opening {
	s := &Session{client: c, link: c.leastLoadedLink(), secret: secret, state: StateJeopardy, grants: newGrantSet()}
	s.feed.session = s
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	o := &opening{query: newQuery(op, ""), opens: s}
	o.handler = o
	o.timed = true
	o.changes = true
	return o
}

// begins stores what the service has decided about the session.
func (s *Session) begins(ttl, grace time.Duration, at Position) {
	s.epoch = s.client.servingEpoch()
	s.lifetime.ttl, s.lifetime.grace = ttl, grace
	s.interval = heartbeatInterval(ttl, grace)
	s.feed.seen = at
}

func (o *opening) await(ctx context.Context) (*Session, error) {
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
		o.abandoned.Store(o.taking)
		go o.abandon()
		return nil, err
	}
}

// abandon ends a session that nobody waits for any more. A session that was taken over is left to
// its TTL. A request that can have had no effect is forgotten.
func (o *opening) abandon() {
	l := o.opens.link
	if l.giveUp(&o.call) {
		return
	}
	select {
	case r := <-o.done:
		switch {
		case r.err != nil:
		case o.taking:
			o.opens.abandon()
		default:
			_ = o.opens.End(l.ctx)
		}
	case <-l.ctx.Done():
	}
}

// answered implements handler.
func (o *opening) answered(c *call, f *lockstepv1.NodeFrame, err error) {
	if err == nil && f.GetRefusal() != nil {
		err = refused("", "", f.GetRefusal())
	}
	if err == nil {
		err = o.build(f)
	}
	switch {
	case err != nil:
	case o.abandoned.Load():
		o.opens.abandon() // before it sends a heartbeat
	default:
		o.opens.link.register(o.opens, c.via, o.taking)
	}
	o.query.answered(c, f, err)
}

// register adds a session that is already bound to the connection via. If this process itself had
// the session before the take-over, it ends the old Session, because the service only answers the
// later incarnation.
func (l *link) register(s *Session, via *conn, taken bool) {
	l.mu.Lock()
	closed, before := l.closed, l.sessions[s.id]
	late := before != nil && before.incarnation > s.incarnation
	if !closed && !late {
		l.sessions[s.id], s.bound = s, via
		via.kickLocked()
	}
	l.mu.Unlock()
	if closed {
		s.over(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
		return
	}
	if late {
		s.over(errTakenOver())
		return
	}
	if before != nil {
		before.over(errTakenOver())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if taken {
		s.feed.fetchLocked()
	}
	s.refreshLocked(s.client.now())
}

// inherit waits until a session that was taken over has its state, has withdrawn its waiting requests, and is valid. Then it
// creates a handle for each acquisition. Requests that were granted before they could be withdrawn count as held, because
// nobody would look for them later.
func (s *Session) inherit(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.cause == nil {
		if q := s.feed.fetch; q != nil && q.stuck != nil {
			return withOp("take over", "", q.stuck)
		}
		missing := s.missingLocked()
		if missing == "" {
			break
		}
		if !s.waitLocked(ctx) {
			return &Error{Op: "take over", Err: ErrUnavailable, Detail: missing, Cause: cause(ctx)}
		}
	}
	for _, h := range s.grants.byLock {
		for range h.info.Count {
			h.handles = append(h.handles, &Grant{session: s, held: h})
		}
		s.client.reserveOwner(h.owner)
	}
	return s.closedLocked("take over", "")
}

// missingLocked says what inherit still waits for, or returns "".
func (s *Session) missingLocked() string {
	switch {
	case s.feed.fetch != nil:
		return "the state of the session has not arrived yet"
	case s.feed.withdrawing > 0:
		return "the session's waiting requests have not been withdrawn yet"
	case s.state != StateAlive:
		return "no heartbeat was acknowledged yet"
	}
	for _, h := range s.grants.byLock {
		if !h.holdKnown {
			return "the remaining time of a hold is not known yet"
		}
	}
	return ""
}
