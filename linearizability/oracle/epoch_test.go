package oracle_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// restore starts a new epoch from the latest state.
func (r *run) restore(number uint64) {
	e := history.Epoch{
		Number: number, Node: "n1", Cluster: "sim-" + string(rune('0'+number)), Index: r.index, Term: r.term,
		FirstToken: number * history.TokensPerEpoch,
	}
	r.service.Renew(e)
	r.record(history.Process{Name: "n1", Transition: history.ProcessStopped})
	r.record(e)
	r.record(history.Process{Name: "n1", Transition: history.ProcessStarted})
	r.part("sim-" + string(rune('0'+number)))
	r.reader().list("/") // reads the state before the next entry
	r.term++
	r.commit(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: r.term})
}

// reader returns a client without a session.
func (r *run) reader() *testClient {
	return &testClient{run: r, name: "reader", calls: r.ops + 1000}
}

func (r *run) part(cluster string) {
	r.record(history.Participation{Name: "n1", Activity: history.ParticipationServe, Cluster: cluster})
}

// restored returns a run in which the cluster was restored while one client was holding a lock and
// another was waiting for it. The waiter never receives a response.
func restored(t *testing.T) *run {
	t.Helper()
	r := newRun(t)
	r.part("sim-1")
	a, b := r.join("c1"), r.join("c2")
	held := a.acquire(1, "/x", history.Shared)
	wait := b.queue(1, "/x", history.Exclusive)
	a.valid(held, true)
	a.list("/")
	r.restore(2)
	a.record(history.Session{Client: "c1", Session: a.session, State: history.SessionExpired, TTL: ttl, Grace: grace})
	b.returned(wait.op, history.Return{Outcome: history.OutcomeUnknown, Error: "ErrUnavailable"})
	again := r.join("c3")
	again.release(again.acquire(1, "/x", history.Shared)) // the queue is now empty
	again.list("/")
	other := r.join("c4")
	other.try(1, "/x", history.Exclusive) // the old grant still exists
	r.pass(2 * ttl)
	r.expire(a)
	other.release(other.acquire(1, "/x", history.Exclusive))
	return r
}

func TestNewEpochKeepsGuarantees(t *testing.T) {
	r := restored(t)
	for _, o := range oracle.All() {
		if slices.Contains([]string{oracle.Watch.Name, oracle.Live.Name, oracle.Held.Name, oracle.Permissions.Name, oracle.Steady.Name}, o.Name) {
			continue // this history does not exercise these oracles
		}
		if o.Name == oracle.Rate.Name || o.Name == oracle.Once.Name {
			continue // the history has only locks
		}
		t.Run(o.Name, func(t *testing.T) {
			v := o.Check(&r.log)
			require.True(t, v.OK(), "%+v", v)
		})
	}
}

func TestNewEpochViolations(t *testing.T) {
	cases := map[string]struct {
		oracle oracle.Oracle
		spoil  func(r *run)
		says   string
	}{
		"tokens begin anew": {oracle.Fence, func(r *run) {
			mutateEvent(r, 0, func(e *history.Epoch) bool { e.FirstToken = 1; return true })
		}, "epoch 2 begins with token 1 after /x had been granted with token 1"},
		"old tokens are not excluded": {oracle.Fence, func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				for i, c := range e.Changes {
					if c.Floor > history.TokensPerEpoch {
						e.Changes[i].Floor = 1
						return true
					}
				}
				return false
			})
		}, "does not exclude the tokens of earlier epochs"},
		"a committed entry is lost": {oracle.Witness, func(r *run) {
			mutateEvent(r, 0, func(e *history.Epoch) bool { e.Index--; return true })
		}, "had been committed"},
		"an old session is continued": {oracle.Witness, func(r *run) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Commands) == 1 && e.Commands[0].Kind == history.CommandExpireSession {
					e.Results = []history.Result{{Kind: history.ResultOpened, Session: e.Commands[0].Session, TTL: ttl, Grace: grace}}
					e.Commands[0] = history.Command{Kind: history.CommandOpenSession, SecretHash: "c1", Principal: "c1", TTL: ttl, Grace: grace}
					return true
				}
				return false
			})
		}, "the model expects: opened"},
		"the old grants are freed at once": {oracle.Time, func(r *run) {
			from := 0
			for i, l := range r.log.Lines {
				switch e := l.Event.(type) {
				case history.Epoch:
					from = i
				case history.Entry:
					if len(e.Changes) > 0 && e.Changes[0].Kind == history.ChangeSessionExpired {
						r.log.Lines[i].At = r.log.Lines[from].At
					}
				}
			}
		}, "session 1 expires"},
		"a node goes on in the old cluster": {oracle.One, func(r *run) { r.part("sim-1") }, "n1 joined cluster sim-1"},
		"a cluster keeps its ID":            {oracle.One, func(r *run) { r.restore(2) }, "epoch 2 reuses cluster ID"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := restored(t)
			c.spoil(r)
			r.breaks(c.oracle, c.says)
		})
	}
}

// Sessions that hold locks when an epoch begins must still expire.
func TestOldSessionThatNeverExpires(t *testing.T) {
	r := newRun(t)
	a := r.join("c1")
	a.acquire(1, "/x", history.Exclusive)
	r.restore(2)
	for range 30 {
		r.pass(time.Second)
		r.tick()
	}
	r.breaks(oracle.Time, "session 1 with a TTL of 10s has not expired")
}

// After a restore, clients may report a lost session before its TTL has elapsed.
func TestNewEpochEndsSessionsEarly(t *testing.T) {
	learns := func(restored bool) *run {
		r := newRun(t)
		a := r.join("c1")
		held := a.acquire(1, "/x", history.Exclusive)
		if restored {
			r.restore(2)
		}
		r.pass(time.Second)
		a.record(history.Session{Client: "c1", Session: a.session, State: history.SessionExpired, TTL: ttl, Grace: grace})
		a.valid(held, false)
		return r
	}
	learns(true).keeps(oracle.Held)
	learns(false).breaks(oracle.Held, "considers session 1 lost, although it is alive")
}

// An open-session response may arrive after a restore has already invalidated the session.
func TestSessionArrivesInTheNextEpoch(t *testing.T) {
	arrives := func(restored bool) *run {
		r := newRun(t)
		p := &testClient{run: r, name: "c1"}
		r.record(history.Process{Name: "c1", Transition: history.ProcessStarted, Principal: "c1"})
		op := p.call(history.Call{Operation: history.OpOpenSession, TTL: ttl, Grace: grace})
		sending := r.at
		p.session = r.commit(history.Command{
			Kind: history.CommandOpenSession, TTL: ttl, Grace: grace, SecretHash: "c1", Principal: "c1",
		})[0].Session
		if restored {
			r.restore(2)
		}
		r.record(history.HeartbeatAck{
			Client: "c1", Session: p.session, Source: history.HeartbeatOpenSession, SentAt: sending, TTL: ttl, Grace: grace,
		})
		p.returned(op, history.Return{Outcome: history.OutcomeOK, Session: p.session})
		p.sees(history.SessionExpired)
		return r
	}
	held := oracle.Held.Check(&arrives(true).log)
	require.Zero(t, held.Broken, "%+v", held)
	arrives(false).breaks(oracle.Held, "considers session 1 lost, although it is alive")

	dies := func(r *run) *run {
		r.record(history.Process{Name: "c1", Transition: history.ProcessCrashed})
		r.churn(1, 20*time.Second)
		return r
	}
	timely := oracle.Time.Check(&dies(arrives(true)).log)
	require.Zero(t, timely.Broken, "%+v", timely)
	dies(arrives(false)).breaks(oracle.Time, "session 1 with a TTL of 10s has not expired")
}

// A delayed watch snapshot may arrive after the cluster has been restored.
func TestListingArrivesInTheNextEpoch(t *testing.T) {
	arrives := func(spoiled bool, unrecorded uint64) *run {
		r := newRun(t)
		a := r.join("c1")
		a.acquire(1, "/x", history.Exclusive)
		a.queue(2, "/x", history.Exclusive)
		r.record(history.Watch{Watcher: "w", Client: "c1", Step: history.WatchBegin, Prefix: "/"})
		locks, _ := r.service.Locks("/", "", 0)
		at := history.Position{Index: r.index, Ordinal: ^uint32(0)}
		if spoiled {
			locks[0].Waiters = 7
		}
		r.index += unrecorded // membership changes
		r.restore(2)
		r.record(history.Watch{Watcher: "w", Client: "c1", Step: history.WatchListing, AfterPosition: at, Locks: locks})
		return r
	}
	for unrecorded := range uint64(2) {
		arrives(false, unrecorded).keeps(oracle.Witness)
		arrives(true, unrecorded).breaks(oracle.Witness, "where the log has")
	}
}
