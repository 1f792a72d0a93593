package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// holder returns a client that holds a lock, one second after its last heartbeat.
func holder(t *testing.T, change func(c *history.Command)) (*run, *testClient, history.Grant) {
	t.Helper()
	r := newRun(t)
	r.record(threeVoters)
	p := r.join("c1")
	c := acquireOf(1, "/p", history.Exclusive, -1)
	if change != nil {
		change(&c)
	}
	g := p.acquireAs(c)
	p.beat()
	p.pass(time.Second)
	return r, p, g
}

func TestHeldAcceptsValidHistory(t *testing.T) {
	for name, happens := range map[string]func(r *run, p *testClient, g history.Grant){
		"a grant that lasts as long as its session": func(_ *run, p *testClient, g history.Grant) { p.onValid(g, 4990*time.Millisecond) },
		"doubt after the last heartbeat's time": func(_ *run, p *testClient, g history.Grant) {
			p.pass(5 * time.Second)
			p.sees(history.SessionJeopardy)
			p.onValid(g, 0)
		},
		"the loss of what was revoked": func(_ *run, p *testClient, g history.Grant) {
			p.commit(p.request(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.onValid(g, 0)
		},
		"the loss of what was released": func(_ *run, p *testClient, g history.Grant) {
			p.call(history.Call{Operation: history.OpRelease, Session: p.session, Path: g.Path, Token: g.Token})
			p.onValid(g, 0)
		},
		"the loss of a session that has expired": func(r *run, p *testClient, g history.Grant) {
			p.pass(10 * time.Second)
			r.expire(p)
			p.sees(history.SessionExpired)
			p.onValid(g, 0)
		},
		"doubt because of a clock that was set forward": func(r *run, p *testClient, g history.Grant) {
			r.record(history.ClockJump{Name: "c1", Offset: time.Minute})
			p.sees(history.SessionJeopardy)
			r.record(history.ClockJump{Name: "c1", Offset: -time.Minute})
			p.onValid(g, 0)
		},
		"a grant of a client that is behind": func(r *run, p *testClient, g history.Grant) {
			p.acquire(1, "/q", history.Exclusive)
			p.pass(4 * time.Second)
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.at, TTL: ttl, Grace: grace, GrantsOutdated: true,
			})
			p.pass(2 * time.Second)
			p.onValid(g, 0)
		},
		"a grant of a client that is behind on a new connection": func(r *run, p *testClient, g history.Grant) {
			p.pass(4500 * time.Millisecond)
			p.ask(history.Command{Kind: history.CommandBindSession, Session: p.session})
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.at, TTL: ttl, Grace: grace, GrantsOutdated: true,
			})
			p.pass(3 * time.Second)
			p.onValid(g, 0)
		},
		"a rejection of who holds what is revoked": func(_ *run, p *testClient, g history.Grant) {
			p.commit(p.request(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.rejectedAsRevoked(g)
		},
		"the loss of a grant that is revoked before its owner hears of it": func(_ *run, p *testClient, g history.Grant) {
			p.call(history.Call{Operation: history.OpRelease, Session: p.session, Path: g.Path, Token: g.Token})
			p.letsGo(g)
			p.pass(time.Second)
			op := p.call(history.Call{Operation: history.OpAcquire, Session: p.session, Owner: g.Owner, Path: g.Path, Wait: -1})
			p.letsGo(p.commit(p.request(acquireOf(g.Owner, g.Path, history.Exclusive, -1)))[0].Grant)
			p.returned(op, history.Return{Outcome: history.OutcomeUnknown, Error: "ErrRevoked"})
		},
		"the error in an abandoned session": func(_ *run, p *testClient, g history.Grant) {
			p.call(history.Call{Operation: history.OpAbandonSession, Session: p.session})
			op := p.call(history.Call{Operation: history.OpValidate, Session: p.session, Path: g.Path, Token: g.Token})
			p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrSessionExpired"})
		},
		"a context that hears late of doubt that has passed": func(_ *run, p *testClient, g history.Grant) {
			p.pass(6 * time.Second)
			p.beat()
			p.pass(time.Second)
			p.ends(g)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, g := holder(t, nil)
			p.onValid(g, 5*time.Second)
			happens(r, p, g)
			r.keeps(oracle.Held)
		})
	}
}

// A client that receives two remaining hold times uses the one that expires first on its clock, which
// may run fast.
func TestHeldUsesEarliestExpiryOnClientClock(t *testing.T) {
	r, p, g := holder(t, func(c *history.Command) { c.Hold = 5 * time.Second })
	p.pass(2 * time.Second)
	p.beat()
	const remaining = 1915 * time.Millisecond
	call := p.ask(history.Command{Kind: history.CommandGetSession, Session: p.session})
	p.record(history.Response{
		Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView},
		View: history.View{Grants: []history.Grant{g}, Remaining: []time.Duration{remaining}},
	})
	p.onValid(g, 1858*time.Millisecond)
	r.keeps(oracle.Held)
}

// A clock jump can change which of the two hold times expires first.
func TestHeldUsesEarliestExpiryAfterClockJump(t *testing.T) {
	r := newRun(t)
	p := r.join("c1")
	p.record(history.ClockJump{Name: p.name, Offset: 200 * time.Millisecond})
	c := acquireOf(1, "/p", history.Exclusive, -1)
	c.Hold = 5 * time.Second
	g := p.acquireAs(c)
	p.pass(time.Second)
	p.record(history.ClockJump{Name: p.name, Offset: -200 * time.Millisecond})
	p.pass(100 * time.Millisecond)
	call := p.ask(history.Command{Kind: history.CommandGetSession, Session: p.session})
	p.record(history.Response{
		Client: p.name, Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView},
		View: history.View{Grants: []history.Grant{g}, Remaining: []time.Duration{3890 * time.Millisecond}},
	})
	p.beat()
	p.pass(time.Second)
	p.record(history.ClockJump{Name: p.name, Offset: 200 * time.Millisecond})
	p.onValid(g, 2600*time.Millisecond)
	r.keeps(oracle.Held)
}

func TestHeldCatches(t *testing.T) {
	hold := func(c *history.Command) { c.Hold = 4 * time.Second }
	for name, c := range map[string]struct {
		change func(c *history.Command)
		spoil  func(r *run, p *testClient, g history.Grant)
		says   string
	}{
		"a grant that is lost early": {nil, func(_ *run, p *testClient, g history.Grant) { p.onValid(g, 0) }, "considers token 1 valid for 0s"},
		"a grant that is held for too short a time": {
			nil, func(_ *run, p *testClient, g history.Grant) { p.onValid(g, 2*time.Second) }, "considers token 1 valid for 2s",
		},
		"half a hold": {hold, func(_ *run, p *testClient, g history.Grant) { p.onValid(g, time.Second) }, "considers token 1 valid for 1s"},
		"a heartbeat that is ignored": {nil, func(_ *run, p *testClient, g history.Grant) {
			p.pass(3 * time.Second)
			p.beat()
			p.pass(3 * time.Second)
			p.onValid(g, 0)
		}, "considers token 1 valid for 0s"},
		"a context that ends early": {nil, func(_ *run, p *testClient, g history.Grant) { p.ends(g) }, "context for token 1 was canceled"},
		"a step of a clock that is taken for more": {nil, func(r *run, p *testClient, _ history.Grant) {
			r.record(history.ClockJump{Name: "c1", Offset: 10 * time.Millisecond})
			p.sees(history.SessionJeopardy)
		}, "in jeopardy at"},
		"a clock that is set back": {nil, func(r *run, p *testClient, _ history.Grant) {
			r.record(history.ClockJump{Name: "c1", Offset: -time.Minute})
			p.sees(history.SessionJeopardy)
		}, "in jeopardy at"},
		"a session that is lost early": {
			nil, func(_ *run, p *testClient, _ history.Grant) { p.sees(history.SessionExpired) },
			"considers session",
		},
		"a client that sends no heartbeats": {nil, func(r *run, p *testClient, _ history.Grant) {
			p.pass(time.Minute)
			r.record(history.Session{Client: "c1", Session: p.session, State: history.SessionJeopardy, TTL: ttl})
		}, "too few heartbeats"},
		"reported by an error": {nil, func(_ *run, p *testClient, g history.Grant) {
			op := p.call(history.Call{Operation: history.OpValidate, Session: p.session, Path: g.Path, Token: g.Token})
			p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrSessionExpired"})
		}, "got ErrSessionExpired"},
		"a client that is behind although nothing has happened": {nil, func(r *run, p *testClient, g history.Grant) {
			p.pass(4500 * time.Millisecond)
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.at, TTL: ttl, Grace: grace, GrantsOutdated: true,
			})
			p.pass(3 * time.Second)
			p.onValid(g, 0)
		}, "considers token 1 valid for 0s"},
		"a TTL that is shorter than the session's": {nil, func(r *run, p *testClient, g history.Grant) {
			r.record(history.HeartbeatAck{
				Client: "c1", Session: p.session, Source: history.HeartbeatRegular, SentAt: r.at, TTL: ttl / 2, Grace: grace / 2,
			})
			p.pass(4 * time.Second)
			p.onValid(g, 0)
		}, "considers token 1 valid for 0s"},
		"a holder that takes less time to yield than it asked for": {nil, func(_ *run, p *testClient, g history.Grant) {
			p.commit(p.request(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.pass(time.Second)
			p.onValid(g, 0)
		}, "considers token 1 valid for 0s"},
		"a rejection of who has let go of what is revoked": {nil, func(_ *run, p *testClient, g history.Grant) {
			p.commit(p.request(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.pass(grace)
			p.ask(p.request(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: 1}))
			p.pass(10 * time.Millisecond)
			p.rejectedAsRevoked(g)
		}, "had already released"},
		"a revocation that is acknowledged within the stop margin": {nil, func(_ *run, p *testClient, g history.Grant) {
			p.commit(p.request(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))
			p.pass(grace - 500*time.Millisecond)
			p.ask(p.request(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: 1}))
		}, "its work may run for the stop margin"},
		"a wait that is given up early": {nil, func(_ *run, p *testClient, _ history.Grant) {
			op := p.call(history.Call{Operation: history.OpAcquire, Session: p.session, Path: "/q", Wait: 3 * time.Second})
			p.pass(time.Second)
			p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
			p.pass(time.Second)
			p.call(history.Call{Operation: history.OpClose})
		}, "timed out after 1.001s, expected at least 3s"},
		"a wait without an end that has one": {nil, func(_ *run, p *testClient, _ history.Grant) {
			op := p.call(history.Call{Operation: history.OpAcquire, Session: p.session, Path: "/q", Wait: -1})
			p.pass(time.Hour)
			p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
		}, "with no timeout set"},
	} {
		t.Run(name, func(t *testing.T) {
			r, p, g := holder(t, c.change)
			if name == "a holder that takes less time to yield than it asked for" {
				mutateEvent(r, 0, func(c *history.Call) bool { c.YieldDelay = 2 * time.Second; return c.Operation == history.OpAcquire })
			}
			r.keeps(oracle.Held)
			c.spoil(r, p, g)
			r.breaks(oracle.Held, c.says)
		})
	}
}

// A client may cancel its waits when its process is shutting down.
func TestWaitsEndWithTheirProcess(t *testing.T) {
	r, p, _ := holder(t, nil)
	op := p.call(history.Call{Operation: history.OpAcquire, Session: p.session, Path: "/q", Wait: -1})
	p.pass(time.Second)
	p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
	p.call(history.Call{Operation: history.OpClose})
	r.keeps(oracle.Held)
	require.Zero(t, oracle.Held.Check(&r.log).Broken)
}

// onValid records the result of a validity check.
func (p *testClient) onValid(g history.Grant, left time.Duration) {
	p.record(history.ValidityCheck{
		Client: p.name, Worker: p.name + "/w1", Session: p.session,
		Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token,
		Held: left > 0, ValidFor: left,
	})
}

// ends records that a grant's context was canceled.
func (p *testClient) ends(g history.Grant) {
	p.record(history.ValidityCheck{
		Client: p.name, Worker: p.name + "/w1", Session: p.session, Owner: g.Owner, Path: g.Path, Mode: g.Mode, Token: g.Token, Ended: true,
	})
}

// sees records the session's state as the client sees it.
func (p *testClient) sees(state history.SessionState) {
	p.record(history.Session{Client: p.name, Session: p.session, State: state, TTL: ttl, Grace: grace})
}

// letsGo releases a revoked grant.
func (p *testClient) letsGo(g history.Grant) {
	number := p.commit(p.request(history.Command{Kind: history.CommandRevoke, Path: g.Path, Token: g.Token}))[0].RevocationNumber
	seen := p.request(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: number})
	p.ask(seen)
	p.commit(seen)
}

// rejectedAsRevoked records that an acquire by the grant's owner is rejected because of the
// revocation.
func (p *testClient) rejectedAsRevoked(g history.Grant) {
	op := p.call(history.Call{Operation: history.OpAcquire, Session: p.session, Owner: g.Owner, Path: g.Path, Wait: -1})
	p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrRevoked"})
}
