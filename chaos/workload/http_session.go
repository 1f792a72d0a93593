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

// httpSession is an HTTP session. It holds at most one lock, for which it implements LeaseHandle.
type httpSession struct {
	*worker
	step      *plan.RunHTTPSession
	apiClient *httpClient
	id        uint64
	secret    []byte
	// previousSessionID is the process's previous session, or 0.
	previousSessionID uint64
	ttl, grace        time.Duration
	credentialHeader  http.Header
	lastSequence      uint64
	// eventCh is signaled when the Follow stream delivers an event.
	eventCh chan struct{}

	// grant is the latest grant, and lastHeldPosition is the last log position at which it was known
	// to be held.
	grant            *lockstepv1.Grant
	lastHeldPosition history.Position
	validitySpan     validity.Span
}

// runHTTPSession reports whether it acquired the lock.
func (w *worker) runHTTPSession(ctx context.Context, step *plan.RunHTTPSession) (acquired bool) {
	s := w.openHTTPSession(ctx, step)
	if s == nil {
		return false
	}
	var follower sync.WaitGroup
	defer follower.Wait()
	streamCtx, stop := context.WithCancel(ctx)
	defer stop()
	if step.FollowEvents {
		follower.Go(func() { s.followEvents(streamCtx) })
	}
	for range step.AcquireCycles {
		if !s.acquireLock(ctx) {
			break
		}
		acquired = true
		s.writeWhileHeld(ctx)
		if step.LetExpire && !w.isHealed() {
			return true
		}
		if s.Release(ctx) != nil || w.isHealed() {
			break
		}
	}
	s.sendForgedRequest(ctx)
	s.endSession(ctx)
	return acquired
}

func (s *httpSession) endSession(ctx context.Context) bool {
	op := s.recordCall(s.newSessionHistoryCall(history.OpEndSession))
	_, err := sendSessionRequest(ctx, s, "SessionService/EndSession", &lockstepv1.EndSession{Header: s.nextRequestHeader()})
	return s.recordOutcome(op, history.OpEndSession, err)
}

func (s *httpSession) newSessionHistoryCall(operation history.Operation) history.Call {
	return history.Call{Worker: s.name, Operation: operation, Cluster: s.apiClient.clusterName, Session: s.id, HTTP: true}
}

func (s *httpSession) newLockHistoryCall(operation history.Operation) history.Call {
	c := s.newSessionHistoryCall(operation)
	c.Owner = leaseOwnerID
	c.Path, c.Mode = s.step.Path, history.Mode(s.step.Mode)
	return c
}

func (s *httpSession) nextRequestHeader() *lockstepv1.RequestHeader {
	s.lastSequence++
	return &lockstepv1.RequestHeader{Session: s.id, Sequence: s.lastSequence, AckedThrough: s.lastSequence - 1}
}

// openHTTPSession opens a session over HTTP. It returns nil on failure or if HTTP is unavailable.
func (w *worker) openHTTPSession(ctx context.Context, step *plan.RunHTTPSession) *httpSession {
	if w.httpClients == nil {
		return nil
	}
	s := &httpSession{
		worker: w, step: step, apiClient: w.httpClientFor(""), secret: []byte("the secret of " + w.uniqueString()),
		eventCh: make(chan struct{}, 1),
	}
	s.ttl = s.cfg.Plan.Settings.TTL
	s.grace = validity.MinGrace(s.ttl)
	c := s.newSessionHistoryCall(history.OpOpenSession)
	c.TTL, c.Grace = s.ttl, s.grace
	op := s.recordCall(c)
	sentAt := s.deps.Now()
	response, err := sendSessionRequest(ctx, s, "SessionService/OpenSession", &lockstepv1.OpenSession{
		Secret: s.secret, TtlNs: int64(s.ttl), GraceNs: int64(s.grace), Label: s.name,
	})
	if err != nil {
		s.recordError(op, history.OpOpenSession, err)
		return nil
	}
	s.id = response.GetSessionOpened().GetSession()
	s.previousSessionID = s.apiClient.lastSessionID.Swap(s.id)
	s.recordHeartbeatAck(history.HeartbeatOpenSession, sentAt)
	s.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: s.id})
	return s
}

func (s *httpSession) recordHeartbeatAck(kind history.HeartbeatKind, sentAt time.Duration) {
	s.apiClient.recorder.Record(history.HeartbeatAck{
		Client: s.cfg.ClientName, Session: s.id, Source: kind, SentAt: sentAt, TTL: s.ttl, Grace: s.grace,
	})
}

// acquireLock acquires the lock. After a failure the caller must end the session, which withdraws the request.
func (s *httpSession) acquireLock(ctx context.Context) bool {
	c := s.newLockHistoryCall(history.OpAcquire)
	c.Wait = s.step.MaxWait
	op := s.recordCall(c)
	response, err := sendSessionRequest(ctx, s, "LockService/Acquire", &lockstepv1.Acquire{
		Header: s.nextRequestHeader(), Owner: c.Owner, Path: c.Path, Mode: lockstepv1.Mode(c.Mode), WaitNs: int64(c.Wait),
	})
	s.grant, s.lastHeldPosition = response.GetGranted().GetGrant(), positionFromProto(response.GetGranted().GetPosition())
	if response.GetQueued() != nil {
		err = s.waitForGrant(ctx)
	}
	if err != nil {
		s.recordError(op, c.Operation, err)
		return false
	}
	s.recordReturn(op, workerLease{handle: s}.toHistoryReturn())
	return true
}

// waitForGrant polls until the request leaves the queue. Follow events trigger an immediate poll.
func (s *httpSession) waitForGrant(ctx context.Context) error {
	for attempts := 4; ; attempts++ {
		s.sleepOrWake(ctx, s.backoffDelay(attempts), s.eventCh, nil)
		state, err := s.fetchSessionState(ctx)
		switch {
		case err != nil:
			return &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
		case len(state.GetGrants()) > 0:
			s.grant = state.GetGrants()[0].GetGrant()
			return nil
		case len(state.GetWaiters()) == 0:
			return &client.Error{Err: client.ErrLost, Detail: "the wait has ended"}
		}
		s.sendHeartbeat(ctx)
	}
}

func (s *httpSession) fetchSessionState(ctx context.Context) (*lockstepv1.SessionState, error) {
	response, err := sendSessionRequest(ctx, s, "SessionService/GetSession", &lockstepv1.GetSession{Session: s.id})
	return response.GetSessionState(), err
}

// sendHeartbeat sends a heartbeat. If it is acknowledged, changed is the position of the last change to
// the session's grants.
func (s *httpSession) sendHeartbeat(ctx context.Context) (changed history.Position, alive bool) {
	ctx, cancel := s.withTimeout(ctx, s.ttl)
	defer cancel()
	_ = s.apiClient.sendWithRetries(ctx, false /* resend */, func(node string) error {
		sentAt := s.deps.Now()
		result, err := s.postHeartbeat(ctx, node)
		if err != nil {
			return err
		}
		changed, alive = positionFromProto(result.GetLastGrantChange()), result.GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE
		if alive {
			s.recordHeartbeatAck(history.HeartbeatRegular, sentAt)
		}
		return nil
	})
	return changed, alive
}

// writeWhileHeld writes to the guarded resource while holding the grant. If the step abandons the session, it
// keeps writing until the grant expires.
func (s *httpSession) writeWhileHeld(ctx context.Context) {
	lease := workerLease{AcquireCall: s.newLockHistoryCall(history.OpAcquire), handle: s}
	for remaining := s.step.HoldFor; remaining >= 0 && s.Extend(ctx, 0) == nil; remaining -= s.ttl / 3 {
		s.holdLeaseAndWrite(ctx, lease, min(remaining, s.ttl/3), 0)
	}
	if s.step.LetExpire {
		s.holdLeaseAndWrite(ctx, lease, s.ttl, 0)
	}
}

// Extend implements LeaseHandle by sending a heartbeat. If the session's grants have changed, it first
// confirms that this one is still held.
func (s *httpSession) Extend(ctx context.Context, _ time.Duration) error {
	sentAt := s.readClocks()
	changed, alive := s.sendHeartbeat(ctx)
	if !alive {
		return client.ErrLost
	}
	if changed.Compare(s.lastHeldPosition) > 0 {
		state, err := s.fetchSessionState(ctx)
		if err != nil || len(state.GetGrants()) == 0 || state.GetGrants()[0].GetGrant().GetRevocationNumber() != 0 {
			return client.ErrLost
		}
		s.lastHeldPosition = positionFromProto(state.GetPosition())
	}
	s.validitySpan = validity.NewSpan(sentAt, s.ttl-s.grace)
	return nil
}

// Release implements LeaseHandle.
func (s *httpSession) Release(ctx context.Context) error {
	s.validitySpan = validity.Span{}
	c := s.newLockHistoryCall(history.OpRelease)
	c.Token = s.grant.GetToken()
	op := s.recordCall(c)
	_, err := sendSessionRequest(ctx, s, "LockService/Release",
		&lockstepv1.Release{Header: s.nextRequestHeader(), Owner: c.Owner, Path: c.Path, Token: c.Token})
	s.recordOutcome(op, c.Operation, err)
	return err
}

// Grants implements LeaseHandle.
func (s *httpSession) Grants() []client.GrantInfo {
	token, floor := client.Token(s.grant.GetToken()), client.Token(s.grant.GetFloor())
	return []client.GrantInfo{{Session: client.SessionID(s.id), Token: token, Floor: floor}}
}

// HeldUntil implements LeaseHandle.
func (s *httpSession) HeldUntil() time.Time { return s.validitySpanExpiry(&s.validitySpan) }
