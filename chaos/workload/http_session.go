package workload

import (
	"context"
	"net/http"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/linearizability/history"
)

// httpSession is an HTTP session. It holds at most one lock, for which it implements Lease.
type httpSession struct {
	*worker
	step *plan.HTTPSession
	// http is the client of the session's cluster.
	http   *httpClient
	id     uint64
	secret []byte
	// neighbour is the process's previous session, or 0.
	neighbour  uint64
	ttl, grace time.Duration
	// header carries the session credential.
	header http.Header
	// sequence is the sequence number of the most recent request.
	sequence uint64
	// news is signaled when the Follow stream delivers an event.
	news chan struct{}

	// grant is the latest grant, and known is the last log position at which it was confirmed to be held.
	grant *lockstepv1.Grant
	known history.Position
	span  validity.Span
}

// httpSession runs an http-session step and reports whether it acquired the lock.
func (w *worker) httpSession(ctx context.Context, a *plan.HTTPSession) (got bool) {
	s := w.openHTTPSession(ctx, a)
	if s == nil {
		return false
	}
	var following sync.WaitGroup
	defer following.Wait()
	stream, stop := context.WithCancel(ctx)
	defer stop()
	if a.FollowEvents {
		following.Go(func() { s.follow(stream) })
	}
	for range a.Cycles {
		if !s.take(ctx) {
			break
		}
		got = true
		s.use(ctx)
		if a.LetExpire && !w.healed() {
			return true
		}
		if s.Release(ctx) != nil || w.healed() {
			break
		}
	}
	s.forge(ctx)
	s.end(ctx)
	return got
}

func (s *httpSession) end(ctx context.Context) bool {
	op := s.call(s.callOf(history.OpEndSession))
	_, err := askSession(ctx, s, "SessionService/EndSession", &lockstepv1.EndSession{Header: s.next()})
	return s.concluded(op, history.OpEndSession, err)
}

func (s *httpSession) callOf(operation history.Operation) history.Call {
	return history.Call{Worker: s.name, Operation: operation, Cluster: s.http.cluster, Session: s.id, HTTP: true}
}

func (s *httpSession) callOnLock(operation history.Operation) history.Call {
	c := s.callOf(operation)
	c.Owner = leaseOwner
	c.Path, c.Mode = s.step.Path, history.Mode(s.step.Mode)
	return c
}

// next returns the header of the next request.
func (s *httpSession) next() *lockstepv1.RequestHeader {
	s.sequence++
	return &lockstepv1.RequestHeader{Session: s.id, Sequence: s.sequence, AckedThrough: s.sequence - 1}
}

// openHTTPSession opens a session over HTTP. It returns nil on failure or if HTTP is unavailable.
func (w *worker) openHTTPSession(ctx context.Context, a *plan.HTTPSession) *httpSession {
	if w.http == nil {
		return nil
	}
	s := &httpSession{worker: w, step: a, http: w.httpIn(""), secret: []byte("the secret of " + w.unique()), news: make(chan struct{}, 1)}
	s.ttl = s.cfg.Plan.Settings.TTL
	s.grace = validity.MinGrace(s.ttl)
	c := s.callOf(history.OpOpenSession)
	c.TTL, c.Grace = s.ttl, s.grace
	op := s.call(c)
	sent := s.deps.Now()
	response, err := askSession(ctx, s, "SessionService/OpenSession", &lockstepv1.OpenSession{
		Secret: s.secret, TtlNs: int64(s.ttl), GraceNs: int64(s.grace), Label: s.name,
	})
	if err != nil {
		s.failed(op, history.OpOpenSession, err)
		return nil
	}
	s.id = response.GetSessionOpened().GetSession()
	s.neighbour = s.http.newest.Swap(s.id)
	s.acknowledged(history.HeartbeatOpenSession, sent)
	s.returned(op, history.Return{Outcome: history.OutcomeOK, Session: s.id})
	return s
}

func (s *httpSession) acknowledged(what history.HeartbeatKind, sent time.Duration) {
	s.http.record.Record(history.HeartbeatAck{Client: s.cfg.Client, Session: s.id, Source: what, SentAt: sent, TTL: s.ttl, Grace: s.grace})
}

// take acquires the lock. After a failure the caller must end the session, which withdraws the request.
func (s *httpSession) take(ctx context.Context) bool {
	c := s.callOnLock(history.OpAcquire)
	c.Wait = s.step.MaxWait
	op := s.call(c)
	response, err := askSession(ctx, s, "LockService/Acquire", &lockstepv1.Acquire{
		Header: s.next(), Owner: c.Owner, Path: c.Path, Mode: lockstepv1.Mode(c.Mode), WaitNs: int64(c.Wait),
	})
	s.grant, s.known = response.GetGranted().GetGrant(), positionOf(response.GetGranted().GetPosition())
	if response.GetQueued() != nil {
		err = s.await(ctx)
	}
	if err != nil {
		s.failed(op, c.Operation, err)
		return false
	}
	s.returned(op, leaseUse{handle: s}.buildReturn())
	return true
}

// await polls until the request leaves the queue. Follow events trigger an immediate poll.
func (s *httpSession) await(ctx context.Context) error {
	for tries := 4; ; tries++ {
		s.wait(ctx, s.backoff(tries), s.news, nil)
		state, err := s.state(ctx)
		switch {
		case err != nil:
			return &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
		case len(state.GetGrants()) > 0:
			s.grant = state.GetGrants()[0].GetGrant()
			return nil
		case len(state.GetWaiters()) == 0:
			return &client.Error{Err: client.ErrLost, Detail: "the wait has ended"}
		}
		s.heartbeat(ctx)
	}
}

func (s *httpSession) state(ctx context.Context) (*lockstepv1.SessionState, error) {
	response, err := askSession(ctx, s, "SessionService/GetSession", &lockstepv1.GetSession{Session: s.id})
	return response.GetSessionState(), err
}

// heartbeat sends a heartbeat. If it is acknowledged, changed is the position of the last change to
// the session's grants.
func (s *httpSession) heartbeat(ctx context.Context) (changed history.Position, alive bool) {
	ctx, cancel := s.within(ctx, s.ttl)
	defer cancel()
	_ = s.http.retry(ctx, false /* repeats */, func(node string) error {
		sent := s.deps.Now()
		result, err := s.sendHeartbeat(ctx, node)
		if err != nil {
			return err
		}
		changed, alive = positionOf(result.GetLastGrantChange()), result.GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE
		if alive {
			s.acknowledged(history.HeartbeatRegular, sent)
		}
		return nil
	})
	return changed, alive
}

// use writes to the guarded resource while holding the grant. If the step abandons the session, it
// keeps writing until the grant expires.
func (s *httpSession) use(ctx context.Context) {
	t := leaseUse{Call: s.callOnLock(history.OpAcquire), handle: s}
	for left := s.step.KeepFor; left >= 0 && s.Extend(ctx, 0) == nil; left -= s.ttl / 3 {
		s.holdLease(ctx, t, min(left, s.ttl/3), 0)
	}
	if s.step.LetExpire {
		s.holdLease(ctx, t, s.ttl, 0)
	}
}

// Extend implements Lease by sending a heartbeat. If the session's grants have changed, it first
// confirms that this one is still held.
func (s *httpSession) Extend(ctx context.Context, _ time.Duration) error {
	sent := s.reading()
	changed, alive := s.heartbeat(ctx)
	if !alive {
		return client.ErrLost
	}
	if changed.Compare(s.known) > 0 {
		state, err := s.state(ctx)
		if err != nil || len(state.GetGrants()) == 0 || state.GetGrants()[0].GetGrant().GetRevocationNumber() != 0 {
			return client.ErrLost
		}
		s.known = positionOf(state.GetPosition())
	}
	s.span = validity.Since(sent, s.ttl-s.grace)
	return nil
}

// Release implements Lease.
func (s *httpSession) Release(ctx context.Context) error {
	s.span = validity.Span{}
	c := s.callOnLock(history.OpRelease)
	c.Token = s.grant.GetToken()
	op := s.call(c)
	_, err := askSession(ctx, s, "LockService/Release", &lockstepv1.Release{Header: s.next(), Owner: c.Owner, Path: c.Path, Token: c.Token})
	s.concluded(op, c.Operation, err)
	return err
}

// Grants implements Lease.
func (s *httpSession) Grants() []client.GrantInfo {
	token, floor := client.Token(s.grant.GetToken()), client.Token(s.grant.GetFloor())
	return []client.GrantInfo{{Session: client.SessionID(s.id), Token: token, Floor: floor}}
}

// HeldUntil implements Lease.
func (s *httpSession) HeldUntil() time.Time { return s.spanExpiry(&s.span) }
