package workload

import (
	"cmp"
	"context"
	"sync"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

// sessionSlot holds a session used by one or more workers.
type sessionSlot struct {
	process *clientProcess
	// ownerName is the name under which the session is published.
	ownerName     string
	isUnpublished bool
	// userCount counts the workers that are not done yet.
	userCount slotUserCount

	// lockCh is a semaphore held while opening, closing or abandoning the session.
	lockCh         chan struct{}
	mu             sync.Mutex
	currentSession *client.Session

	// nextCluster is the cluster for the next session, or nil for the home cluster. It is guarded by
	// lockCh.
	nextCluster *client.Cluster
}

func newSessionSlot(p *clientProcess, worker string) *sessionSlot {
	return &sessionSlot{process: p, ownerName: worker, lockCh: make(chan struct{}, 1), userCount: slotUserCount{zeroCh: make(chan struct{})}}
}

// slotUserCount counts the workers that use a session slot.
type slotUserCount struct {
	mu     sync.Mutex
	count  int
	zeroCh chan struct{} // closed when the last user has left
}

// Add adds n to the count.
func (u *slotUserCount) Add(n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.count += n
	if u.count == 0 {
		close(u.zeroCh)
	}
}

// Done subtracts one from the count.
func (u *slotUserCount) Done() { u.Add(-1) }

// lock returns false if ctx is done first.
func (s *sessionSlot) lock(ctx context.Context) bool {
	select {
	case s.lockCh <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *sessionSlot) unlock() { <-s.lockCh }

// liveSession returns the current session, or nil if it has expired or been closed.
func (s *sessionSlot) liveSession() *client.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.currentSession == nil || s.currentSession.Context().Err() != nil {
		return nil
	}
	return s.currentSession
}

func (s *sessionSlot) setSession(session *client.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.currentSession = session
}

// ensureSession returns the slot's session. If none is alive, it opens one with the plan's settings, and
// returns nil if that fails.
func (s *sessionSlot) ensureSession(ctx context.Context, worker string) *client.Session {
	if !s.lock(ctx) {
		return nil
	}
	defer s.unlock()
	if live := s.liveSession(); live != nil {
		return live
	}
	return s.openSessionLocked(ctx, worker, 0, plan.GraceDefault)
}

// openSessionLocked ends the current session and opens a new one.
func (s *sessionSlot) openSessionLocked(ctx context.Context, worker string, ttl time.Duration, grace plan.GracePercent) *client.Session {
	s.endSessionLocked(ctx, worker)
	settings := s.process.cfg.Plan.Settings.ForClient(s.process.cfg.ClientName)
	ttl, grace = cmp.Or(ttl, settings.TTL), cmp.Or(grace, settings.Grace)
	options := []client.SessionOption{client.WithTTL(ttl), client.WithLabel(worker)}
	gracePeriod := graceDuration(ttl, grace)
	if gracePeriod > 0 {
		options = append(options, client.WithGrace(gracePeriod))
	}
	cluster := cmp.Or(s.nextCluster, s.process.client.Home())
	op := s.process.recordCall(history.Call{
		Worker: worker, Operation: history.OpOpenSession, Cluster: cluster.Name(), TTL: ttl, Grace: gracePeriod,
	})
	session, err := cluster.NewSession(ctx, options...)
	if err != nil {
		s.process.recordError(op, history.OpOpenSession, err)
		return nil
	}
	clientapi.Of(session).DisableHoldMargin() // the usual safety margin would hide bugs in hold limit expiry
	s.registerSession(op, session)
	return session
}

// graceDuration returns a grace period as a duration; 0 means the client's default.
func graceDuration(ttl time.Duration, g plan.GracePercent) time.Duration {
	switch g {
	case plan.GraceDefault:
		return 0
	case plan.GraceMinimum:
		return validity.MinGrace(ttl)
	default:
		return max(ttl*time.Duration(g)/100, validity.MinGrace(ttl))
	}
}

// registerSession records a new session and starts monitoring it.
func (s *sessionSlot) registerSession(op uint64, session *client.Session) {
	c := clientapi.Of(session).Credential()
	s.process.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: c.Session})
	if !s.isUnpublished {
		s.process.deps.Credentials.Publish(s.ownerName, c)
	}
	s.setSession(session)
	s.process.recordSessionEvents(session)
}

// endSessionLocked ends the current session if it is alive.
func (s *sessionSlot) endSessionLocked(ctx context.Context, worker string) bool {
	session := s.liveSession()
	if session == nil {
		return false
	}
	s.setSession(nil)
	return s.process.endOrAbandonSession(ctx, worker, session, history.OpEndSession)
}

// endSession ends the current session if it is alive, and waits for the response.
func (s *sessionSlot) endSession(ctx context.Context, worker string) bool {
	if !s.lock(ctx) {
		return false
	}
	defer s.unlock()
	return s.endSessionLocked(ctx, worker)
}

func (s *sessionSlot) abandonSession(ctx context.Context, worker string) bool {
	return s.discardSession(ctx, worker, s.liveSession(), history.OpAbandonSession)
}

// discardSession ends or abandons a session, which need not be the slot's current one.
func (s *sessionSlot) discardSession(ctx context.Context, worker string, session *client.Session, operation history.Operation) bool {
	if session == nil || !s.lock(ctx) {
		return false
	}
	defer s.unlock()
	if session == s.liveSession() {
		s.setSession(nil)
	}
	if session.Context().Err() != nil {
		return false
	}
	return s.process.endOrAbandonSession(ctx, worker, session, operation)
}

func (p *clientProcess) endOrAbandonSession(ctx context.Context, worker string, session *client.Session, operation history.Operation) bool {
	op := p.recordCall(withSession(session, history.Call{Worker: worker, Operation: operation}))
	var err error
	if operation == history.OpAbandonSession {
		clientapi.Of(session).Abandon()
	} else {
		p.mu.Lock()
		p.endedSessions[clusterSessionIDOf(session)] = true
		p.mu.Unlock()
		err = session.End(ctx)
	}
	p.validityTracker.checkAllGrants()
	return p.recordOutcome(op, operation, err)
}

// recordSessionEvents records a session's state changes and the cancellation of its context.
func (p *clientProcess) recordSessionEvents(session *client.Session) {
	c, events := clientapi.Of(session).Credential(), session.Events()
	recorder := history.ClusterRecorder{Cluster: c.Cluster, Next: p.recorder}
	context.AfterFunc(session.Context(), func() {
		p.monoClock.Now() // blocks while the simulated process is paused
		recorder.Record(history.Session{
			Client: p.cfg.ClientName, Session: c.Session, State: history.SessionExpired,
			Cause: context.Cause(session.Context()).Error(), IsNotification: true,
		})
	})
	p.eventConsumers.Go(func() {
		for e := range events {
			state := history.SessionState(e.State)
			p.mu.Lock()
			if e.State == client.StateExpired && p.endedSessions[clusterSessionIDOf(session)] {
				state = history.SessionEnded
			}
			p.mu.Unlock()
			event := history.Session{
				Client: p.cfg.ClientName, Session: c.Session, State: state,
				TTL: session.TTL(), Grace: session.Grace(), IsNotification: true,
			}
			if e.Cause != nil {
				event.Cause = e.Cause.Error()
			}
			recorder.Record(event)
		}
	})
}
