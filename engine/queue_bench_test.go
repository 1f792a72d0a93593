package engine

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
)

// testDriver applies one request per entry and acknowledges responses immediately.
type testDriver struct {
	tb            testing.TB
	e             *Engine
	lastSequences []uint64
	seenThrough   Position
	now           LogTime
	batch         [1]Command
}

func newTestDriver(tb testing.TB, sessions int, rules SetRules) *testDriver {
	tb.Helper()
	d := &testDriver{tb: tb, e: newEngineWithSessions(tb, sessions), lastSequences: make([]uint64, sessions), now: 1}
	rules.Request, rules.Path = d.nextHeader(0), rootPath
	d.mustApply(&rules)
	return d
}

func (d *testDriver) nextHeader(session int) Request {
	d.lastSequences[session]++
	q := d.lastSequences[session]
	return Request{Session: SessionID(session + 1), Sequence: q, AckedThrough: q - 1, EventsSeenThrough: d.seenThrough}
}

func (d *testDriver) mustApply(c Command) Result {
	d.batch[0] = c
	out := d.e.Apply(Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: d.now, Commands: d.batch[:]}})
	d.seenThrough = Position{Index: d.e.Index(), Ordinal: 1 << 20}
	if rejected, bad := out.Results[0].(*Rejected); bad {
		d.tb.Fatalf("%+v was rejected: %v", c, rejected)
	}
	return out.Results[0]
}

func (d *testDriver) acquire(session int, owner OwnerID, path string, wait WaitTimeout) Result {
	return d.mustApply(&Acquire{
		Request: d.nextHeader(session), Owner: owner, Path: path, Mode: Exclusive, Wait: wait, Priority: uint32(owner % 7),
	})
}

// continueSearches applies an entry that runs the deferred deadlock checks.
func (d *testDriver) continueSearches() {
	d.now += deadlockCheckInterval
	d.mustApply(&Tick{Term: 1})
}

// reportCPUPerOp reports the CPU time per operation, which is unaffected by system load.
func reportCPUPerOp(b *testing.B, op func()) {
	defer lockThread()()
	b.ReportAllocs()
	began, n := threadCPUTime(), 0
	for b.Loop() {
		op()
		n++
	}
	b.ReportMetric(float64(threadCPUTime()-began)/float64(n), "cpu-ns/op")
}

// Each iteration acquires and releases a lock at depth 4. Turning hierarchy on should make this at
// most 1.6 times as expensive.
func BenchmarkAcquireAtDepthFour(b *testing.B) {
	for _, c := range []struct {
		name string
		on   RuleSwitch
	}{{"flat", SwitchOff}, {"hierarchy", SwitchOn}} {
		b.Run(c.name, func(b *testing.B) {
			d := newTestDriver(b, 1, SetRules{Hierarchy: c.on})
			d.acquire(0, 1, "/depth/of/four/other", NoWait) // keep the ancestors in use, as is typical
			var paths []string
			for i := range 1024 {
				paths = append(paths, fmt.Sprintf("/depth/of/four/%04d", i))
			}
			i := 0
			reportCPUPerOp(b, func() {
				i++
				path := paths[i%len(paths)]
				g := d.acquire(0, 2, path, NoWait).(*Granted)
				d.mustApply(&Release{Request: d.nextHeader(0), Owner: 2, Path: path, Token: g.Grant.Token})
			})
		})
	}
}

// BenchmarkQueue compares short queues with queues 100 times as long, for each policy and operation.
func BenchmarkQueue(b *testing.B) {
	const sessions, path = 50, "/queue"
	for _, policy := range []QueuePolicy{PolicyFIFO, PolicyPriority, PolicyHybrid, PolicyDeadline, PolicyRandom} {
		for _, waiters := range []int{1_000, 100_000} {
			d := newTestDriver(b, sessions, SetRules{Policy: policy, Seed: 1})
			holder := d.acquire(0, 1<<40, path, NoWait).(*Granted).Grant
			for i := range waiters {
				d.acquire(i%sessions, OwnerID(i+1), path, WaitForever)
			}
			next := OwnerID(1 << 20)
			run := func(name string, op func()) {
				b.Run(fmt.Sprintf("%v/%d/%s", policy, waiters, name), func(b *testing.B) {
					reportCPUPerOp(b, func() {
						next++
						op()
					})
					require.EqualValues(b, waiters, d.e.Counts().Waiters)
				})
			}
			run("enqueue+cancel", func() {
				s := int(next % sessions)
				d.acquire(s, next, path, WaitTimeout(time.Hour))
				d.mustApply(&Cancel{Request: d.nextHeader(s), TargetSequence: d.lastSequences[s] - 1})
			})
			run("enqueue+timeout", func() {
				d.acquire(int(next%sessions), next, path, WaitTimeout(time.Millisecond))
				d.now += LogTime(2 * time.Millisecond)
				d.mustApply(&Tick{Term: 1})
			})
			run("enqueue+grant", func() {
				d.acquire(int(next%sessions), next, path, WaitForever)
				d.mustApply(&Release{Request: d.nextHeader(int(holder.Session) - 1), Owner: holder.Owner, Path: path, Token: holder.Token})
				info, _ := d.e.Lock(path)
				holder = info.Holders[0]
			})
		}
	}
}

// This benchmark runs deadlock detection on 100,000 waiters in chains of 1,000, both with and without
// a deadlock.
func BenchmarkDeadlockDetection(b *testing.B) {
	const chains, length, each = 100, 1_000, 2_000
	d := newTestDriver(b, chains*length/each+1, SetRules{DeadlockScheme: SchemeDetect})
	session := func(chain, i int) int { return (chain*length + i) / each }
	owner := func(chain, i int) OwnerID { return OwnerID(chain*length + i + 1) }
	path := func(chain, i int) string { return fmt.Sprintf("/chain/%03d/%04d", chain, i) }
	for c := range chains {
		for i := range length {
			d.acquire(session(c, i), owner(c, i), path(c, i), NoWait)
		}
		for i := range length - 1 {
			d.acquire(session(c, i), owner(c, i), path(c, i+1), WaitForever)
		}
	}
	last := chains * length / each // in a session of its own
	d.acquire(last, 1, "/first", NoWait)
	d.acquire(last, 2, "/first", WaitForever)
	b.Run("chain", func(b *testing.B) {
		reportCPUPerOp(b, func() {
			d.acquire(last, 1, path(7, 0), WaitForever)
			d.continueSearches()
			d.mustApply(&Cancel{Request: d.nextHeader(last), TargetSequence: d.lastSequences[last] - 1})
		})
	})
	b.Run("cycle", func(b *testing.B) {
		reportCPUPerOp(b, func() {
			s := session(7, length-1)
			d.acquire(s, owner(7, length-1), path(7, 0), WaitForever)
			d.continueSearches()
			require.Nil(b, d.e.eligibleWaiterOf(SessionID(s+1), owner(7, length-1)))
		})
	})
}

// This benchmark searches for a two-owner cycle among 10,000 unrelated waiters on the same lock, which
// should add no cost. It also measures the worst case, in which a search exhausts the entry's budget.
func BenchmarkDeadlockInLongQueue(b *testing.B) {
	b.Run("cycle", func(b *testing.B) {
		d, last := setUpLongQueueDeadlock(b, 10_000)
		reportCPUPerOp(b, func() {
			last.Request = d.nextHeader(0)
			d.mustApply(last)
			d.mustApply(&Cancel{Request: d.nextHeader(0), TargetSequence: last.Sequence})
			d.acquire(0, 2, "/a", WaitForever)
		})
	})
	b.Run("too many", func(b *testing.B) {
		d := newTestDriver(b, 11, SetRules{DeadlockScheme: SchemeDetect})
		d.buildWaitChain(1, "/chain", 10*chainOwnersPerSession)
		d.acquire(0, 1, "/first", NoWait)
		d.acquire(0, 2, "/first", WaitForever)
		reportCPUPerOp(b, func() {
			d.acquire(0, 1, "/chain/00000", WaitForever)
			d.continueSearches()
			require.Nil(b, d.e.eligibleWaiterOf(1, 1))
		})
	})
}

// This benchmark ends a session that holds 100,000 locks, each of which has a waiter. It reports how
// many entries the cleanup takes and the cost of the slowest.
func BenchmarkExpiryOfAHundredThousandLocks(b *testing.B) {
	defer lockThread()()
	for b.Loop() {
		const locks, waiting = 99_990, 50
		d := newTestDriver(b, waiting+1, SetRules{Policy: PolicyFIFO})
		for i := range locks {
			path := fmt.Sprintf("/mine/%06d", i)
			d.acquire(0, 1, path, NoWait)
			d.acquire(1+i%waiting, OwnerID(i+1), path, WaitForever)
		}
		entries, longest, all := 0, time.Duration(0), time.Duration(0)
		d.batch[0] = &ExpireSession{Term: 1, Session: 1}
		for done := false; !done; {
			began := threadCPUTime()
			d.e.Apply(Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: d.now, Commands: d.batch[:]}})
			took := threadCPUTime() - began
			longest, all, entries = max(longest, took), all+took, entries+1
			d.batch[0] = &Tick{Term: 1}
			_, held := d.e.Session(1)
			done = !held
		}
		b.ReportMetric(float64(longest.Microseconds())/1000, "ms-longest-entry")
		b.ReportMetric(float64(all.Microseconds())/1000/float64(entries), "ms-mean-entry")
		b.ReportMetric(float64(entries), "entries")
	}
}

// deepestLockRequests returns maximum-depth locks that share only their first segment. Requesting all of them uses
// 1 + 31*locks queues.
func deepestLockRequests(locks int) []LockRequest {
	requested := make([]LockRequest, locks)
	for i := range requested {
		path := fmt.Sprintf("/eve/%02d%s", i, strings.Repeat("/dddddddddddddd", lockpath.MaxSegments-2))
		requested[i] = LockRequest{Path: path, Mode: Exclusive}
	}
	return requested
}

// BenchmarkDeepestRequests measures the most expensive possible requests, which join 249 queues each.
func BenchmarkDeepestRequests(b *testing.B) {
	requested := deepestLockRequests(8)
	start := func(b *testing.B) *testDriver {
		b.Helper()
		d := newTestDriver(b, 2, SetRules{DeadlockScheme: SchemeDetect})
		d.mustApply(&SetACL{Request: d.nextHeader(0), AllowLockout: true, ACL: authz.ACL{
			Rules: []authz.Rule{
				{Principal: "o", Path: "/", Permissions: authz.Admin},
				{Principal: "bench", Path: "/eve", Permissions: authz.Acquire},
			},
			Quotas: []authz.Quota{{Namespace: "/eve", Locks: 1 << 20}},
		}})
		return d
	}
	ask := func(d *testDriver, owner OwnerID, wait WaitTimeout) {
		d.mustApply(&Acquire{
			Request: d.nextHeader(0), Owner: owner, Path: requested[0].Path, Mode: Exclusive, AdditionalLocks: requested[1:], Wait: wait,
		})
	}
	for _, waiting := range []int{0, 1000} {
		b.Run(fmt.Sprintf("enqueue+cancel/%d", waiting), func(b *testing.B) {
			d := start(b)
			d.acquire(0, 1, requested[0].Path, NoWait)
			before := liveHeapBytes()
			for i := range waiting {
				ask(d, OwnerID(i+10), WaitForever)
			}
			kept := liveHeapBytes() - before
			reportCPUPerOp(b, func() {
				ask(d, 2, WaitForever)
				d.mustApply(&Cancel{Request: d.nextHeader(0), TargetSequence: d.lastSequences[0] - 1})
			})
			if waiting > 0 {
				b.ReportMetric(kept/float64(waiting)/1024, "KiB/waiter")
			}
			runtime.KeepAlive(d)
		})
	}
	b.Run("grant+release", func(b *testing.B) {
		d := start(b)
		reportCPUPerOp(b, func() {
			ask(d, 2, NoWait)
			for i := range requested {
				d.mustApply(&Release{Request: d.nextHeader(0), Owner: 2, Path: requested[i].Path, Token: d.e.LastToken() - Token(len(requested)-1-i)})
			}
		})
		require.Zero(b, d.e.Counts().Grants)
	})
}
