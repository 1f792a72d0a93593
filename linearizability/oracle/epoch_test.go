package oracle_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func (b *historyBuilder) restoreCluster(number uint64) {
	e := history.Epoch{
		Number: number, Node: "n1", Cluster: "sim-" + string(rune('0'+number)), Index: b.lastIndex, Term: b.term,
		FirstToken: number * history.TokensPerEpoch,
	}
	b.model.StartEpoch(e)
	b.record(history.Process{Name: "n1", Transition: history.ProcessStopped})
	b.record(e)
	b.record(history.Process{Name: "n1", Transition: history.ProcessStarted})
	b.recordServing("sim-" + string(rune('0'+number)))
	b.newSessionlessClient().listLocks("/") // reads the state before the next entry
	b.term++
	b.commit(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: b.term})
}

func (b *historyBuilder) newSessionlessClient() *testClient {
	return &testClient{historyBuilder: b, name: "reader", lastRequestID: b.lastOp + 1000}
}

func (b *historyBuilder) recordServing(cluster string) {
	b.record(history.Participation{Name: "n1", Activity: history.ParticipationServe, Cluster: cluster})
}

// buildRestoreHistory returns a run in which the cluster was restored while one client was holding a lock and
// another was waiting for it. The waiter never receives a response.
func buildRestoreHistory(t *testing.T) *historyBuilder {
	t.Helper()
	r := newHistoryBuilder(t)
	r.recordServing("sim-1")
	a, b := r.startClient("c1"), r.startClient("c2")
	held := a.acquire(1, "/x", history.Shared)
	wait := b.queueAcquire(1, "/x", history.Exclusive)
	a.recordValidity(held, true)
	a.listLocks("/")
	r.restoreCluster(2)
	a.record(history.Session{Client: "c1", Session: a.session, State: history.SessionExpired, TTL: ttl, Grace: grace})
	b.recordReturn(wait.op, history.Return{Outcome: history.OutcomeUnknown, Error: "ErrUnavailable"})
	reconnected := r.startClient("c3")
	reconnected.release(reconnected.acquire(1, "/x", history.Shared)) // the queue is now empty
	reconnected.listLocks("/")
	other := r.startClient("c4")
	other.tryHeldLock(1, "/x", history.Exclusive) // the old grant still exists
	r.advanceTime(2 * ttl)
	r.expireSession(a)
	other.release(other.acquire(1, "/x", history.Exclusive))
	return r
}

func TestOraclesAcceptValidRestore(t *testing.T) {
	r := buildRestoreHistory(t)
	for _, o := range oracle.All() {
		if slices.Contains([]string{
			oracle.Watches.Name, oracle.Liveness.Name, oracle.Retention.Name, oracle.Permissions.Name, oracle.StableLeader.Name,
		}, o.Name) {
			continue // this history does not exercise these oracles
		}
		if o.Name == oracle.RateLimit.Name || o.Name == oracle.RunOnce.Name {
			continue // the history has only locks
		}
		t.Run(o.Name, func(t *testing.T) {
			v := o.Check(&r.log)
			require.True(t, v.OK(), "%+v", v)
		})
	}
}

func TestOraclesDetectRestoreViolations(t *testing.T) {
	cases := map[string]struct {
		oracle  oracle.Oracle
		corrupt func(r *historyBuilder)
		want    string
	}{
		"tokens begin anew": {oracle.Fencing, func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Epoch) bool { e.FirstToken = 1; return true })
		}, "epoch 2 begins with token 1 after /x had been granted with token 1"},
		"old tokens are not excluded": {oracle.Fencing, func(r *historyBuilder) {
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
		"a committed entry is lost": {oracle.ReferenceModel, func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Epoch) bool { e.Index--; return true })
		}, "had been committed"},
		"an old session is continued": {oracle.ReferenceModel, func(r *historyBuilder) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Commands) == 1 && e.Commands[0].Kind == history.CommandExpireSession {
					e.Results = []history.Result{{Kind: history.ResultOpened, Session: e.Commands[0].Session, TTL: ttl, Grace: grace}}
					e.Commands[0] = history.Command{Kind: history.CommandOpenSession, SecretHash: "c1", Principal: "c1", TTL: ttl, Grace: grace}
					return true
				}
				return false
			})
		}, "the model expects: opened"},
		"the old grants are freed at once": {oracle.Deadlines, func(r *historyBuilder) {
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
		"a node goes on in the old cluster": {oracle.SingleHistory, func(r *historyBuilder) {
			r.recordServing("sim-1")
		}, "n1 joined cluster sim-1"},
		"a cluster keeps its ID": {oracle.SingleHistory, func(r *historyBuilder) { r.restoreCluster(2) }, "epoch 2 reuses cluster ID"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := buildRestoreHistory(t)
			c.corrupt(r)
			r.requireViolation(c.oracle, c.want)
		})
	}
}

// Sessions that hold locks when an epoch begins must still expire.
func TestDeadlinesRequiresRestoredSessionToExpire(t *testing.T) {
	r := newHistoryBuilder(t)
	a := r.startClient("c1")
	a.acquire(1, "/x", history.Exclusive)
	r.restoreCluster(2)
	for range 30 {
		r.advanceTime(time.Second)
		r.tick()
	}
	r.requireViolation(oracle.Deadlines, "session 1 with a TTL of 10s has not expired")
}

// After a restore, clients may report a lost session before its TTL has elapsed.
func TestRetentionAllowsSessionLossAfterRestore(t *testing.T) {
	build := func(restored bool) *historyBuilder {
		r := newHistoryBuilder(t)
		a := r.startClient("c1")
		held := a.acquire(1, "/x", history.Exclusive)
		if restored {
			r.restoreCluster(2)
		}
		r.advanceTime(time.Second)
		a.record(history.Session{Client: "c1", Session: a.session, State: history.SessionExpired, TTL: ttl, Grace: grace})
		a.recordValidity(held, false)
		return r
	}
	build(true).requirePasses(oracle.Retention)
	build(false).requireViolation(oracle.Retention, "considers session 1 lost, although it is alive")
}

// An open-session response may arrive after a restore has already invalidated the session.
func TestOraclesAllowOpenResponseAfterRestore(t *testing.T) {
	build := func(restored bool) *historyBuilder {
		r := newHistoryBuilder(t)
		p := &testClient{historyBuilder: r, name: "c1"}
		r.record(history.Process{Name: "c1", Transition: history.ProcessStarted, Principal: "c1"})
		op := p.recordCall(history.Call{Operation: history.OpOpenSession, TTL: ttl, Grace: grace})
		sentAt := r.now
		p.session = r.commit(history.Command{
			Kind: history.CommandOpenSession, TTL: ttl, Grace: grace, SecretHash: "c1", Principal: "c1",
		})[0].Session
		if restored {
			r.restoreCluster(2)
		}
		r.record(history.HeartbeatAck{
			Client: "c1", Session: p.session, Source: history.HeartbeatOpenSession, SentAt: sentAt, TTL: ttl, Grace: grace,
		})
		p.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Session: p.session})
		p.recordSessionState(history.SessionExpired)
		return r
	}
	retention := oracle.Retention.Check(&build(true).log)
	require.Zero(t, retention.Violations, "%+v", retention)
	build(false).requireViolation(oracle.Retention, "considers session 1 lost, although it is alive")

	crashClient := func(r *historyBuilder) *historyBuilder {
		r.record(history.Process{Name: "c1", Transition: history.ProcessCrashed})
		r.churnLeaders(1, 20*time.Second)
		return r
	}
	deadlines := oracle.Deadlines.Check(&crashClient(build(true)).log)
	require.Zero(t, deadlines.Violations, "%+v", deadlines)
	crashClient(build(false)).requireViolation(oracle.Deadlines, "session 1 with a TTL of 10s has not expired")
}

// A delayed watch snapshot may arrive after the cluster has been restored.
func TestReferenceModelChecksSnapshotAcrossRestore(t *testing.T) {
	build := func(corrupted bool, unrecorded uint64) *historyBuilder {
		r := newHistoryBuilder(t)
		a := r.startClient("c1")
		a.acquire(1, "/x", history.Exclusive)
		a.queueAcquire(2, "/x", history.Exclusive)
		r.record(history.Watch{Watcher: "w", Client: "c1", Step: history.WatchBegin, Prefix: "/"})
		locks, _ := r.model.Locks("/", "", 0)
		position := history.Position{Index: r.lastIndex, Ordinal: ^uint32(0)}
		if corrupted {
			locks[0].Waiters = 7
		}
		r.lastIndex += unrecorded // membership changes
		r.restoreCluster(2)
		r.record(history.Watch{Watcher: "w", Client: "c1", Step: history.WatchSnapshot, AfterPosition: position, Locks: locks})
		return r
	}
	for unrecorded := range uint64(2) {
		build(false, unrecorded).requirePasses(oracle.ReferenceModel)
		build(true, unrecorded).requireViolation(oracle.ReferenceModel, "where the log has")
	}
}
