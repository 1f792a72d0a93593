package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// buildDeadlineHistory returns a run in which every deadline fires on time.
func buildDeadlineHistory(t *testing.T) (r *historyBuilder, a, b *testClient) {
	t.Helper()
	r = newHistoryBuilder(t)
	a, b = r.startClient("c1"), r.startClient("c2")
	c := acquireCommand(1, "/h", history.Exclusive, -1)
	c.Hold, c.LockDelay = 3*time.Second, 2*time.Second
	a.acquireWithCommand(c)
	q := acquireCommand(1, "/h", history.Exclusive, 4*time.Second)
	b.queueWithCommand(q)
	a.recordHeartbeatAck()
	b.recordHeartbeatAck()
	r.advanceTime(3 * time.Second)
	r.tick()
	r.advanceTime(time.Second)
	r.tick()
	r.advanceTime(time.Second)
	r.tick()
	d := acquireCommand(2, "/d", history.Exclusive, -1)
	d.LockDelay = 5 * time.Second
	a.acquireWithCommand(d)
	a.recordHeartbeatAck()
	b.recordHeartbeatAck()
	r.advanceTime(ttl)
	r.expireSession(a)
	b.tryHeldLock(5, "/d", history.Shared)
	r.advanceTime(5 * time.Second)
	r.tick()
	b.acquire(6, "/d", history.Shared)
	return r, a, b
}

func TestDeadlinesAcceptsValidHistory(t *testing.T) {
	r, _, _ := buildDeadlineHistory(t)
	r.requirePasses(oracle.Deadlines)
}

func mutateChange(r *historyBuilder, kind history.ChangeKind, change func(e *history.Entry, i int)) {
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

func removeChange(e *history.Entry, i int) { e.Changes = append(e.Changes[:i], e.Changes[i+1:]...) }

func TestDeadlinesDetectsViolations(t *testing.T) {
	cases := map[string]struct {
		corrupt func(r *historyBuilder, a, b *testClient)
		want    string
	}{
		"a session that expires early": {func(r *historyBuilder, a, b *testClient) {
			b.recordHeartbeatAck()
			r.advanceTime(ttl - 200*time.Millisecond)
			r.expireSession(b)
		}, "after an acknowledged heartbeat was sent"},
		"a heartbeat that is acknowledged after the expiry": {func(r *historyBuilder, a, b *testClient) {
			a.recordHeartbeatAck()
		}, "after an acknowledged heartbeat was sent"},
		"a hold that ends early": {func(r *historyBuilder, _, _ *testClient) {
			mutateChange(r, history.ChangeGranted, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt += time.Second })
		}, "a hold on /h expired"},
		"a wait that ends early": {func(r *historyBuilder, _, _ *testClient) {
			mutateChange(r, history.ChangeQueued, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt += 2 * time.Second })
		}, "a wait for /h expired"},
		"a lock delay that ends early": {func(r *historyBuilder, _, _ *testClient) {
			mutateChange(r, history.ChangeDelayStarted, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt += time.Second })
		}, "a lock delay on /h expired"},
		"a wait forever that ends": {func(r *historyBuilder, _, _ *testClient) {
			mutateChange(r, history.ChangeQueued, func(e *history.Entry, i int) { e.Changes[i].ExpiresAt = 0 })
		}, "had no deadline"},
		"a hold that does not end": {func(r *historyBuilder, _, _ *testClient) {
			mutateChange(r, history.ChangeGrantEnded, removeChange)
		}, "the hold for token 1 was due"},
		"a wait that does not end": {func(r *historyBuilder, _, _ *testClient) {
			mutateChange(r, history.ChangeWaitEnded, removeChange)
		}, "the timeout for waiter 1 was due"},
		"a lock-delay that does not end": {func(r *historyBuilder, _, _ *testClient) {
			mutateChange(r, history.ChangeDelayEnded, removeChange)
		}, "the lock delay for token 1 was due"},
		"a lock-delay that is forgotten": {func(r *historyBuilder, a, b *testClient) {
			c := acquireCommand(7, "/f", history.Exclusive, -1)
			c.LockDelay = time.Minute
			g := b.acquireWithCommand(c)
			r.advanceTime(2 * ttl)
			r.record(history.Entry{Index: 100, Term: 1, Time: r.now, Changes: []history.Change{
				{Kind: history.ChangeSessionExpired, Session: b.session, Position: history.Position{Index: 100, Ordinal: 1}},
				{
					Kind: history.ChangeGrantEnded, Session: b.session, Path: "/f", Token: g.Token, Mode: g.Mode,
					Reason: history.EndSessionExpired, Position: history.Position{Index: 100, Ordinal: 2},
				},
				{Kind: history.ChangeGranted, Path: "/f", Token: g.Token + 1, Mode: history.Shared, Position: history.Position{Index: 100, Ordinal: 3}},
			}})
		}, "although the lock delay for token"},
		"log time that runs ahead": {func(r *historyBuilder, _, b *testClient) {
			r.advanceTime(time.Second)
			c := b.withHeader(acquireCommand(8, "/l", history.Shared, -1))
			b.sendRequest(c)
			r.record(history.Entry{Index: 101, Term: 1, Time: r.now + 500*time.Millisecond})
		}, "is ahead of true time"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r, a, b := buildDeadlineHistory(t)
			c.corrupt(r, a, b)
			r.requireViolation(oracle.Deadlines, c.want)
		})
	}
}

func (b *historyBuilder) churnLeaders(count int, termLength time.Duration) {
	for range count {
		b.term++
		b.commit(history.Command{Kind: history.CommandBecomeLeader, Node: "n1", Term: b.term})
		for end := b.now + termLength; b.now < end; {
			b.advanceTime(500 * time.Millisecond)
			b.tick()
		}
	}
}

func TestDeadlinesDetectsSessionsThatNeverExpire(t *testing.T) {
	for name, c := range map[string]struct {
		changes       int
		termLength    time.Duration
		wantViolation bool
	}{
		"under one leader":                     {1, 20 * time.Second, true},
		"under one leader, not yet":            {1, 11 * time.Second, false},
		"under changes of leader":              {20, 4 * time.Second, true},
		"under changes too fast to observe it": {20, 2 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			r, a, _ := buildDeadlineHistory(t)
			c3 := r.startClient("c3")
			_ = a
			r.record(history.Process{Name: "c3", Transition: history.ProcessCrashed})
			r.churnLeaders(c.changes, c.termLength)
			v := oracle.Deadlines.Check(&r.log)
			if !c.wantViolation {
				require.True(t, v.OK(), "%+v", v.Findings)
				return
			}
			r.requireViolation(oracle.Deadlines, "session 3 with a TTL of 10s has not expired")
			_ = c3
		})
	}
}
