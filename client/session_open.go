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
	sessionSecretBytes = 32
	// defaultTTL is the same in every client. It must outlast a failover on slow disks by a wide margin.
	defaultTTL = 30 * time.Second
	// defaultGrace goes with defaultTTL. Close waits this long, and `docker stop` waits 10s.
	defaultGrace = 4 * time.Second
)

// openSessionRequest is a request to open a session. If it succeeds after timing out, the session gets no
// heartbeats and expires.
type openSessionRequest struct {
	*unaryCall
	// newSession is filled in from the response by initSession.
	newSession *Session
	// isCompleted is set by the response or the timeout, whichever comes first.
	isCompleted atomic.Bool
}

// NewSession opens a session and keeps it alive until it is ended or the client is closed. In a
// federation, open the session on the cluster returned by [Client.ClusterFor] instead.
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
	options := sessionOptions{ttl: c.cfg.TTL}
	for _, o := range opts {
		o(&options)
	}
	grace := options.ttl / 5 * 2
	if options.ttl == 0 && !options.ttlSet {
		options.ttl, grace = defaultTTL, defaultGrace
	}
	if !options.graceSet {
		options.grace = grace
	}
	if err := options.check(); err != nil {
		return nil, err
	}
	secret := make([]byte, sessionSecretBytes)
	c.rng.fillBytes(secret)
	o := c.newOpenSessionRequest(secret)
	o.newSession.isDefault = options.isDefault
	if err := o.newSession.link.breaker.check(ctx, o.op, "", noWaitLimit); err != nil {
		return nil, err
	}
	opens := &lockstepv1.OpenSession{
		Secret: secret, TtlNs: int64(options.ttl), GraceNs: int64(options.grace), Label: cmp.Or(options.label, c.cfg.Agent),
		Host: cmp.Or(options.host, c.cfg.Host), ClientKind: options.clientKind,
	}
	for _, outer := range options.enclosingOwners {
		opens.EnclosingOwners = append(opens.EnclosingOwners, &lockstepv1.OpenSession_EnclosingOwner{
			Session: uint64(outer.Session), Owner: uint64(outer.Owner),
		})
	}
	o.frame.Body = &lockstepv1.ClientFrame_OpenSession{OpenSession: opens}
	return o.await(ctx)
}

func (o sessionOptions) check() error {
	err := cmp.Or(checkString("the label", o.label), checkString("the host", o.host), checkString("the client kind", o.clientKind))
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

func (c *Cluster) newOpenSessionRequest(secret []byte) *openSessionRequest {
	s := &Session{cluster: c, link: c.leastLoadedLink(), secret: secret, state: StateJeopardy, grants: newGrantSet()}
	s.eventApplier.session = s
	s.apiHandle = clientapi.NewInternalAPIHandle(sessionAPI{internalAPI{target: c, cluster: c, session: s}})
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	o := &openSessionRequest{unaryCall: newUnaryCall("open session", ""), newSession: s}
	o.handler = o
	o.tracksSendTime = true
	o.isWrite = true
	return o
}

// initSession completes the session from the server's response.
func (o *openSessionRequest) initSession(f *lockstepv1.NodeFrame) error {
	opened := f.GetSessionOpened()
	if opened == nil {
		return newUnexpectedError(o.op, "", f)
	}
	s := o.newSession
	s.id = SessionID(opened.GetSession())
	s.epoch = s.cluster.confirmEpoch()
	s.validity.ttl, s.validity.grace = time.Duration(opened.GetTtlNs()), time.Duration(opened.GetGraceNs())
	s.heartbeatInterval = heartbeatInterval(s.validity.ttl, s.validity.grace)
	s.eventApplier.appliedThrough = positionFromProto(opened.GetPosition())
	s.observeKeepAliveAck(clientapi.KeepAliveOpenSession, o.observerSentAt, false /* behind */)
	// The server starts the TTL at commit time, which is after our first send, so the response is
	// equivalent to an acknowledged heartbeat.
	s.validity.sessionSpan = validity.NewSpan(o.firstSentAt, validity.SessionLength(s.validity.ttl, s.validity.grace))
	s.validity.grantSpan = s.validity.sessionSpan
	s.nextHeartbeatAt = o.firstSentAt.Mono.Add(s.heartbeatInterval)
	s.requestWindow = newSequenceWindow()
	return nil
}

func (o *openSessionRequest) await(ctx context.Context) (*Session, error) {
	l := o.newSession.link
	l.mu.Lock()
	l.openingSessionCount++
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		l.openingSessionCount--
		l.mu.Unlock()
	}()
	l.submit(&o.rpcCall)
	select {
	case r := <-o.resultCh:
		if r.err != nil {
			return nil, withOp(o.op, "", r.err)
		}
		return o.newSession, nil
	case <-ctx.Done():
		err := withOp(o.op, "", o.noResponseError(contextCause(ctx)))
		go o.abandon()
		return nil, err
	}
}

// abandon cleans up after the caller stops waiting. It drops the request if it cannot have taken
// effect, and otherwise ends the resulting session.
func (o *openSessionRequest) abandon() {
	l := o.newSession.link
	if l.discardIfUnexecuted(&o.rpcCall) {
		return
	}
	select {
	case r := <-o.resultCh:
		if r.err == nil {
			_ = o.newSession.End(l.ctx)
		}
	case <-l.ctx.Done():
	}
}

// onTimeout implements responseHandler.
func (o *openSessionRequest) onTimeout(c *rpcCall) bool {
	return o.isCompleted.Swap(true) || o.unaryCall.onTimeout(c)
}

// onResponse implements responseHandler.
func (o *openSessionRequest) onResponse(c *rpcCall, f *lockstepv1.NodeFrame, err error) {
	if o.isCompleted.Swap(true) {
		return // the caller got a timeout, so nothing could ever end the session
	}
	if err == nil && f.GetRejection() != nil {
		err = newRejectionError("", "", f.GetRejection())
	}
	if err == nil {
		err = o.initSession(f)
	}
	if err == nil {
		o.newSession.link.addSession(o.newSession, c.responseConn)
	}
	o.unaryCall.onResponse(c, f, err)
}

// addSession adds a session that is already bound to the connection via.
func (l *clusterLink) addSession(s *Session, via *conn) {
	l.mu.Lock()
	closed := l.closed
	if !closed {
		l.sessions[s.id], s.boundConn = s, via
		via.wakeHeartbeatsLocked()
	}
	l.mu.Unlock()
	if closed {
		s.markEnded(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refreshValidityLocked(s.cluster.readClocks())
}

type bindRequest struct {
	rpcCall
	targetSession *Session
	targetConn    *conn
}

// bindSessionLocked binds the session to the link's connection, unless that is already in progress or the session has ended.
func (l *clusterLink) bindSessionLocked(s *Session) {
	n := l.conn
	if n == nil || n.pendingCalls == nil || s.bindingConn == n || s.boundConn == n || l.sessions[s.id] != s {
		return
	}
	s.bindingConn = n
	b := &bindRequest{targetSession: s, targetConn: n}
	b.handler = b
	b.isPinnedToConn = true
	b.link = l
	b.frame.Body = &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: uint64(s.id), Secret: s.secret,
	}}
	if !l.trySendLocked(&b.rpcCall) {
		l.unsentCalls = append(l.unsentCalls, &b.rpcCall)
	}
}

// rebindSession binds the session to n again after the node dropped the binding or interrupted the event stream.
func (l *clusterLink) rebindSession(s *Session, n *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.boundConn == n {
		testprobe.Reached(testprobe.ClientReboundSession)
		s.boundConn = nil
	}
	l.bindSessionLocked(s)
}

func (b *bindRequest) onResponse(_ *rpcCall, f *lockstepv1.NodeFrame, err error) {
	s, l := b.targetSession, b.link
	bound := f.GetSessionBound()
	l.mu.Lock()
	current := s.bindingConn == b.targetConn
	if current {
		s.bindingConn = nil
		if bound != nil && l.conn == b.targetConn {
			s.boundConn = b.targetConn
		}
	}
	l.mu.Unlock()
	if !current {
		return
	}
	switch {
	case bound != nil:
		s.eventApplier.onSessionBound(positionFromProto(bound.GetPosition()))
		l.mu.Lock()
		l.flushUnsentLocked(l.cluster.clock().Now())
		s.nextHeartbeatAt = time.Time{}
		b.targetConn.wakeHeartbeatsLocked()
		l.mu.Unlock()
	case f.GetRejection() != nil:
		s.markEnded(newRejectionError("session", "", f.GetRejection()))
	case err != nil:
		l.cluster.log.Error("failed to bind session", "session", s.id, "node", b.targetConn.nodeID(), "reason", err)
		b.targetConn.close(err)
	default:
		b.targetConn.close(newUnexpectedError("bind", "", f))
	}
}

func (b *bindRequest) onTimeout(*rpcCall) bool { return false }
