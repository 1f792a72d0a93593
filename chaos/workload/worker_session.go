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

type workerSession struct {
	process *clientProcess
	// ownerName is the name under which the session is published.
	ownerName     string
	isUnpublished bool
	refCount      sessionRefCount

	// lifecycleSem is a semaphore held while opening, closing or abandoning the session.
	lifecycleSem   chan struct{}
	mu             sync.Mutex
	currentSession *client.Session

	// nextSessionCluster is the cluster for the next session, or nil for the home cluster. It is guarded by
	// lifecycleSem.
	nextSessionCluster *client.Cluster
}

func newWorkerSession(p *clientProcess, worker string) *workerSession {
	return &workerSession{
		process: p, ownerName: worker, lifecycleSem: make(chan struct{}, 1), refCount: sessionRefCount{zeroCh: make(chan struct{})},
	}
}

type sessionRefCount struct {
	mu     sync.Mutex
	count  int
	zeroCh chan struct{} // closed when the last user has left
}

// Add adds n to the count.
func (u *sessionRefCount) Add(n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.count += n
	if u.count == 0 {
		close(u.zeroCh)
	}
}

// Done subtracts one from the count.
func (u *sessionRefCount) Done() { u.Add(-1) }

// lockLifecycle returns false if ctx is done first.
func (s *workerSession) lockLifecycle(ctx context.Context) bool {
	select {
	case s.lifecycleSem <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *workerSession) unlockLifecycle() { <-s.lifecycleSem }

// liveSession returns the current session, or nil if it has expired or been closed.
func (s *workerSession) liveSession() *client.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.currentSession == nil || s.currentSession.Context().Err() != nil {
		return nil
	}
	return s.currentSession
}

func (s *workerSession) setSession(session *client.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.currentSession = session
}

// ensureSession returns the current session. If none is alive, it opens one with the plan's settings, and
// returns nil if that fails.
func (s *workerSession) ensureSession(ctx context.Context, worker string) *client.Session {
	if !s.lockLifecycle(ctx) {
		return nil
	}
	defer s.unlockLifecycle()
	if live := s.liveSession(); live != nil {
		return live
	}
	return s.openSessionLocked(ctx, worker, 0, plan.GraceDefault)
}

// openSessionLocked ends the current session and opens a new one.
func (s *workerSession) openSessionLocked(
	ctx context.Context, worker string, ttl time.Duration, grace plan.GracePercent, options ...client.SessionOption,
) *client.Session {
	s.endSessionLocked(ctx, worker)
	settings := s.process.cfg.Plan.Settings.ForClient(s.process.cfg.ClientName)
	ttl, grace = cmp.Or(ttl, settings.TTL), cmp.Or(grace, settings.Grace)
	options = append(options, client.WithTTL(ttl), client.WithLabel(worker))
	gracePeriod := graceDuration(ttl, grace)
	if gracePeriod > 0 {
		options = append(options, client.WithGrace(gracePeriod))
	}
	cluster := cmp.Or(s.nextSessionCluster, s.process.client.Home())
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
func (s *workerSession) registerSession(op uint64, session *client.Session) {
	c := clientapi.Of(session).Credential()
	s.process.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: c.Session})
	if !s.isUnpublished {
		s.process.deps.Credentials.Publish(s.ownerName, c)
	}
	s.setSession(session)
	s.process.recordSessionEvents(session)
}

// endSessionLocked ends the current session if it is alive.
func (s *workerSession) endSessionLocked(ctx context.Context, worker string) bool {
	session := s.liveSession()
	if session == nil {
		return false
	}
	s.setSession(nil)
	return s.process.endOrAbandonSession(ctx, worker, session, history.OpEndSession)
}

// endSession ends the current session if it is alive, and waits for the response.
func (s *workerSession) endSession(ctx context.Context, worker string) bool {
	if !s.lockLifecycle(ctx) {
		return false
	}
	defer s.unlockLifecycle()
	return s.endSessionLocked(ctx, worker)
}

func (s *workerSession) abandonSession(ctx context.Context, worker string) bool {
	return s.discardSession(ctx, worker, s.liveSession(), history.OpAbandonSession)
}

// discardSession ends or abandons a session, which need not be the current one.
func (s *workerSession) discardSession(ctx context.Context, worker string, session *client.Session, operation history.Operation) bool {
	if session == nil || !s.lockLifecycle(ctx) {
		return false
	}
	defer s.unlockLifecycle()
	if session == s.liveSession() {
		s.setSession(nil)
	}
	if session.Context().Err() != nil {
		return false
	}
	return s.process.endOrAbandonSession(ctx, worker, session, operation)
}

func (p *clientProcess) endOrAbandonSession(ctx context.Context, worker string, session *client.Session, operation history.Operation) bool {
	op := p.recordCall(callWithSession(session, history.Call{Worker: worker, Operation: operation}))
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
	p.eventConsumerWG.Go(func() {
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
