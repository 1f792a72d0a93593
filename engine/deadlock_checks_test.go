package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

type multiPrincipalDriver struct{ *testDriver }

func newMultiPrincipalDriver(t *testing.T) multiPrincipalDriver {
	t.Helper()
	return multiPrincipalDriver{newTestDriver(t, 1, SetRules{DeadlockScheme: SchemeDetect})}
}

// openSessions opens n sessions and returns the index of the first.
func (d multiPrincipalDriver) openSessions(principal string, n int, enclosing ...EnclosingOwner) (first int) {
	first = len(d.lastSequences)
	for i := range n {
		d.mustApply(&OpenSession{
			SecretHash: [32]byte{31: byte(first + i)}, TTL: DefaultTTL, Grace: 4 * time.Second, Principal: principal, EnclosingOwners: enclosing,
		})
		d.lastSequences = append(d.lastSequences, 0)
	}
	return first
}

// runDeferredSearches runs the deferred searches on both the engine and a freshly restored replica.
func (d multiPrincipalDriver) runDeferredSearches(t *testing.T) {
	t.Helper()
	due, found := d.e.NextDeadline()
	require.True(t, found)
	require.Greater(t, due, d.e.Time(), "log time paces the searches")
	d.now = due
	twin := (&randomLockWorkload{t: t}).restoreCopy(d.e.View())
	tick := Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: due, Commands: []Command{&Tick{Term: 1}}}}
	require.Equal(t, twin.e.Apply(tick), d.e.Apply(tick))
	require.Equal(t, twin.e.Digest(), d.e.Digest())
}

// queueExpensiveSearches creates n nested waiters for a new principal and schedules them for a
// recheck. Each needs most of a search budget. It returns the outer owner's session.
func (d multiPrincipalDriver) queueExpensiveSearches(principal string, n int) (outer int) {
	namespace := "/" + principal
	d.buildWaitChain(d.openSessions(principal, 1), namespace, chainOwnersPerSession)
	outer = d.openSessions(principal, 1)
	inner := d.openSessions(principal, 1, EnclosingOwner{SessionID(outer + 1), 1})
	for i := range n {
		d.acquire(inner, OwnerID(i+1), namespace+"/00000", WaitForever)
	}
	d.acquire(outer, 1, namespace+"/outer", NoWait)
	d.acquire(outer, 2, namespace+"/outer", WaitForever)
	return outer
}

// buildCycle returns the request that completes a cycle of length owners for a new principal.
func (d multiPrincipalDriver) buildCycle(principal string, length int) *Acquire {
	s, namespace := d.openSessions(principal, 1), "/"+principal
	d.buildWaitChain(s, namespace, length)
	return &Acquire{Request: d.nextHeader(s), Owner: OwnerID(length), Path: namespace + "/00000", Mode: Exclusive, Wait: WaitForever}
}

// Inline searches are short. Large deadlocks are found, and oversized graphs rejected, in later entries.
func TestLongSearchesAreDeferred(t *testing.T) {
	skipIfShort(t)
	d := newMultiPrincipalDriver(t)
	require.IsType(t, &Queued{}, d.mustApply(d.buildCycle("a", chainOwnersPerSession)))
	assert.LessOrEqual(t, d.e.searchStepsByPrincipal["a"], SearchStepsPerEntry/inlineSearchesPerEntry)
	d.mustApply(&Tick{Term: 1})
	assert.Empty(t, d.e.recentDeadlocks, "no log time has passed")
	d.runDeferredSearches(t)
	assert.Len(t, d.e.recentDeadlocks, 1)

	s := d.openSessions("b", 4)
	d.buildWaitChain(s+1, "/b", 3*chainOwnersPerSession)
	d.acquire(s, 1, "/first", NoWait)
	d.acquire(s, 2, "/first", WaitForever)
	large := d.acquire(s, 1, "/b/00000", WaitForever).(*Queued)
	for cow.Len(&d.e.deadlockChecks) > 0 {
		d.runDeferredSearches(t)
	}
	_, waits := cow.Get(&d.e.waitersByID, large.Waiter)
	assert.False(t, waits)
}

// Deferred searches are scheduled round-robin across principals.
func TestLongSearchesDoNotDelayOtherPrincipals(t *testing.T) {
	skipIfShort(t)
	for _, other := range []string{"a", "z"} {
		d := newMultiPrincipalDriver(t)
		d.queueExpensiveSearches("eve", 100)
		require.IsType(t, &Queued{}, d.mustApply(d.buildCycle(other, chainOwnersPerSession)))
		d.runDeferredSearches(t)
		d.runDeferredSearches(t)
		assert.Len(t, d.e.recentDeadlocks, 1, other)
	}
}

// A command's search budget is not consumed by deferred searches or by other principals.
func TestSearchBudgetIsPerPrincipal(t *testing.T) {
	d := newMultiPrincipalDriver(t)
	d.queueExpensiveSearches("eve", 100)
	inner, victim := len(d.lastSequences)-1, d.openSessions("victim", 1)
	d.mustApply(&SetRules{Request: d.nextHeader(victim), Path: "/die", DeadlockScheme: SchemeWaitDie})
	d.acquire(victim, 1, "/die/a", NoWait)
	closes := d.buildCycle("other", 2)
	var commands []Command
	for i := range 2 * inlineSearchesPerEntry {
		commands = append(commands,
			&Acquire{Request: d.nextHeader(inner), Owner: OwnerID(1000 + i), Path: "/eve/00000", Mode: Exclusive, Wait: WaitForever})
	}
	commands = append(commands, &Acquire{Request: d.nextHeader(victim), Owner: 2, Path: "/die/a", Mode: Exclusive, Wait: WaitForever}, closes)
	results := d.e.Apply(Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: deadlockCheckInterval, Commands: commands}}).Results
	for i, want := range []Reason{ReasonWaitDie, ReasonDeadlock} {
		require.IsType(t, &Rejected{}, results[2*inlineSearchesPerEntry+i])
		assert.Equal(t, want, results[2*inlineSearchesPerEntry+i].(*Rejected).Reason)
	}
}

// Other principals must not be able to get a waiter rejected by growing its wait-for graph beyond the
// search budget.
func TestLargeGraphCannotRejectOthersWaiters(t *testing.T) {
	skipIfShort(t)
	d := newMultiPrincipalDriver(t)
	outer := d.queueExpensiveSearches("eve", 1)
	s := d.openSessions("victim", 4)
	d.acquire(s, 1, "/first", NoWait)
	d.acquire(s, 2, "/first", WaitForever)
	d.acquire(s+1, 1, "/victim/00000", NoWait)
	d.acquire(s, 1, "/victim/00000", WaitForever)
	d.buildWaitChain(s+1, "/victim", 3*chainOwnersPerSession)
	waiters := d.e.Counts().Waiters
	for i, c := range []func() Command{
		func() Command {
			return &Acquire{Request: d.nextHeader(outer), Owner: 1, Path: "/eve/more", Mode: Exclusive}
		},
		func() Command { return &SetRules{Request: d.nextHeader(outer), Path: "/eve", Policy: PolicyPriority} },
	} {
		d.mustApply(c())
		for due, found := d.e.NextDeadline(); found; due, found = d.e.NextDeadline() {
			require.Greater(t, due, d.now, fmt.Sprint("log time paces the work after command ", i))
			d.now = due
			d.mustApply(&Tick{Term: 1})
		}
		assert.Equal(t, waiters, d.e.Counts().Waiters, "after command %d", i)
	}
}

// A long queue of owners that hold other locks must not be mistaken for a deadlock.
func TestLongQueueIsNotADeadlock(t *testing.T) {
	for name, c := range map[string]struct {
		scheme  DeadlockScheme
		readers int
		permits uint32
	}{
		"lock":      {scheme: SchemeDetect, readers: 1000},
		"semaphore": {scheme: SchemeDetect, readers: 1000, permits: 1},
		"ordered":   {scheme: SchemeOrdered, readers: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			writer, other := c.readers, c.readers+1
			d := newTestDriver(t, c.readers+2, SetRules{DeadlockScheme: c.scheme})
			join := func(session int, owner OwnerID) {
				a := &Acquire{Request: d.nextHeader(session), Owner: owner, Path: "/t/c", Mode: Exclusive, Wait: WaitForever}
				if c.permits > 0 {
					a.Mode, a.Permits, a.TotalPermits = mode.Permit, c.permits, c.permits
				}
				d.mustApply(a)
			}
			join(other, 1)
			for i := range c.readers {
				d.mustApply(&Acquire{Request: d.nextHeader(i), Owner: 1, Path: "/t/b", Mode: Shared})
				join(i, 1)
			}
			const latecomers = 100
			for i := range latecomers {
				join(i, 2)
			}
			d.acquire(writer, 1, "/t/a", NoWait)
			d.acquire(other, 2, "/t/a", WaitForever)
			d.acquire(writer, 1, "/t/b", WaitForever)
			d.continueSearches()
			d.continueSearches() // a check that used the whole budget is removed in the next round
			require.Zero(t, cow.Len(&d.e.deadlockChecks))
			require.Equal(t, c.readers+latecomers+2, cow.Len(&d.e.waitersByID))
		})
	}
}

// An upgrade is rejected if the search cannot rule out a deadlock.
func TestOrderedUpgradeTooLargeToSearch(t *testing.T) {
	const readers = 3000
	d := newTestDriver(t, readers+1, SetRules{DeadlockScheme: SchemeOrdered})
	held := d.mustApply(&Acquire{Request: d.nextHeader(readers), Owner: 1, Path: "/t/a", Mode: Shared}).(*Granted)
	d.acquire(readers, 2, "/t/b", NoWait)
	for i := range readers {
		d.mustApply(&Acquire{Request: d.nextHeader(i), Owner: 1, Path: "/t/a", Mode: Shared})
		d.acquire(i, 1, "/t/b", WaitForever)
	}
	d.mustApply(&Convert{Request: d.nextHeader(readers), Owner: 1, Path: "/t/a", Token: held.Grant.Token, Mode: Exclusive, Wait: WaitForever})
	require.Equal(t, readers+1, cow.Len(&d.e.waitersByID))
	d.continueSearches()
	require.Equal(t, readers, cow.Len(&d.e.waitersByID))
}

// A request that follows the lock order can still close a cycle through an earlier upgrade.
func TestOrderedCycleTooLargeToSearch(t *testing.T) {
	const readers = 6000
	upgrader, other := readers, readers+1
	d := newTestDriver(t, readers+2, SetRules{DeadlockScheme: SchemeOrdered})
	share := func(session int, path string) *Granted {
		return d.mustApply(&Acquire{Request: d.nextHeader(session), Owner: 1, Path: path, Mode: Shared}).(*Granted)
	}
	held := share(upgrader, "/t/a")
	share(other, "/t/a")
	d.acquire(other, 2, "/t/c", NoWait)
	for i := range readers {
		share(i, "/t/b")
		d.acquire(i, 1, "/t/c", WaitForever)
	}
	share(upgrader, "/t/b")
	d.mustApply(&Convert{Request: d.nextHeader(upgrader), Owner: 1, Path: "/t/a", Token: held.Grant.Token, Mode: Exclusive, Wait: WaitForever})
	d.acquire(other, 1, "/t/b", WaitForever)
	require.Equal(t, readers+2, cow.Len(&d.e.waitersByID))
	d.continueSearches()
	require.Equal(t, readers+1, cow.Len(&d.e.waitersByID))
}
