package oracle_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func buildTypicalHistory(t *testing.T) *historyBuilder {
	t.Helper()
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	g := a.acquire(1, "/x", history.Exclusive)
	reentered := a.acquire(1, "/x", history.Exclusive)
	b.tryHeldLock(1, "/x", history.Shared)
	w := b.queueAcquire(2, "/x", history.Exclusive)
	a.listLocks("/")
	a.release(reentered)
	a.validateGrant(g)
	a.release(g)
	won := w.receiveGrant()
	b.listLocks("/x")
	a.validateGrant(g)
	b.release(won)
	a.acquire(1, "/y", history.Shared)
	r.advanceTime(2 * ttl)
	r.expireSession(a)
	b.listLocks("/")
	return r
}

func TestReferenceModelAcceptsValidHistory(t *testing.T) {
	buildTypicalHistory(t).requirePasses(oracle.ReferenceModel)
}

func TestResponseOmitsRetryDelayOnlyIfWaitingCannotHelp(t *testing.T) {
	rejectSecondLock := func(limits history.Limits, retryAfter time.Duration) *historyBuilder {
		r := newHistoryBuilder(t, func(h *history.Header) { h.Limits = limits })
		a := r.startClient("c1")
		a.acquire(1, "/x", history.Exclusive)
		command := a.withHeader(acquireCommand(1, "/y", history.Exclusive, 0))
		call := a.sendRequest(command)
		result := r.commit(command)[0]
		require.Equal(t, history.ReasonResourceExhausted, result.Reason)
		result.RetryAfter = retryAfter
		a.recordResponse(call, result)
		return r
	}
	rejectSecondLock(history.Limits{LocksPerSession: 1}, 0).requirePasses(oracle.ReferenceModel)
	rejectSecondLock(history.Limits{LocksPerSession: 1}, time.Second).requirePasses(oracle.ReferenceModel)
	rejectSecondLock(history.Limits{LocksPerSession: 1}, time.Minute).requireViolation(oracle.ReferenceModel, "but the result in entry")
	rejectSecondLock(history.Limits{Locks: 1}, 0).requireViolation(oracle.ReferenceModel, "but the result in entry")
}

func TestReferenceModelDetectsViolations(t *testing.T) {
	cases := map[string]struct {
		corrupt func(r *historyBuilder)
		want    string
	}{
		"an engine that returns a different result": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Results) == 1 && e.Results[0].Kind == history.ResultGranted {
					e.Results[0].Grant.Token++
					return true
				}
				return false
			})
		}, "the model expects"},
		"an engine that releases a lock held twice": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Changes) == 1 && e.Changes[0].Kind == history.ChangeReentryReleased {
					e.Changes = []history.Change{e.Changes[0]}
					e.Changes[0].Kind = history.ChangeGrantEnded
					return true
				}
				return false
			})
		}, "change 1 is session 1 no longer holds"},
		"a client that reads another's session": {func(r *historyBuilder) {
			thief := r.startClient("c3")
			thief.recordReturn(thief.recordCall(history.Call{Operation: history.OpStealSession, Session: 1}),
				history.Return{Outcome: history.OutcomeOK, Detail: "all of it"})
		}, "used session 1 without its secret: all of it"},
		"an engine that makes an unrequested change": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				e.Changes = append(e.Changes[:len(e.Changes):len(e.Changes)], history.Change{Kind: history.ChangeGranted})
				return true
			})
		}, "the model expects: none"},
		"a response that contradicts the log": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.Result.Grant.Floor++
				return e.Result.Kind == history.ResultGranted
			})
		}, "but the result in entry"},
		"a response to another request": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				released := e.Result.Kind == history.ResultReleased
				if released {
					e.Result = history.Result{Kind: history.ResultQueued, Waiter: 1, Position: e.Result.Position}
				}
				return released
			})
		}, "but the result in entry"},
		"a response without a request": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.Call += 1000; return true })
		}, "never sent"},
		"a response to an unsent attempt": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.Attempt = 2; return true })
		}, "attempt 2 of a request"},
		"an acknowledged request that the log has lost": {func(r *historyBuilder) {
			dropEvent(r, func(e history.Entry) bool { return e.Index == r.lastIndex-1 })
			dropEvent(r, func(e history.Entry) bool { return e.Index == r.lastIndex })
		}, "the request is not in the log"},
		"a command that was never sent": {func(r *historyBuilder) {
			dropEvent(r, func(e history.Request) bool { return e.Command.Kind == history.CommandRelease })
		}, "which no client has sent"},
		"entries out of order": {func(r *historyBuilder) {
			mutateEvent(r, 5, func(e *history.Entry) bool { e.Index--; return true })
		}, "the log has entry"},
		"a session opened as another": {func(r *historyBuilder) {
			mutateEvent(r, 1, func(e *history.Response) bool { e.Result.Session = 7; return e.Result.Kind == history.ResultOpened })
		}, "open-session returned opened (session 7"},
		"a grant that was never issued": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Return) bool { e.Token += 10; return e.Token > 10 })
		}, "has not granted"},
		"a grant reported to the wrong caller": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Return) bool { token := e.Token; e.Token = 1; return token == 2 })
		}, "the log granted"},
		"a grant reported twice": {func(r *historyBuilder) {
			op := r.lastOp + 1
			r.record(history.Call{
				Op: op, Client: "c2", Worker: "c2/w1", Operation: history.OpAcquire, Session: 2, Owner: 2, Path: "/x", Mode: history.Exclusive,
			})
			r.record(history.Return{Op: op, Outcome: history.OutcomeOK, Token: 2, Floor: 1})
		}, "had ended (released) before the call"},
		"an extra acquisition reported": {func(r *historyBuilder) {
			p := testClient{historyBuilder: r, name: "c1", session: 1, lastSequence: 100}
			w := r.startClient("c3")
			g := w.acquire(1, "/z", history.Shared)
			op := w.recordCall(history.Call{Operation: history.OpAcquire, Session: w.session, Owner: 1, Path: "/z", Mode: history.Shared})
			p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Token: g.Token, Floor: g.Floor})
		}, ", but the log has 1"},
		"a release that never reached the service": {func(r *historyBuilder) {
			w := r.startClient("c3")
			g := w.acquire(1, "/z", history.Shared)
			op := w.recordCall(history.Call{
				Operation: history.OpRelease, Session: w.session, Owner: 1, Path: "/z", Mode: history.Shared, Token: g.Token,
			})
			w.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
		}, ", but the log has 0"},
		"a grant that is reported as held after its end": {func(r *historyBuilder) {
			w := r.startClient("c3")
			op := w.recordCall(history.Call{Operation: history.OpValidate, Session: 1, Owner: 1, Path: "/x", Token: 1})
			w.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
		}, "it was not held at any point"},
		"a return without a call": {func(r *historyBuilder) {
			r.record(history.Return{Op: 1000, Outcome: history.OutcomeOK})
		}, "was never called"},
		"a definite failure that is in the log": {func(r *historyBuilder) {
			w := r.startClient("c3")
			c := w.withHeader(acquireCommand(1, "/z", history.Shared, -1))
			call := w.sendRequest(c)
			w.recordResponse(call, history.Result{Kind: history.ResultProblem, Code: history.CodeNoLeader})
			w.commit(c)
		}, "as not executed, but appears"},
		"a definite failure of a lease request that is logged later": {func(r *historyBuilder) {
			w := r.startClient("c3")
			c := history.Command{
				Kind: history.CommandAcquireLease, SecretHash: strings.Repeat("a", 64), Path: "/z", Mode: history.Shared, Hold: time.Second,
			}
			w.recordResponse(w.sendRequest(c), history.Result{Kind: history.ResultProblem, Code: history.CodeNoLeader})
			c.Principal = w.name
			w.commit(c)
		}, "as not executed, but appears"},
		"an acquire both definitely rejected and granted": {func(r *historyBuilder) {
			w := r.startClient("c3")
			c := w.withHeader(acquireCommand(1, "/z", history.Shared, -1))
			op := w.recordCall(acquireCallFor(c))
			w.sendRequest(c)
			w.commit(c)
			w.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrUnavailable"})
		}, "got ErrUnavailable"},
		"an acquire that takes effect after it has timed out": {func(r *historyBuilder) {
			w := r.startClient("c3")
			c := w.withHeader(acquireCommand(1, "/z", history.Shared, -1))
			op := w.recordCall(acquireCallFor(c))
			w.sendRequest(c)
			w.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
			w.commit(c)
		}, "got ErrTimeout"},
		"a waiter granted after being rejected": {func(r *historyBuilder) {
			w := r.startClient("c3")
			g := w.acquire(1, "/z", history.Exclusive)
			q := w.queueAcquire(2, "/z", history.Exclusive)
			w.recordReturn(q.op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrTimeout"})
			w.release(g)
		}, "got ErrTimeout"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := buildTypicalHistory(t)
			c.corrupt(r)
			r.requireViolation(oracle.ReferenceModel, c.want)
		})
	}
}

func TestReferenceModelDetectsWrongReads(t *testing.T) {
	cases := map[string]struct {
		corrupt func(r *historyBuilder)
		want    string
	}{
		"of a state that predates the request": {func(r *historyBuilder) {
			r.record(history.Entry{Index: r.lastIndex + 1, Term: 1, Time: r.now})
			w := testClient{historyBuilder: r, name: "c9"}
			w.listLocks("/") // served at the previous entry
		}, "had been committed before the request"},
		"of a state that is not committed yet": {func(r *historyBuilder) {
			w := testClient{historyBuilder: r, name: "c9"}
			r.lastIndex++
			w.listLocks("/")
			r.lastIndex--
			r.tick()
		}, "before entry"},
		"that leave out a lock": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				e.View.Locks = nil
				return len(e.View.Locks) == 0 && e.View.Linearizable && e.Result.Kind == history.ResultView
			})
		}, "shows 0 rows"},
		"that show another holder": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				if len(e.View.Locks) == 0 {
					return false
				}
				e.View.Locks = []history.Lock{e.View.Locks[0]}
				e.View.Locks[0].Waiters += 3
				return true
			})
		}, "where the log has"},
		"that hide that more follow": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.View.More = true; return len(e.View.Locks) > 0 })
		}, "returned more="},
		"that deny a grant": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool {
				held := e.View.Held
				e.View.Held, e.View.Grants = false, nil
				return held
			})
		}, "returned held=false"},
		"that confirm an ended grant": {func(r *historyBuilder) {
			mutateEvent(r, 1, func(e *history.Response) bool {
				validated := e.Result.Kind == history.ResultView && e.View.Locks == nil
				e.View.Held = true
				return validated
			})
		}, "returned held=true"},
		"that are stale without opting in": {func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Response) bool { e.View.Linearizable = false; return len(e.View.Locks) > 0 })
		}, "was served by a stale read"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := buildTypicalHistory(t)
			c.corrupt(r)
			r.requireViolation(oracle.ReferenceModel, c.want)
		})
	}
}

func TestReferenceModelEnforcesMaxStaleness(t *testing.T) {
	stale := func(r *historyBuilder, index uint64, age time.Duration) {
		p := testClient{historyBuilder: r, name: "c9"}
		call := p.sendRequest(history.Command{Kind: history.CommandListWaiters, Path: "/", MaxStaleness: 5 * time.Second})
		v := history.View{Position: history.Position{Index: index}, Staleness: age}
		r.record(history.Response{Client: "c9", Call: call, Attempt: 1, Result: history.Result{Kind: history.ResultView}, View: v})
	}
	r := buildTypicalHistory(t)
	before := r.lastIndex
	r.advanceTime(10 * time.Second)
	r.tick()
	r.advanceTime(3 * time.Second)
	stale(r, before, 4*time.Second)
	r.requirePasses(oracle.ReferenceModel)
	stale(r, before, time.Second)
	r.requireViolation(oracle.ReferenceModel, "had been committed before the request (age 1s)")

	r = buildTypicalHistory(t)
	stale(r, r.lastIndex, 6*time.Second)
	r.requireViolation(oracle.ReferenceModel, "may be 6s old")
	r = buildTypicalHistory(t)
	stale(r, r.lastIndex, -1)
	r.requireViolation(oracle.ReferenceModel, "old")
}

func TestReferenceModelChecksSessionRejections(t *testing.T) {
	r := buildTypicalHistory(t)
	p := testClient{historyBuilder: r, name: "c2", lastRequestID: 50}
	call := p.sendRequest(history.Command{Kind: history.CommandBindSession, Session: 1})
	p.recordResponse(call, history.Result{Kind: history.ResultRejected, Reason: history.ReasonSessionExpired})
	r.requirePasses(oracle.ReferenceModel)
	call = p.sendRequest(history.Command{Kind: history.CommandBindSession, Session: 2})
	p.recordResponse(call, history.Result{Kind: history.ResultRejected, Reason: history.ReasonSessionUnknown})
	r.requireViolation(oracle.ReferenceModel, "which contradicts the log")
}

func TestReferenceModelChecksLogWithoutResults(t *testing.T) {
	r := buildTypicalHistory(t)
	for i, l := range r.log.Lines {
		if e, ok := l.Event.(history.Entry); ok {
			e.Results, e.Changes, e.NotApplied = nil, nil, true
			r.log.Lines[i].Event = e
		}
	}
	r.requirePasses(oracle.ReferenceModel)
	mutateEvent(r, 0, func(e *history.Response) bool { e.Result.Grant.Token++; return e.Result.Kind == history.ResultGranted })
	r.requireViolation(oracle.ReferenceModel, "but the result in entry")
}

func TestReferenceModelIsVacuousWithoutResponses(t *testing.T) {
	r := newHistoryBuilder(t)
	r.tick()
	v := oracle.ReferenceModel.Check(&r.log)
	require.True(t, v.Vacuous())
}

// If a request was never executed, the next request reuses its sequence number and may be identical to it.
func TestReferenceModelAllowsSequenceNumberReuse(t *testing.T) {
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	held := b.acquire(1, "/p", history.Exclusive)
	c := a.withHeader(acquireCommand(1, "/p", history.Exclusive, -1))
	op := a.recordCall(acquireCallFor(c))
	a.recordResponse(a.sendRequest(c), history.Result{Kind: history.ResultProblem, Code: history.CodeNoLeader})
	a.recordReturn(op, rejectedReturn("ErrUnavailable"))

	op = a.recordCall(acquireCallFor(c))
	a.recordResponse(a.sendRequest(c), a.commit(c)[0])
	b.release(held)
	queuedAcquire{a, op, c}.receiveGrant()
	r.requirePasses(oracle.ReferenceModel)
	r.requirePasses(oracle.Linearizability{}.Oracle())
}
