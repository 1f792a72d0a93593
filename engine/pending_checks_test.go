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

// multiUserDriver extends testDriver with multiple principals.
type multiUserDriver struct{ *testDriver }

func newMultiUserDriver(t *testing.T) multiUserDriver {
	t.Helper()
	return multiUserDriver{newTestDriver(t, 1, SetRules{DeadlockScheme: Detect})}
}

// open opens n sessions and returns the index of the first.
func (d multiUserDriver) open(principal string, n int, outers ...EnclosingOwner) (first int) {
	first = len(d.sequence)
	for i := range n {
		d.do(&OpenSession{
			SecretHash: [32]byte{31: byte(first + i)}, TTL: DefaultTTL, Grace: 4 * time.Second, Principal: principal, EnclosingOwners: outers,
		})
		d.sequence = append(d.sequence, 0)
	}
	return first
}

// step runs the deferred searches on both the engine and a freshly restored replica.
func (d multiUserDriver) step(t *testing.T) {
	t.Helper()
	due, found := d.e.NextDue()
	require.True(t, found)
	require.Greater(t, due, d.e.Time(), "log time paces the searches")
	d.now = due
	twin := (&randomOwners{t: t}).twin(d.e.View())
	tick := Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: due, Commands: []Command{&Tick{Term: 1}}}}
	require.Equal(t, twin.e.Apply(tick), d.e.Apply(tick))
	require.Equal(t, twin.e.Digest(), d.e.Digest())
}

// busy creates n nested waiters for a new principal and schedules them for a recheck. Each needs most
// of a search budget. It returns the outer owner's session.
func (d multiUserDriver) busy(principal string, n int) (outer int) {
	namespace := "/" + principal
	d.chain(d.open(principal, 1), namespace, chained)
	outer = d.open(principal, 1)
	inner := d.open(principal, 1, EnclosingOwner{SessionID(outer + 1), 1})
	for i := range n {
		d.acquire(inner, OwnerID(i+1), namespace+"/00000", WaitForever)
	}
	d.acquire(outer, 1, namespace+"/outer", NoWait)
	d.acquire(outer, 2, namespace+"/outer", WaitForever)
	return outer
}

// buildCycle returns the request that completes a cycle of length owners for a new principal.
func (d multiUserDriver) buildCycle(principal string, length int) *Acquire {
	s, namespace := d.open(principal, 1), "/"+principal
	d.chain(s, namespace, length)
	return &Acquire{Request: d.header(s), Owner: OwnerID(length), Path: namespace + "/00000", Mode: Exclusive, Wait: WaitForever}
}

// Inline searches are short. Large deadlocks are found, and oversized graphs rejected, in later entries.
func TestLongSearchesAreDeferred(t *testing.T) {
	searchesLong(t)
	d := newMultiUserDriver(t)
	require.IsType(t, &Queued{}, d.do(d.buildCycle("a", chained)))
	assert.LessOrEqual(t, d.e.stepsUsed["a"], SearchStepsPerEntry/inlineSearches)
	d.do(&Tick{Term: 1})
	assert.Empty(t, d.e.deadlocks, "no log time has passed")
	d.step(t)
	assert.Len(t, d.e.deadlocks, 1)

	s := d.open("b", 4)
	d.chain(s+1, "/b", 3*chained)
	d.acquire(s, 1, "/first", NoWait)
	d.acquire(s, 2, "/first", WaitForever)
	large := d.acquire(s, 1, "/b/00000", WaitForever).(*Queued)
	for cow.Len(&d.e.pendingChecks) > 0 {
		d.step(t)
	}
	_, waits := cow.Get(&d.e.waiting, large.Waiter)
	assert.False(t, waits)
}

// Deferred searches are scheduled round-robin across principals.
func TestLongSearchesDoNotDelayOtherPrincipals(t *testing.T) {
	searchesLong(t)
	for _, other := range []string{"a", "z"} {
		d := newMultiUserDriver(t)
		d.busy("eve", 100)
		require.IsType(t, &Queued{}, d.do(d.buildCycle(other, chained)))
		d.step(t)
		d.step(t)
		assert.Len(t, d.e.deadlocks, 1, other)
	}
}

// A command's search budget is not consumed by deferred searches or by other principals.
func TestSearchBudgetIsPerPrincipal(t *testing.T) {
	d := newMultiUserDriver(t)
	d.busy("eve", 100)
	inner, victim := len(d.sequence)-1, d.open("victim", 1)
	d.do(&SetRules{Request: d.header(victim), Path: "/die", DeadlockScheme: WaitDie})
	d.acquire(victim, 1, "/die/a", NoWait)
	closes := d.buildCycle("other", 2)
	var commands []Command
	for i := range 2 * inlineSearches {
		commands = append(commands,
			&Acquire{Request: d.header(inner), Owner: OwnerID(1000 + i), Path: "/eve/00000", Mode: Exclusive, Wait: WaitForever})
	}
	commands = append(commands, &Acquire{Request: d.header(victim), Owner: 2, Path: "/die/a", Mode: Exclusive, Wait: WaitForever}, closes)
	results := d.e.Apply(Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: searchInterval, Commands: commands}}).Results
	for i, want := range []Reason{ReasonWaitDie, ReasonDeadlock} {
		require.IsType(t, &Rejected{}, results[2*inlineSearches+i])
		assert.Equal(t, want, results[2*inlineSearches+i].(*Rejected).Reason)
	}
}

// Other principals must not be able to get a waiter rejected by growing its wait-for graph beyond the
// search budget.
func TestCannotFailOtherPrincipalsWaits(t *testing.T) {
	searchesLong(t)
	d := newMultiUserDriver(t)
	outer := d.busy("eve", 1)
	s := d.open("victim", 4)
	d.acquire(s, 1, "/first", NoWait)
	d.acquire(s, 2, "/first", WaitForever)
	d.acquire(s+1, 1, "/victim/00000", NoWait)
	d.acquire(s, 1, "/victim/00000", WaitForever)
	d.chain(s+1, "/victim", 3*chained)
	waiters := d.e.Counts().Waiters
	for i, c := range []func() Command{
		func() Command {
			return &Acquire{Request: d.header(outer), Owner: 1, Path: "/eve/more", Mode: Exclusive}
		},
		func() Command { return &SetRules{Request: d.header(outer), Path: "/eve", Policy: Priority} },
	} {
		d.do(c())
		for due, found := d.e.NextDue(); found; due, found = d.e.NextDue() {
			require.Greater(t, due, d.now, fmt.Sprint("log time paces the work after command ", i))
			d.now = due
			d.do(&Tick{Term: 1})
		}
		assert.Equal(t, waiters, d.e.Counts().Waiters, "after command %d", i)
	}
}

// A long queue of owners that hold other locks must not be mistaken for a deadlock.
func TestLongQueueIsNotADeadlock(t *testing.T) {
	for name, c := range map[string]struct {
		scheme  Scheme
		readers int
		permits uint32
	}{
		"lock":      {scheme: Detect, readers: 1000},
		"semaphore": {scheme: Detect, readers: 1000, permits: 1},
		"ordered":   {scheme: Ordered, readers: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			writer, other := c.readers, c.readers+1
			d := newTestDriver(t, c.readers+2, SetRules{DeadlockScheme: c.scheme})
			join := func(session int, owner OwnerID) {
				a := &Acquire{Request: d.header(session), Owner: owner, Path: "/t/c", Mode: Exclusive, Wait: WaitForever}
				if c.permits > 0 {
					a.Mode, a.Permits, a.TotalPermits = mode.Permit, c.permits, c.permits
				}
				d.do(a)
			}
			join(other, 1)
			for i := range c.readers {
				d.do(&Acquire{Request: d.header(i), Owner: 1, Path: "/t/b", Mode: Shared})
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
			require.Zero(t, cow.Len(&d.e.pendingChecks))
			require.Equal(t, c.readers+latecomers+2, cow.Len(&d.e.waiting))
		})
	}
}

// An upgrade is rejected if the search cannot rule out a deadlock.
func TestOrderedUpgradeTooLargeToSearch(t *testing.T) {
	const readers = 3000
	d := newTestDriver(t, readers+1, SetRules{DeadlockScheme: Ordered})
	held := d.do(&Acquire{Request: d.header(readers), Owner: 1, Path: "/t/a", Mode: Shared}).(*Granted)
	d.acquire(readers, 2, "/t/b", NoWait)
	for i := range readers {
		d.do(&Acquire{Request: d.header(i), Owner: 1, Path: "/t/a", Mode: Shared})
		d.acquire(i, 1, "/t/b", WaitForever)
	}
	d.do(&Convert{Request: d.header(readers), Owner: 1, Path: "/t/a", Token: held.Grant.Token, Mode: Exclusive, Wait: WaitForever})
	require.Equal(t, readers+1, cow.Len(&d.e.waiting))
	d.continueSearches()
	require.Equal(t, readers, cow.Len(&d.e.waiting))
}

// A request that follows the lock order can still close a cycle through an earlier upgrade.
func TestOrderedCycleTooLargeToSearch(t *testing.T) {
	const readers = 6000
	upgrader, other := readers, readers+1
	d := newTestDriver(t, readers+2, SetRules{DeadlockScheme: Ordered})
	share := func(session int, path string) *Granted {
		return d.do(&Acquire{Request: d.header(session), Owner: 1, Path: path, Mode: Shared}).(*Granted)
	}
	held := share(upgrader, "/t/a")
	share(other, "/t/a")
	d.acquire(other, 2, "/t/c", NoWait)
	for i := range readers {
		share(i, "/t/b")
		d.acquire(i, 1, "/t/c", WaitForever)
	}
	share(upgrader, "/t/b")
	d.do(&Convert{Request: d.header(upgrader), Owner: 1, Path: "/t/a", Token: held.Grant.Token, Mode: Exclusive, Wait: WaitForever})
	d.acquire(other, 1, "/t/b", WaitForever)
	require.Equal(t, readers+2, cow.Len(&d.e.waiting))
	d.continueSearches()
	require.Equal(t, readers+1, cow.Len(&d.e.waiting))
}
