package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// buildHolderHistory returns a client that holds a lock, one second after its last heartbeat.
func buildHolderHistory(t *testing.T, change func(c *history.Command)) (*historyBuilder, *testClient, history.Grant) {
	t.Helper()
	r := newHistoryBuilder(t)
	r.record(threeVoters)
	p := r.startClient("c1")
	c := acquireCommand(1, "/p", history.Exclusive, -1)
	if change != nil {
		change(&c)
	}
	g := p.acquireWithCommand(c)
	p.recordHeartbeatAck()
	p.advanceTime(time.Second)
	return r, p, g
}

func TestRetentionAcceptsValidHistory(t *testing.T) {
	for name, record := range map[string]func(r *historyBuilder, p *testClient, g history.Grant){
		"a grant that lasts as long as its session": func(_ *historyBuilder, p *testClient,
			g history.Grant,
		) {
			p.recordValidFor(g, 4990*time.Millisecond)
		},
		"doubt after the last heartbeat's time": func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.advanceTime(5 * time.Second)
			p.recordSessionState(history.SessionJeopardy)
			p.recordValidFor(g, 0)
		},
		"the loss of what was revoked": func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.commit(p.withHeader(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.recordValidFor(g, 0)
		},
		"the loss of what was released": func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.recordCall(history.Call{Operation: history.OpRelease, Session: p.session, Path: g.Path, Token: g.Token})
			p.recordValidFor(g, 0)
		},
		"the loss of a session that has expired": func(r *historyBuilder, p *testClient, g history.Grant) {
			p.advanceTime(10 * time.Second)
			r.expireSession(p)
			p.recordSessionState(history.SessionExpired)
			p.recordValidFor(g, 0)
		},
		"doubt because of a clock that was set forward": func(r *historyBuilder, p *testClient, g history.Grant) {
			r.record(history.ClockJump{Name: "c1", Offset: time.Minute})
			p.recordSessionState(history.SessionJeopardy)
			r.record(history.ClockJump{Name: "c1", Offset: -time.Minute})
			p.recordValidFor(g, 0)
		},
		"a grant of a client that is behind": func(r *historyBuilder, p *testClient, g history.Grant) {
			p.acquire(1, "/q", history.Exclusive)
			p.advanceTime(4 * time.Second)
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.now, TTL: ttl, Grace: grace, GrantsOutdated: true,
			})
			p.advanceTime(2 * time.Second)
			p.recordValidFor(g, 0)
		},
		"a grant of a client that is behind on a new connection": func(r *historyBuilder, p *testClient, g history.Grant) {
			p.advanceTime(4500 * time.Millisecond)
			p.sendRequest(history.Command{Kind: history.CommandBindSession, Session: p.session})
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.now, TTL: ttl, Grace: grace, GrantsOutdated: true,
			})
			p.advanceTime(3 * time.Second)
			p.recordValidFor(g, 0)
		},
		"a rejection of who holds what is revoked": func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.commit(p.withHeader(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.failAcquireAsRevoked(g)
		},
		"the loss of a grant that is revoked before its owner hears of it": func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.recordCall(history.Call{Operation: history.OpRelease, Session: p.session, Path: g.Path, Token: g.Token})
			p.revokeAndAcknowledge(g)
			p.advanceTime(time.Second)
			op := p.recordCall(history.Call{Operation: history.OpAcquire, Session: p.session, Owner: g.Owner, Path: g.Path, Wait: -1})
			p.revokeAndAcknowledge(p.commit(p.withHeader(acquireCommand(g.Owner, g.Path, history.Exclusive, -1)))[0].Grant)
			p.recordReturn(op, history.Return{Outcome: history.OutcomeUnknown, Error: "ErrRevoked"})
		},
		"the error in an abandoned session": func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.recordCall(history.Call{Operation: history.OpAbandonSession, Session: p.session})
			op := p.recordCall(history.Call{Operation: history.OpValidate, Session: p.session, Path: g.Path, Token: g.Token})
			p.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrSessionExpired"})
		},
		"a context that hears late of doubt that has passed": func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.advanceTime(6 * time.Second)
			p.recordHeartbeatAck()
			p.advanceTime(time.Second)
			p.recordGrantCanceled(g)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, g := buildHolderHistory(t, nil)
			p.recordValidFor(g, 5*time.Second)
			record(r, p, g)
			r.requirePasses(oracle.Retention)
		})
	}
}

// A client that receives two remaining hold times uses the one that expires first on its clock, which
// may run fast.
func TestRetentionUsesEarliestExpiryOnClientClock(t *testing.T) {
	r, p, g := buildHolderHistory(t, func(c *history.Command) { c.Hold = 5 * time.Second })
	p.advanceTime(2 * time.Second)
	p.recordHeartbeatAck()
	const remaining = 1915 * time.Millisecond
	call := p.sendRequest(history.Command{Kind: history.CommandGetSession, Session: p.session})
	p.record(history.Response{
		Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView},
		View: history.View{Grants: []history.Grant{g}, Remaining: []time.Duration{remaining}},
	})
	p.recordValidFor(g, 1858*time.Millisecond)
	r.requirePasses(oracle.Retention)
}

// A clock jump can change which of the two hold times expires first.
func TestRetentionUsesEarliestExpiryAfterClockJump(t *testing.T) {
	r := newHistoryBuilder(t)
	p := r.startClient("c1")
	p.record(history.ClockJump{Name: p.name, Offset: 200 * time.Millisecond})
	c := acquireCommand(1, "/p", history.Exclusive, -1)
	c.Hold = 5 * time.Second
	g := p.acquireWithCommand(c)
	p.advanceTime(time.Second)
	p.record(history.ClockJump{Name: p.name, Offset: -200 * time.Millisecond})
	p.advanceTime(100 * time.Millisecond)
	call := p.sendRequest(history.Command{Kind: history.CommandGetSession, Session: p.session})
	p.record(history.Response{
		Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView},
		View: history.View{Grants: []history.Grant{g}, Remaining: []time.Duration{3890 * time.Millisecond}},
	})
	p.recordHeartbeatAck()
	p.advanceTime(time.Second)
	p.record(history.ClockJump{Name: p.name, Offset: 200 * time.Millisecond})
	p.recordValidFor(g, 2600*time.Millisecond)
	r.requirePasses(oracle.Retention)
}

func TestRetentionDetectsViolations(t *testing.T) {
	hold := func(c *history.Command) { c.Hold = 4 * time.Second }
	for name, c := range map[string]struct {
		change  func(c *history.Command)
		corrupt func(r *historyBuilder, p *testClient, g history.Grant)
		want    string
	}{
		"a grant that is lost early": {
			nil, func(_ *historyBuilder, p *testClient, g history.Grant) { p.recordValidFor(g, 0) }, "considers token 1 valid for 0s",
		},
		"a grant that is held for too short a time": {
			nil, func(_ *historyBuilder, p *testClient, g history.Grant) { p.recordValidFor(g, 2*time.Second) }, "considers token 1 valid for 2s",
		},
		"half a hold": {
			hold, func(_ *historyBuilder, p *testClient, g history.Grant) { p.recordValidFor(g, time.Second) }, "considers token 1 valid for 1s",
		},
		"a heartbeat that is ignored": {nil, func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.advanceTime(3 * time.Second)
			p.recordHeartbeatAck()
			p.advanceTime(3 * time.Second)
			p.recordValidFor(g, 0)
		}, "considers token 1 valid for 0s"},
		"a context that ends early": {
			nil, func(_ *historyBuilder, p *testClient, g history.Grant) { p.recordGrantCanceled(g) }, "context for token 1 was canceled",
		},
		"a step of a clock that is taken for more": {nil, func(r *historyBuilder, p *testClient, _ history.Grant) {
			r.record(history.ClockJump{Name: "c1", Offset: 10 * time.Millisecond})
			p.recordSessionState(history.SessionJeopardy)
		}, "in jeopardy at"},
		"a clock that is set back": {nil, func(r *historyBuilder, p *testClient, _ history.Grant) {
			r.record(history.ClockJump{Name: "c1", Offset: -time.Minute})
			p.recordSessionState(history.SessionJeopardy)
		}, "in jeopardy at"},
		"a session that is lost early": {
			nil, func(_ *historyBuilder, p *testClient, _ history.Grant) { p.recordSessionState(history.SessionExpired) },
			"considers session",
		},
		"a client that sends no heartbeats": {nil, func(r *historyBuilder, p *testClient, _ history.Grant) {
			p.advanceTime(time.Minute)
			r.record(history.Session{Client: "c1", Session: p.session, State: history.SessionJeopardy, TTL: ttl})
		}, "too few heartbeats"},
		"reported by an error": {nil, func(_ *historyBuilder, p *testClient, g history.Grant) {
			op := p.recordCall(history.Call{Operation: history.OpValidate, Session: p.session, Path: g.Path, Token: g.Token})
			p.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrSessionExpired"})
		}, "got ErrSessionExpired"},
		"a client that is behind although nothing has happened": {nil, func(r *historyBuilder, p *testClient, g history.Grant) {
			p.advanceTime(4500 * time.Millisecond)
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.now, TTL: ttl, Grace: grace, GrantsOutdated: true,
			})
			p.advanceTime(3 * time.Second)
			p.recordValidFor(g, 0)
		}, "considers token 1 valid for 0s"},
		"a TTL that is shorter than the session's": {nil, func(r *historyBuilder, p *testClient, g history.Grant) {
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.now, TTL: ttl / 2, Grace: grace / 2,
			})
			p.advanceTime(4 * time.Second)
			p.recordValidFor(g, 0)
		}, "considers token 1 valid for 0s"},
		"a holder that takes less time to yield than it asked for": {nil, func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.commit(p.withHeader(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.advanceTime(time.Second)
			p.recordValidFor(g, 0)
		}, "considers token 1 valid for 0s"},
		"a rejection of who has let go of what is revoked": {nil, func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.commit(p.withHeader(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.advanceTime(grace)
			p.sendRequest(p.withHeader(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: 1}))
			p.advanceTime(10 * time.Millisecond)
			p.failAcquireAsRevoked(g)
		}, "had already released"},
		"a revocation that is acknowledged before the release": {nil, func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.commit(p.withHeader(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.advanceTime(grace + time.Second)
			p.sendRequest(p.withHeader(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: 1}))
		}, "acknowledged a revocation while c1/w1 had not released it"},
		"a bare grant that the client releases by itself": {nil, func(_ *historyBuilder, p *testClient, g history.Grant) {
			p.commit(p.withHeader(history.Command{Kind: history.CommandRelease, Owner: g.Owner, Path: g.Path, Token: g.Token}))
		}, "gave up token 1 while c1/w1 had not released it"},
		"a wait that is given up early": {nil, func(_ *historyBuilder, p *testClient, _ history.Grant) {
			op := p.recordCall(history.Call{Operation: history.OpAcquire, Session: p.session, Path: "/q", Wait: 3 * time.Second})
			p.advanceTime(time.Second)
			p.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
			p.advanceTime(time.Second)
			p.recordCall(history.Call{Operation: history.OpCloseClient})
		}, "timed out after 1.001s, expected at least 3s"},
		"a wait without an end that has one": {nil, func(_ *historyBuilder, p *testClient, _ history.Grant) {
			op := p.recordCall(history.Call{Operation: history.OpAcquire, Session: p.session, Path: "/q", Wait: -1})
			p.advanceTime(time.Hour)
			p.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
		}, "with no timeout set"},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, g := buildHolderHistory(t, c.change)
			if name == "a holder that takes less time to yield than it asked for" {
				mutateEvent(r, 0, func(c *history.Call) bool { c.YieldDelay = 2 * time.Second; return c.Operation == history.OpAcquire })
			}
			r.requirePasses(oracle.Retention)
			c.corrupt(r, p, g)
			r.requireViolation(oracle.Retention, c.want)
		})
	}
}

func TestRetentionChecksOpenBlocks(t *testing.T) {
	release := func(p *testClient, g history.Grant) {
		p.commit(p.withHeader(history.Command{Kind: history.CommandRelease, Owner: g.Owner, Path: g.Path, Token: g.Token}))
	}
	for name, c := range map[string]struct {
		record func(p *testClient, g history.Grant)
		want   string // empty if the history is valid
	}{
		"released after the block": {func(p *testClient, g history.Grant) {
			p.recordCall(history.Call{Operation: history.OpRelease, Session: p.session, Path: g.Path, Token: g.Token})
			release(p, g)
		}, ""},
		"released in the block": {release, "while the Do function of c1/w1 was still running"},
		"reentrant acquisition released": {func(p *testClient, g history.Grant) {
			p.commit(p.withHeader(acquireCommand(g.Owner, g.Path, history.Exclusive, -1)))
			release(p, g)
		}, ""},
		"session ended in the block": {func(p *testClient, _ history.Grant) {
			p.recordCall(history.Call{Operation: history.OpEndSession, Session: p.session})
			p.commit(p.withHeader(history.Command{Kind: history.CommandEndSession}))
		}, "while the Do function of c1/w1 was still running"},
		"session dropped by Close": {func(p *testClient, _ history.Grant) {
			p.recordCall(history.Call{Operation: history.OpCloseClient})
			p.recordSessionState(history.SessionExpired)
		}, "although it is alive"},
		"session abandoned": {func(p *testClient, _ history.Grant) {
			p.recordCall(history.Call{Operation: history.OpAbandonSession, Session: p.session})
			p.recordHeartbeatAck()
			p.recordSessionState(history.SessionExpired)
		}, ""},
		"session expired after a fault": {func(p *testClient, _ history.Grant) {
			p.record(history.Process{Name: p.name, Transition: history.ProcessPaused})
			p.advanceTime(3 * ttl)
			p.expireSession(p)
		}, ""},
		"session expired without a fault": {func(p *testClient, _ history.Grant) {
			p.advanceTime(3 * ttl)
			p.expireSession(p)
		}, "let session 1 expire"},
		"hold limit reached": {func(p *testClient, _ history.Grant) {
			p.advanceTime(time.Minute)
			p.tick()
		}, ""},
		"revocation acknowledged after the stop margin": {func(p *testClient, g history.Grant) {
			p.advanceTime(grace)
			p.revokeAndAcknowledge(g)
		}, "while the Do function of c1/w1 was still running"},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, g := buildHolderHistory(t, func(c *history.Command) { c.Hold = time.Minute })
			mutateEvent(r, 0, func(c *history.Call) bool { c.IsBlock = true; return c.Operation == history.OpAcquire })
			c.record(p, g)
			if c.want == "" {
				r.requirePasses(oracle.Retention)
				return
			}
			r.requireViolation(oracle.Retention, c.want)
		})
	}
}

// A client may cancel its waits when its process is shutting down.
func TestRetentionAllowsEarlyTimeoutOnShutdown(t *testing.T) {
	r, p, _ := buildHolderHistory(t, nil)
	op := p.recordCall(history.Call{Operation: history.OpAcquire, Session: p.session, Path: "/q", Wait: -1})
	p.advanceTime(time.Second)
	p.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
	p.recordCall(history.Call{Operation: history.OpCloseClient})
	r.requirePasses(oracle.Retention)
	require.Zero(t, oracle.Retention.Check(&r.log).Violations)
}

func (tc *testClient) recordValidFor(g history.Grant, remaining time.Duration) {
	tc.record(history.ValidityCheck{
		Client: tc.name, Worker: tc.name + "/w1", Session: tc.session,
		Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
		Held: remaining > 0, ValidFor: remaining,
	})
}

func (tc *testClient) recordGrantCanceled(g history.Grant) {
	tc.record(history.ValidityCheck{
		Client: tc.name, Worker: tc.name + "/w1", Session: tc.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token, Ended: true,
	})
}

func (tc *testClient) recordSessionState(state history.SessionState) {
	tc.record(history.Session{Client: tc.name, Session: tc.session, State: state, TTL: ttl, Grace: grace})
}

func (tc *testClient) revokeAndAcknowledge(g history.Grant) {
	number := tc.commit(tc.withHeader(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))[0].RevocationNumber
	seen := tc.withHeader(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: number})
	tc.sendRequest(seen)
	tc.commit(seen)
}

func (tc *testClient) failAcquireAsRevoked(g history.Grant) {
	op := tc.recordCall(history.Call{Operation: history.OpAcquire, Session: tc.session, Owner: g.Owner, Path: g.Path, Wait: -1})
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrRevoked"})
}
