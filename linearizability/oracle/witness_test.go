package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// ordinary returns a run with a typical mix of operations.
func ordinary(t *testing.T) *run {
	t.Helper()
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	g := a.acquire(1, "/x", history.Exclusive)
	again := a.acquire(1, "/x", history.Exclusive)
	b.try(1, "/x", history.Shared)
	w := b.queue(2, "/x", history.Exclusive)
	a.list("/")
	a.release(again)
	a.validate(g)
	a.release(g)
	won := w.got()
	b.list("/x")
	a.validate(g)
	b.release(won)
	a.acquire(1, "/y", history.Shared)
	r.pass(2 * ttl)
	r.expire(a)
	b.list("/")
	return r
}

func TestWitnessFollowsTheLog(t *testing.T) {
	ordinary(t).keeps(oracle.Witness)
}

func TestWitnessCatches(t *testing.T) {
	cases := map[string]struct {
		spoil func(r *run)
		says  string
	}{
		"an engine that returns a different result": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Results) == 1 && e.Results[0].Kind == history.ResultGranted {
					e.Results[0].Grant.Token++
					return true
				}
				return false
			})
		}, "the model expects"},
		"an engine that releases a lock held twice": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Changes) == 1 && e.Changes[0].Kind == history.ChangeReentryReleased {
					e.Changes = []history.Change{e.Changes[0]}
					e.Changes[0].Kind = history.ChangeGrantEnded
					return true
				}
				return false
			})
		}, "change 1 is session 1 no longer holds"},
		"a client that reads another's session": {func(r *run) {
			thief := r.join("c3")
			thief.returned(thief.call(history.Call{Operation: history.OpSteal, Session: 1}),
				history.Return{Outcome: history.OutcomeOK, Detail: "all of it"})
		}, "used session 1 without its secret: all of it"},
		"an engine that makes an unrequested change": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				e.Changes = append(e.Changes[:len(e.Changes):len(e.Changes)], history.Change{Kind: history.ChangeGranted})
				return true
			})
		}, "the model expects: none"},
		"a response that contradicts the log": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.Result.Grant.Floor++
				return e.Result.Kind == history.ResultGranted
			})
		}, "but the result in entry"},
		"a response to another request": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				released := e.Result.Kind == history.ResultReleased
				if released {
					e.Result = history.Result{Kind: history.ResultQueued, Waiter: 1, Position: e.Result.Position}
				}
				return released
			})
		}, "but the result in entry"},
		"a response without a request": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.Call += 1000; return true })
		}, "never sent"},
		"a response to an unsent attempt": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.Attempt = 2; return true })
		}, "attempt 2 of a request"},
		"an acknowledged request that the log has lost": {func(r *run) {
			drop(r, func(e history.Entry) bool { return e.Index == r.index-1 })
			drop(r, func(e history.Entry) bool { return e.Index == r.index })
		}, "the request is not in the log"},
		"a command that was never sent": {func(r *run) {
			drop(r, func(e history.Request) bool { return e.Command.Kind == history.CommandRelease })
		}, "which no client has sent"},
		"entries out of order": {func(r *run) {
			mutateEvent(r, 5, func(e *history.Entry) bool { e.Index--; return true })
		}, "the log has entry"},
		"a session opened as another": {func(r *run) {
			mutateEvent(r, 1, func(e *history.Response) bool { e.Result.Session = 7; return e.Result.Kind == history.ResultOpened })
		}, "open-session returned opened (session 7"},
		"a grant that was never issued": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Return) bool { e.Token += 10; return e.Token > 10 })
		}, "has not granted"},
		"a grant reported to the wrong caller": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Return) bool { was := e.Token; e.Token = 1; return was == 2 })
		}, "the log granted"},
		"a grant reported twice": {func(r *run) {
			op := r.ops + 1
			r.record(history.Call{
				Op: op, Client: "c2", Worker: "c2/w1", Operation: history.OpAcquire, Session: 2, Owner: 2, Path: "/x", Mode: history.Exclusive,
			})
			r.record(history.Return{Op: op, Outcome: history.OutcomeOK, Token: 2, Floor: 1})
		}, "had ended (released) before the call"},
		"an extra acquisition reported": {func(r *run) {
			p := testClient{run: r, name: "c1", session: 1, sequence: 100}
			w := r.join("c3")
			g := w.acquire(1, "/z", history.Shared)
			op := w.call(history.Call{Operation: history.OpAcquire, Session: w.session, Owner: 1, Path: "/z", Mode: history.Shared})
			p.returned(op, history.Return{Outcome: history.OutcomeOK, Token: g.Token, Floor: g.Floor})
		}, ", but the log has 1"},
		"a release that never reached the service": {func(r *run) {
			w := r.join("c3")
			g := w.acquire(1, "/z", history.Shared)
			op := w.call(history.Call{Operation: history.OpRelease, Session: w.session, Owner: 1, Path: "/z", Mode: history.Shared, Token: g.Token})
			w.returned(op, history.Return{Outcome: history.OutcomeOK})
		}, ", but the log has 0"},
		"a grant that is reported as held after its end": {func(r *run) {
			w := r.join("c3")
			op := w.call(history.Call{Operation: history.OpValidate, Session: 1, Owner: 1, Path: "/x", Token: 1})
			w.returned(op, history.Return{Outcome: history.OutcomeOK})
		}, "it was not held at any point"},
		"a return without a call": {func(r *run) {
			r.record(history.Return{Op: 1000, Outcome: history.OutcomeOK})
		}, "was never called"},
		"a definite failure that is in the log": {func(r *run) {
			w := r.join("c3")
			c := w.request(acquireOf(1, "/z", history.Shared, -1))
			call := w.ask(c)
			w.told(call, history.Result{Kind: history.ResultProblem, Code: history.CodeNoLeader})
			w.commit(c)
		}, "as not executed, but appears"},
		"an acquire both definitely rejected and granted": {func(r *run) {
			w := r.join("c3")
			c := w.request(acquireOf(1, "/z", history.Shared, -1))
			op := w.call(callOf(c))
			w.ask(c)
			w.commit(c)
			w.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrUnavailable"})
		}, "got ErrUnavailable"},
		"an acquire that takes effect after it has timed out": {func(r *run) {
			w := r.join("c3")
			c := w.request(acquireOf(1, "/z", history.Shared, -1))
			op := w.call(callOf(c))
			w.ask(c)
			w.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
			w.commit(c)
		}, "got ErrTimeout"},
		"a waiter granted after being rejected": {func(r *run) {
			w := r.join("c3")
			g := w.acquire(1, "/z", history.Exclusive)
			q := w.queue(2, "/z", history.Exclusive)
			w.returned(q.op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
			w.release(g)
		}, "got ErrTimeout"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := ordinary(t)
			c.spoil(r)
			r.breaks(oracle.Witness, c.says)
		})
	}
}

func TestWitnessCatchesReads(t *testing.T) {
	cases := map[string]struct {
		spoil func(r *run)
		says  string
	}{
		"of a state that predates the request": {func(r *run) {
			r.record(history.Entry{Index: r.index + 1, Term: 1, Time: r.at})
			w := testClient{run: r, name: "c9"}
			w.list("/") // served at the previous entry
		}, "had been committed before the request"},
		"of a state that is not committed yet": {func(r *run) {
			w := testClient{run: r, name: "c9"}
			r.index++
			w.list("/")
			r.index--
			r.tick()
		}, "before entry"},
		"that leave out a lock": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.View.Locks = nil
				return len(e.View.Locks) == 0 && e.View.Linearizable && e.Result.Kind == history.ResultView
			})
		}, "shows 0 rows"},
		"that show another holder": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				if len(e.View.Locks) == 0 {
					return false
				}
				e.View.Locks = []history.Lock{e.View.Locks[0]}
				e.View.Locks[0].Waiters += 3
				return true
			})
		}, "where the log has"},
		"that hide that more follow": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.View.More = true; return len(e.View.Locks) > 0 })
		}, "returned more="},
		"that deny a grant": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				held := e.View.Held
				e.View.Held, e.View.Grants = false, nil
				return held
			})
		}, "returned held=false"},
		"that confirm an ended grant": {func(r *run) {
			mutateEvent(r, 1, func(e *history.Response) bool {
				validated := e.Result.Kind == history.ResultView && e.View.Locks == nil
				e.View.Held = true
				return validated
			})
		}, "returned held=true"},
		"that are stale without opting in": {func(r *run) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.View.Linearizable = false; return len(e.View.Locks) > 0 })
		}, "was served by a stale read"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := ordinary(t)
			c.spoil(r)
			r.breaks(oracle.Witness, c.says)
		})
	}
}

func TestWitnessEnforcesMaxStaleness(t *testing.T) {
	stale := func(r *run, index uint64, age time.Duration) {
		p := testClient{run: r, name: "c9"}
		call := p.ask(history.Command{Kind: history.CommandListWaiters, Path: "/", MaxStaleness: 5 * time.Second})
		v := history.View{Position: history.Position{Index: index}, Staleness: age}
		r.record(history.Response{Client: "c9", Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	}
	r := ordinary(t)
	before := r.index
	r.pass(10 * time.Second)
	r.tick()
	r.pass(3 * time.Second)
	stale(r, before, 4*time.Second)
	r.keeps(oracle.Witness)
	stale(r, before, time.Second)
	r.breaks(oracle.Witness, "had been committed before the request (age 1s)")

	r = ordinary(t)
	stale(r, r.index, 6*time.Second)
	r.breaks(oracle.Witness, "may be 6s old")
	r = ordinary(t)
	stale(r, r.index, -1)
	r.breaks(oracle.Witness, "old")
}

func TestWitnessDistinguishesRejectedSessions(t *testing.T) {
	r := ordinary(t)
	p := testClient{run: r, name: "c2", calls: 50}
	call := p.ask(history.Command{Kind: history.CommandBindSession, Session: 1})
	p.told(call, history.Result{Kind: history.ResultRejected, Reason: history.ReasonSessionExpired})
	r.keeps(oracle.Witness)
	call = p.ask(history.Command{Kind: history.CommandBindSession, Session: 2})
	p.told(call, history.Result{Kind: history.ResultRejected, Reason: history.ReasonSessionUnknown})
	r.breaks(oracle.Witness, "which contradicts the log")
}

func TestWitnessChecksLogWithoutResults(t *testing.T) {
	r := ordinary(t)
	for i, l := range r.log.Lines {
		if e, is := l.Event.(history.Entry); is {
			e.Results, e.Changes, e.NotApplied = nil, nil, true
			r.log.Lines[i].Event = e
		}
	}
	r.keeps(oracle.Witness)
	mutateEvent(r, 0, func(e *history.Response) bool { e.Result.Grant.Token++; return e.Result.Kind == history.ResultGranted })
	r.breaks(oracle.Witness, "but the result in entry")
}

func TestWitnessWithoutResponses(t *testing.T) {
	r := newRun(t)
	r.tick()
	v := oracle.Witness.Check(&r.log)
	require.True(t, v.Vacuous())
}

// If a request was never executed, the next request reuses its sequence number and may be identical to it.
func TestWitnessTracksSequenceOwner(t *testing.T) {
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	held := b.acquire(1, "/p", history.Exclusive)
	c := a.request(acquireOf(1, "/p", history.Exclusive, -1))
	op := a.call(callOf(c))
	a.told(a.ask(c), history.Result{Kind: history.ResultProblem, Code: history.CodeNoLeader})
	a.returned(op, rejected("ErrUnavailable"))

	op = a.call(callOf(c))
	a.told(a.ask(c), a.commit(c)[0])
	b.release(held)
	waiting{a, op, c}.got()
	r.keeps(oracle.Witness)
	r.keeps(oracle.Porcupine{}.Oracle())
}
