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

// slot holds a session used by one or more workers.
type slot struct {
	p *process
	// worker is the name under which the session is published.
	worker string
	// secret means that the session is not published.
	secret bool
	// users counts the workers that are not done yet.
	users users

	// busy is a semaphore held while opening, closing or abandoning the session.
	busy    chan struct{}
	mu      sync.Mutex
	current *client.Session

	// at is the cluster for the next session, or nil for the home cluster. It is guarded by busy.
	at *client.Cluster
}

func newSlot(p *process, worker string) *slot {
	return &slot{p: p, worker: worker, busy: make(chan struct{}, 1), users: users{gone: make(chan struct{})}}
}

// users counts the workers that use a session slot.
type users struct {
	mu   sync.Mutex
	n    int
	gone chan struct{} // closed when the last user has left
}

// Add adds n to the count.
func (u *users) Add(n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.n += n
	if u.n == 0 {
		close(u.gone)
	}
}

// Done subtracts one from the count.
func (u *users) Done() { u.Add(-1) }

// take locks the slot. It returns false if ctx is done first.
func (s *slot) take(ctx context.Context) bool {
	select {
	case s.busy <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *slot) free() { <-s.busy }

// live returns the current session, or nil if it has expired or been closed.
func (s *slot) live() *client.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil || s.current.Context().Err() != nil {
		return nil
	}
	return s.current
}

func (s *slot) set(session *client.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = session
}

// session returns the slot's session. If none is alive, it opens one with the plan's settings, and
// returns nil if that fails.
func (s *slot) session(ctx context.Context, worker string) *client.Session {
	if !s.take(ctx) {
		return nil
	}
	defer s.free()
	if live := s.live(); live != nil {
		return live
	}
	return s.open(ctx, worker, 0, plan.GraceDefault)
}

// open ends the current session and opens a new one. The caller must have called take.
func (s *slot) open(ctx context.Context, worker string, ttl time.Duration, grace plan.GracePercent) *client.Session {
	s.vacate(ctx, worker)
	settings := s.p.cfg.Plan.Settings.ForClient(s.p.cfg.Client)
	ttl, grace = cmp.Or(ttl, settings.TTL), cmp.Or(grace, settings.Grace)
	options := []client.SessionOption{client.WithTTL(ttl), client.WithLabel(worker)}
	share := graceOf(ttl, grace)
	if share > 0 {
		options = append(options, client.WithGrace(share))
	}
	at := cmp.Or(s.at, s.p.client.Home())
	op := s.p.call(history.Call{Worker: worker, Operation: history.OpOpenSession, Cluster: at.Name(), TTL: ttl, Grace: share})
	session, err := at.NewSession(ctx, options...)
	if err != nil {
		s.p.failed(op, history.OpOpenSession, err)
		return nil
	}
	clientapi.Of(session).DisableHoldMargin() // the usual safety margin would hide bugs in hold limit expiry
	s.opened(op, session)
	return session
}

// graceOf returns a grace period as a duration; 0 means the client's default.
func graceOf(ttl time.Duration, g plan.GracePercent) time.Duration {
	switch g {
	case plan.GraceDefault:
		return 0
	case plan.GraceSmallest:
		return validity.MinGrace(ttl)
	default:
		return max(ttl*time.Duration(g)/100, validity.MinGrace(ttl))
	}
}

// opened records a new session and starts monitoring it.
func (s *slot) opened(op uint64, session *client.Session) {
	c := clientapi.Of(session).Credential()
	s.p.returned(op, history.Return{Outcome: history.OutcomeOK, Session: c.Session})
	if !s.secret {
		s.p.deps.Board.Publish(s.worker, c)
	}
	s.set(session)
	s.p.listen(session)
}

// vacate ends the current session if it is alive. The caller must have called take.
func (s *slot) vacate(ctx context.Context, worker string) bool {
	session := s.live()
	if session == nil {
		return false
	}
	s.set(nil)
	return s.p.part(ctx, worker, session, history.OpEndSession)
}

// end ends the current session if it is alive, and waits for the response.
func (s *slot) end(ctx context.Context, worker string) bool {
	if !s.take(ctx) {
		return false
	}
	defer s.free()
	return s.vacate(ctx, worker)
}

func (s *slot) abandon(ctx context.Context, worker string) bool {
	return s.give(ctx, worker, s.live(), history.OpAbandonSession)
}

// give ends or abandons a session, which need not be the slot's current one.
func (s *slot) give(ctx context.Context, worker string, session *client.Session, operation history.Operation) bool {
	if session == nil || !s.take(ctx) {
		return false
	}
	defer s.free()
	if session == s.live() {
		s.set(nil)
	}
	if session.Context().Err() != nil {
		return false
	}
	return s.p.part(ctx, worker, session, operation)
}

// part ends or abandons a session.
func (p *process) part(ctx context.Context, worker string, session *client.Session, operation history.Operation) bool {
	op := p.call(in(session, history.Call{Worker: worker, Operation: operation}))
	var err error
	if operation == history.OpAbandonSession {
		clientapi.Of(session).Abandon()
	} else {
		p.mu.Lock()
		p.ended[idOf(session)] = true
		p.mu.Unlock()
		err = session.End(ctx)
	}
	p.validities.pollAll()
	return p.concluded(op, operation, err)
}

// listen records a session's state changes and the cancellation of its context.
func (p *process) listen(session *client.Session) {
	c, events := clientapi.Of(session).Credential(), session.Events()
	record := history.ClusterRecorder{Cluster: c.Cluster, Next: p.record}
	context.AfterFunc(session.Context(), func() {
		p.mono.Now() // blocks while the simulated process is paused
		record.Record(history.Session{
			Client: p.cfg.Client, Session: c.Session, State: history.SessionExpired,
			Cause: context.Cause(session.Context()).Error(), IsNotification: true,
		})
	})
	p.listening.Go(func() {
		for e := range events {
			state := history.SessionState(e.State)
			p.mu.Lock()
			if e.State == client.StateExpired && p.ended[idOf(session)] {
				state = history.SessionEnded
			}
			p.mu.Unlock()
			news := history.Session{
				Client: p.cfg.Client, Session: c.Session, State: state,
				TTL: session.TTL(), Grace: session.Grace(), IsNotification: true,
			}
			if e.Cause != nil {
				news.Cause = e.Cause.Error()
			}
			record.Record(news)
		}
	})
}
