package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// timed returns a run in which every deadline fires on time.
func timed(t *testing.T) (r *run, a, b *testClient) {
	t.Helper()
	r = newRun(t)
	a, b = r.join("c1"), r.join("c2")
	c := acquireOf(1, "/h", history.Exclusive, -1)
	c.Hold, c.LockDelay = 3*time.Second, 2*time.Second
	a.acquireAs(c)
	q := acquireOf(1, "/h", history.Exclusive, 4*time.Second)
	b.queueAs(q)
	a.beat()
	b.beat()
	r.pass(3 * time.Second)
	r.tick()
	r.pass(time.Second)
	r.tick()
	r.pass(time.Second)
	r.tick()
	d := acquireOf(2, "/d", history.Exclusive, -1)
	d.LockDelay = 5 * time.Second
	a.acquireAs(d)
	a.beat()
	b.beat()
	r.pass(ttl)
	r.expire(a)
	b.try(5, "/d", history.Shared)
	r.pass(5 * time.Second)
	r.tick()
	b.acquire(6, "/d", history.Shared)
	return r, a, b
}

func TestTimeAcceptsValidHistory(t *testing.T) {
	r, _, _ := timed(t)
	r.keeps(oracle.Time)
}

// changed modifies the first change of a kind.
func changed(r *run, kind history.ChangeKind, change func(e *history.Entry, i int)) {
	r.t.Helper()
	mutateEvent(r, 0, func(e *history.Entry) bool {
		for i, c := range e.Changes {
			if c.Kind == kind {
				e.Changes = append([]history.Change(nil), e.Changes...)
				change(e, i)
				return true
			}
		}
		return false
	})
}

func without(e *history.Entry, i int) { e.Changes = append(e.Changes[:i], e.Changes[i+1:]...) }

func TestTimeCatches(t *testing.T) {
	cases := map[string]struct {
		spoil func(r *run, a, b *testClient)
		says  string
	}{
		"a session that expires early": {func(r *run, a, b *testClient) {
			b.beat()
			r.pass(ttl - 200*time.Millisecond)
			r.expire(b)
		}, "after an acknowledged heartbeat was sent"},
		"a heartbeat that is acknowledged after the expiry": {func(r *run, a, b *testClient) {
			a.beat()
		}, "after an acknowledged heartbeat was sent"},
		"a hold that ends early": {func(r *run, _, _ *testClient) {
			changed(r, history.ChangeGranted, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt += time.Second })
		}, "a hold on /h expired"},
		"a wait that ends early": {func(r *run, _, _ *testClient) {
			changed(r, history.ChangeQueued, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt += 2 * time.Second })
		}, "a wait for /h expired"},
		"a lock delay that ends early": {func(r *run, _, _ *testClient) {
			changed(r, history.ChangeDelayStarted, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt += time.Second })
		}, "a lock delay on /h expired"},
		"a wait forever that ends": {func(r *run, _, _ *testClient) {
			changed(r, history.ChangeQueued, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt = 0 })
		}, "had no deadline"},
		"a hold that does not end": {func(r *run, _, _ *testClient) {
			changed(r, history.ChangeGrantEnded, without)
		}, "the hold for token 1 was due"},
		"a wait that does not end": {func(r *run, _, _ *testClient) {
			changed(r, history.ChangeWaitEnded, without)
		}, "the timeout for waiter 1 was due"},
		"a lock-delay that does not end": {func(r *run, _, _ *testClient) {
			changed(r, history.ChangeDelayEnded, without)
		}, "the lock delay for token 1 was due"},
		"a lock-delay that is forgotten": {func(r *run, a, b *testClient) {
			c := acquireOf(7, "/f", history.Exclusive, -1)
			c.LockDelay = time.Minute
			g := b.acquireAs(c)
			r.pass(2 * ttl)
			r.record(history.Entry{Index: 100, Term: 1, Time: r.at, Changes: []history.Change{
				{Kind: history.ChangeSessionExpired, Session: b.session, Position: history.Position{Index: 100, Ordinal: 1}},
				{
					Kind: history.ChangeGrantEnded, Session: b.session, Path: "/f", Token: g.Token, Mode: g.Mode,
					Reason: history.EndSessionExpired, Position: history.Position{Index: 100, Ordinal: 2},
				},
				{Kind: history.ChangeGranted, Path: "/f", Token: g.Token + 1, Mode: history.Shared, Position: history.Position{Index: 100, Ordinal: 3}},
			}})
		}, "although the lock delay for token"},
		"log time that runs ahead": {func(r *run, _, b *testClient) {
			r.pass(time.Second)
			c := b.request(acquireOf(8, "/l", history.Shared, -1))
			b.ask(c)
			r.record(history.Entry{Index: 101, Term: 1, Time: r.at + 500*time.Millisecond})
		}, "is ahead of true time"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r, a, b := timed(t)
			c.spoil(r, a, b)
			r.breaks(oracle.Time, c.says)
		})
	}
}

// churn changes the leader repeatedly at the given interval.
func (r *run) churn(changes int, leadership time.Duration) {
	for range changes {
		r.term++
		r.commit(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: r.term})
		for end := r.at + leadership; r.at < end; {
			r.pass(500 * time.Millisecond)
			r.tick()
		}
	}
}

func TestTimeCatchesSessionsThatNeverExpire(t *testing.T) {
	for name, c := range map[string]struct {
		changes    int
		leadership time.Duration
		breaks     bool
	}{
		"under one leader":                     {1, 20 * time.Second, true},
		"under one leader, not yet":            {1, 11 * time.Second, false},
		"under changes of leader":              {20, 4 * time.Second, true},
		"under changes too fast to observe it": {20, 2 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			r, a, _ := timed(t)
			c3 := r.join("c3")
			_ = a
			r.record(history.Process{Name: "c3", Transition: history.ProcessCrashed})
			r.churn(c.changes, c.leadership)
			v := oracle.Time.Check(&r.log)
			if !c.breaks {
				require.True(t, v.OK(), "%+v", v.Findings)
				return
			}
			r.breaks(oracle.Time, "session 3 with a TTL of 10s has not expired")
			_ = c3
		})
	}
}
