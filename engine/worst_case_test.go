package engine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// worstCaseState is a state with n similar requests or grants. It also identifies the lock and grant targeted
// by the commands under test.
type worstCaseState struct {
	*testDriver
	// hotPath is the contended lock or namespace.
	hotPath string
	// blockingGrant is the old session's grant that blocks many requests.
	blockingGrant Grant
}

// Session indexes for the oldest session, a second session, and the first of the bulk sessions.
const (
	oldestSessionIndex    = 0
	secondSessionIndex    = 1
	firstBulkSessionIndex = 2
	worstCaseSessionCount = 60
)

// worstCaseStates builds states that are each the worst case for some command.
var worstCaseStates = map[string]func(c *worstCaseState, n int){
	"writers wait for one lock": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Exclusive})
		c.acquireForOwners(n, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Exclusive, Wait: WaitForever} })
	},
	"readers wait for one lock": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Exclusive})
		c.acquireForOwners(n, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Shared, Wait: WaitForever} })
	},
	"readers hold one lock": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Shared})
		c.acquireForOwners(n, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Shared} })
		c.acquire(secondSessionIndex, 1, c.hotPath, WaitForever)
	},
	"readers of one lock wait for another": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: "/another", Mode: Exclusive})
		c.acquireForOwners(n/2, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Shared} })
		c.acquireForOwners(n/2, func(i int) Acquire { return Acquire{Path: "/another", Mode: Exclusive, Wait: WaitForever} })
		c.acquire(secondSessionIndex, 1, c.hotPath, WaitForever)
	},
	"parts of a namespace are held": func(c *worstCaseState, n int) {
		c.acquireForOwners(n, func(i int) Acquire { return Acquire{Path: fmt.Sprintf("%s/%d/%d", c.hotPath, i%100, i), Mode: Shared} })
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath + "/last", Mode: Exclusive})
		c.acquire(secondSessionIndex, 1, c.hotPath, WaitForever)
	},
	"requests wait for a whole namespace": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Exclusive})
		c.acquireForOwners(n, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("%s/%d/%d", c.hotPath, i%100, i), Mode: Exclusive, Wait: WaitForever}
		})
	},
	"paths are deep": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Exclusive})
		deep := c.hotPath
		for range lockpath.MaxSegments - 2 {
			deep += "/d"
		}
		c.acquireForOwners(n/10, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("%s/%d", deep, i), Mode: Exclusive, Wait: WaitForever}
		})
	},
	"one owner holds everything": func(c *worstCaseState, n int) {
		for i := range n - 10 {
			path := fmt.Sprintf("%s/%d", c.hotPath, i)
			c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: path, Mode: Exclusive})
			c.acquire(firstBulkSessionIndex+i%(worstCaseSessionCount-firstBulkSessionIndex), OwnerID(i+1), path, WaitForever)
		}
	},
	"permits": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1,
			LockRequest{Path: c.hotPath, Mode: mode.Permit, Permits: uint32(n), TotalPermits: uint32(2 * n)})
		c.acquireForOwners(n/2, func(i int) Acquire {
			return Acquire{Path: c.hotPath, Mode: mode.Permit, Permits: 1, TotalPermits: uint32(2 * n)}
		})
		c.acquireForOwners(n/2, func(i int) Acquire {
			return Acquire{Path: "/another", Mode: Exclusive, Wait: WaitForever}
		})
		c.acquireForOwnersFrom(n, n/2, func(i int) Acquire {
			return Acquire{Path: c.hotPath, Mode: mode.Permit, Permits: uint32(n - i), TotalPermits: uint32(2 * n), Wait: WaitForever}
		})
	},
	"younger ones have all permits, wound-wait": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: "/old", Mode: Exclusive})
		c.mustApply(&SetRules{Request: c.nextHeader(secondSessionIndex), Path: rootPath, DeadlockScheme: SchemeWoundWait})
		c.acquireForOwners(n, func(i int) Acquire {
			return Acquire{Path: c.hotPath, Mode: mode.Permit, Permits: 1, TotalPermits: uint32(n)}
		})
	},
	"everything ends at once": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Exclusive})
		c.acquireForOwners(n/2, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("/ends/%d", i), Mode: Exclusive, Hold: time.Minute, LockDelay: time.Second}
		})
		c.acquireForOwnersFrom(n, n/2, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Exclusive, Wait: WaitTimeout(time.Minute)} })
	},
	"readers give up as the writer ends": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustApply(&Acquire{
			Request: c.nextHeader(oldestSessionIndex), Owner: 1, Path: c.hotPath, Mode: Exclusive, Hold: time.Minute,
		}).(*Granted).Grant
		c.acquireForOwners(n, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Shared, Wait: WaitTimeout(time.Minute)} })
	},
	"a value on every lock": func(c *worstCaseState, n int) {
		for i := range n {
			c.mustApply(&SetValue{Request: c.nextHeader(secondSessionIndex), Path: fmt.Sprintf("%s/%d", c.hotPath, i), Data: "value"})
		}
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath + "/last", Mode: Exclusive})
	},
	"younger ones hold and wait, wound-wait": func(c *worstCaseState, n int) { c.setUpYoungerOwners(n, SchemeWoundWait) },
	"younger ones hold and wait, wait-die":   func(c *worstCaseState, n int) { c.setUpYoungerOwners(n, SchemeWaitDie) },
	"conversions wait": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Shared})
		for i := range n / 3 {
			path, s := fmt.Sprintf("%s/%d", c.hotPath, i), firstBulkSessionIndex+i%(worstCaseSessionCount-firstBulkSessionIndex)
			g := c.mustAcquire(s, OwnerID(i+1), LockRequest{Path: path, Mode: Shared})
			c.mustApply(&Convert{Request: c.nextHeader(s), Owner: OwnerID(i + 1), Path: path, Token: g.Token, Mode: Exclusive, Wait: WaitForever})
		}
	},
	"conversions of one lock wait": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: IntentExclusive})
		for i := range n / 2 {
			s := firstBulkSessionIndex + i%(worstCaseSessionCount-firstBulkSessionIndex)
			g := c.mustAcquire(s, OwnerID(i+1), LockRequest{Path: c.hotPath, Mode: IntentShared})
			c.mustApply(&Convert{Request: c.nextHeader(s), Owner: g.Owner, Path: c.hotPath, Token: g.Token, Mode: Shared, Wait: WaitForever})
		}
	},
	"owners of parts wait for the whole": func(c *worstCaseState, n int) {
		c.mustApply(&SetRules{Request: c.nextHeader(secondSessionIndex), Path: rootPath, DeadlockScheme: SchemeTimeout})
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath + "/last", Mode: Exclusive})
		c.acquireForOwners(n/2, func(i int) Acquire { return Acquire{Path: fmt.Sprintf("%s/%d", c.hotPath, i), Mode: Exclusive} })
		c.acquireForOwners(n/2, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Shared, Wait: WaitForever} })
	},
	"requests for many locks": func(c *worstCaseState, n int) {
		var and []LockRequest
		for i := range MaxLocksPerRequest - 1 {
			and = append(and, LockRequest{Path: fmt.Sprintf("%s/%02d", c.hotPath, i), Mode: Exclusive})
		}
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath + "/00", Mode: Exclusive})
		c.acquireForOwners(n/MaxLocksPerRequest, func(i int) Acquire {
			return Acquire{Path: c.hotPath, Mode: IntentExclusive, AdditionalLocks: and, Wait: WaitForever}
		})
	},
	"leases end at once": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: "/old", Mode: Exclusive})
		for i := range n {
			c.mustApply(newLeaseCommand(i, fmt.Sprintf("%s/%d", c.hotPath, i)))
		}
	},
	"leases wait behind one of many locks": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: "/old", Mode: Exclusive})
		first := newLeaseCommand(0, c.hotPath)
		for i := range MaxLocksPerRequest - 1 {
			first.AdditionalLocks = append(first.AdditionalLocks, LockRequest{Path: fmt.Sprintf("%s/%d", c.hotPath, i), Mode: Exclusive})
		}
		c.mustApply(first)
		for i := range n {
			next := newLeaseCommand(i+1, fmt.Sprintf("%s/%d", c.hotPath, i%MaxLocksPerRequest))
			next.Principal = fmt.Sprint("p", i/1000)
			c.mustApply(next)
		}
	},
	"keys end at once": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: "/old", Mode: Exclusive})
		c.mustApply(newKeysCommand(0, newKeyPuts(c.hotPath, MaxLocksPerRequest)...))
		for i := range n / 2 / MaxLocksPerRequest {
			c.mustApply(newKeysCommand(i+1, newKeyPuts(fmt.Sprint(c.hotPath, "/more", i), MaxLocksPerRequest)...))
		}
		c.acquireForOwners(n/2, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("%s/%02d", c.hotPath, i%MaxLocksPerRequest), Mode: Shared, Wait: WaitForever}
		})
	},
	"chains": func(c *worstCaseState, n int) {
		c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: c.hotPath, Mode: Exclusive})
		c.buildWaitChain(firstBulkSessionIndex, "/chain", min(n/2, 40*chainOwnersPerSession))
		c.acquire(secondSessionIndex, 1, c.hotPath, WaitForever)
	},
}

// setUpYoungerOwners makes half of the owners hold a lock and the other half wait for it. The oldest owner has not
// requested the lock yet.
func (c *worstCaseState) setUpYoungerOwners(n int, scheme DeadlockScheme) {
	c.blockingGrant = c.mustAcquire(oldestSessionIndex, 1, LockRequest{Path: "/old", Mode: Exclusive})
	c.acquireForOwners(n/2, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Shared} })
	c.acquireForOwnersFrom(n, n/2, func(i int) Acquire { return Acquire{Path: c.hotPath, Mode: Exclusive, Wait: WaitForever} })
	c.mustApply(&SetRules{Request: c.nextHeader(secondSessionIndex), Path: rootPath, DeadlockScheme: scheme})
}

func (c *worstCaseState) mustAcquire(session int, owner OwnerID, w LockRequest) Grant {
	return c.mustApply(&Acquire{
		Request: c.nextHeader(session), Owner: owner, Path: w.Path, Mode: w.Mode, Permits: w.Permits, TotalPermits: w.TotalPermits,
	}).(*Granted).Grant
}

// acquireForOwners sends a request for each of n owners. acquireForOwnersFrom does the same for
// owners numbered from first.
func (c *worstCaseState) acquireForOwners(n int, request func(i int) Acquire) {
	c.acquireForOwnersFrom(0, n, request)
}

func (c *worstCaseState) acquireForOwnersFrom(first, n int, request func(i int) Acquire) {
	for i := range n {
		a, s := request(i), firstBulkSessionIndex+i%(worstCaseSessionCount-firstBulkSessionIndex)
		a.Request, a.Owner = c.nextHeader(s), OwnerID(first+i+1)
		c.mustApply(&a)
	}
}

func newWorstCaseState(tb testing.TB, build func(c *worstCaseState, n int), n int) *worstCaseState {
	tb.Helper()
	c := &worstCaseState{testDriver: newTestDriver(tb, worstCaseSessionCount, SetRules{DeadlockScheme: SchemeDetect}), hotPath: "/hot"}
	build(c, n)
	return c
}

// worstCaseCommands lists the potentially expensive variants of every command.
var worstCaseCommands = map[string]func(c *worstCaseState) Command{
	"acquire exclusive, no wait": func(c *worstCaseState) Command {
		return c.newAcquire(secondSessionIndex, 9, c.hotPath, Exclusive, NoWait)
	},
	"acquire shared, no wait": func(c *worstCaseState) Command { return c.newAcquire(secondSessionIndex, 9, c.hotPath, Shared, NoWait) },
	"acquire IX, no wait": func(c *worstCaseState) Command {
		return c.newAcquire(secondSessionIndex, 9, c.hotPath, IntentExclusive, NoWait)
	},
	"acquire a part, no wait": func(c *worstCaseState) Command {
		return c.newAcquire(secondSessionIndex, 9, c.hotPath+"/new", Exclusive, NoWait)
	},
	"acquire exclusive, old": func(c *worstCaseState) Command {
		return c.newAcquire(oldestSessionIndex, 1, c.hotPath, Exclusive, WaitForever)
	},
	"acquire shared, old": func(c *worstCaseState) Command {
		return c.newAcquire(oldestSessionIndex, 1, c.hotPath, Shared, WaitForever)
	},
	"acquire what others wait for": func(c *worstCaseState) Command {
		return c.newAcquire(oldestSessionIndex, 1, "/another", Exclusive, WaitForever)
	},
	"acquire the chain": func(c *worstCaseState) Command {
		return c.newAcquire(oldestSessionIndex, 1, "/chain/00000", Exclusive, WaitForever)
	},
	"release": func(c *worstCaseState) Command {
		return &Release{Request: c.nextHeader(oldestSessionIndex), Owner: 1, Path: c.blockingGrant.Path, Token: c.blockingGrant.Token}
	},
	"extend": func(c *worstCaseState) Command {
		return &Extend{
			Request: c.nextHeader(oldestSessionIndex), Owner: 1, Path: c.blockingGrant.Path, Token: c.blockingGrant.Token, Hold: MaxHold,
		}
	},
	"acquire a lease": func(c *worstCaseState) Command { return newLeaseCommand(-1, c.hotPath) },
	"extend a lease":  func(*worstCaseState) Command { return &ExtendLease{SecretHash: testHash(0), Hold: MaxHold, Nonce: 1} },
	"release a lease": func(*worstCaseState) Command { return &ReleaseLease{SecretHash: testHash(0)} },
	"put or delete keys": func(c *worstCaseState) Command {
		keys := newKeyPuts(c.hotPath, MaxLocksPerRequest)
		for i := range keys {
			if k := newKeyChange(c.e, keys[i].Path, KeyDelete, 0); k.ExpectedToken != 0 {
				keys[i] = k
			}
		}
		return newKeysCommand(-1, keys...)
	},
	"convert up": func(c *worstCaseState) Command {
		return &Convert{
			Request: c.nextHeader(oldestSessionIndex), Owner: 1, Path: c.blockingGrant.Path,
			Token: c.blockingGrant.Token, Mode: Exclusive, Wait: WaitForever,
		}
	},
	"convert down": func(c *worstCaseState) Command {
		return &Convert{
			Request: c.nextHeader(oldestSessionIndex), Owner: 1, Path: c.blockingGrant.Path, Token: c.blockingGrant.Token, Mode: IntentShared,
		}
	},
	"revoke": func(c *worstCaseState) Command {
		return &Revoke{Request: c.nextHeader(secondSessionIndex), Path: c.blockingGrant.Path, Token: c.blockingGrant.Token}
	},
	"break": func(c *worstCaseState) Command {
		return &Revoke{Request: c.nextHeader(secondSessionIndex), Path: c.blockingGrant.Path, Token: c.blockingGrant.Token, Immediate: true}
	},
	"revocation seen": func(c *worstCaseState) Command {
		r := c.mustApply(&Revoke{Request: c.nextHeader(secondSessionIndex), Path: c.blockingGrant.Path, Token: c.blockingGrant.Token}).(*Revoked)
		return &AckRevocation{Request: c.nextHeader(oldestSessionIndex), RevocationNumber: r.RevocationNumber}
	},
	"cancel": func(c *worstCaseState) Command {
		return &Cancel{Request: c.nextHeader(firstBulkSessionIndex), TargetSequence: c.lastSequences[firstBulkSessionIndex] - 1}
	},
	"set value": func(c *worstCaseState) Command {
		return &SetValue{Request: c.nextHeader(secondSessionIndex), Path: c.hotPath, Data: "value"}
	},
	"set its value": func(c *worstCaseState) Command {
		return &SetValue{Request: c.nextHeader(secondSessionIndex), Path: c.blockingGrant.Path, Token: c.blockingGrant.Token, Data: "v"}
	},
	"set policy": func(c *worstCaseState) Command {
		return &SetRules{Request: c.nextHeader(secondSessionIndex), Path: c.hotPath, Policy: PolicyRandom, Seed: 1}
	},
	"set all rules": func(c *worstCaseState) Command {
		return &SetRules{Request: c.nextHeader(secondSessionIndex), Path: rootPath, Policy: PolicyPriority, DeadlockScheme: SchemeDetect}
	},
	"set hierarchy": func(c *worstCaseState) Command {
		return &SetRules{Request: c.nextHeader(secondSessionIndex), Path: c.hotPath, Hierarchy: SwitchOff}
	},
	"expire old":                 func(c *worstCaseState) Command { return &ExpireSession{Term: 1, Session: oldestSessionIndex + 1} },
	"expire a session with many": func(c *worstCaseState) Command { return &ExpireSession{Term: 1, Session: firstBulkSessionIndex + 1} },
	"end":                        func(c *worstCaseState) Command { return &EndSession{Request: c.nextHeader(firstBulkSessionIndex)} },
	"unresponsive": func(c *worstCaseState) Command {
		return &Unresponsive{Term: 1, Session: firstBulkSessionIndex + 1, HeartbeatAge: time.Second}
	},
	"alive":                 func(c *worstCaseState) Command { return &Alive{Term: 1, Session: firstBulkSessionIndex + 1} },
	"raise cluster version": func(*worstCaseState) Command { return &RaiseClusterVersion{Term: 1, Version: MaxClusterVersion} },
	"open": func(c *worstCaseState) Command {
		return &OpenSession{SecretHash: [32]byte{9: 9}, TTL: DefaultTTL, Grace: 4 * time.Second, Principal: "p"}
	},
	"become leader": func(c *worstCaseState) Command { return &BecomeLeader{Term: 1, Node: "n"} },
	"tick, later": func(c *worstCaseState) Command {
		c.now += LogTime(time.Hour)
		return &Tick{Term: 1}
	},
}

func (c *worstCaseState) newAcquire(session int, owner OwnerID, path string, m Mode, wait WaitTimeout) Command {
	a := &Acquire{Request: c.nextHeader(session), Owner: owner, Path: path, Mode: m, Wait: wait}
	if l, found := cow.Get(&c.e.locks, path); found && l.totalPermits > 0 {
		a.Mode, a.Permits, a.TotalPermits = mode.Permit, l.totalPermits/2, l.totalPermits
	}
	return a
}

// worstCaseReads lists the reads that nodes perform between entries.
var worstCaseReads = map[string]func(c *worstCaseState){
	"explain":         func(c *worstCaseState) { c.e.Explain(c.hotPath, 100) },
	"explain the key": func(c *worstCaseState) { c.e.Explain(c.blockingGrant.Path, 100) },
	"lock":            func(c *worstCaseState) { c.e.Lock(c.hotPath) },
	"session's grants and waiters": func(c *worstCaseState) {
		c.e.SessionGrants(firstBulkSessionIndex + 1)
		c.e.SessionWaiters(firstBulkSessionIndex + 1)
		c.e.SessionWaitOutcomes(firstBulkSessionIndex + 1)
	},
	"old's grants": func(c *worstCaseState) { c.e.SessionGrants(oldestSessionIndex + 1) },
	"sessions visible to an unprivileged client": func(c *worstCaseState) {
		list := authz.ACL{Rules: []authz.Rule{{Principal: "stranger", Path: "/elsewhere", Permissions: authz.Read}}}
		filtered := FilteredView{view: c.e.View(), principal: "stranger", permissions: list.PermissionsOf("stranger")}
		require.Empty(c.tb, slices.Collect(filtered.Sessions(0)))
	},
	"digest": func(c *worstCaseState) { c.e.Digest() },
}

// applyCommand applies an entry with one command, which may be rejected.
func (c *worstCaseState) applyCommand(cmd Command) ApplyResult {
	return c.e.Apply(Entry{Index: c.e.Index() + 1, Term: 1, Batch: Batch{Time: c.now, Commands: []Command{cmd}}})
}

// followUpTick returns the command that the leader would propose to continue pending work, or nil
// if no work is due.
func (c *worstCaseState) followUpTick() Command {
	due, found := c.e.NextDeadline()
	if paced := cow.Len(&c.e.deadlockChecks) > 0 || c.e.deadlockScan.nextID != 0 ||
		c.e.requeueScan.nextID != 0; !found || due > c.e.Time() && !paced {
		return nil
	}
	c.now = max(c.now, due)
	return &Tick{Term: 1}
}

// countComparisons counts the key comparisons when the engine looks up sessions and locks. Every
// request, holder or lock that an entry examines causes at least one.
func (c *worstCaseState) countComparisons() (compared *int) {
	compared = new(int)
	c.e.sessions = rebuildWithComparator(c.e.sessions, func(a, b SessionID) int {
		*compared++
		return cmp.Compare(a, b)
	})
	c.e.locks = rebuildWithComparator(c.e.locks, func(a, b string) int {
		*compared++
		return strings.Compare(a, b)
	})
	return compared
}

func rebuildWithComparator[K, V any](tree cow.Tree[K, V], compare func(a, b K) int) cow.Tree[K, V] {
	counted := cow.New[K, V](compare)
	for k, v := range cow.All(&tree) {
		cow.Insert(&counted, 0, k, v)
	}
	return counted
}

// No command has quadratic cost, including the work that it defers to later entries.
func TestWorstCaseCommandCostIsBounded(t *testing.T) {
	skipIfShort(t)
	const n, bound = 600, 150_000
	for name, build := range worstCaseStates {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for what, command := range worstCaseCommands {
				c := newWorstCaseState(t, build, n)
				next := command(c)
				compared := c.countComparisons()
				for entries := 0; next != nil; entries++ {
					before := *compared
					c.applyCommand(next)
					next = c.followUpTick()
					require.Less(t, *compared-before, bound, "%s, entry %d", what, entries)
					require.Less(t, entries, n, "%s goes on forever", what)
				}
				require.NoError(t, c.e.CheckInvariants(), what)
			}
		})
	}
}

// A release must not scan every waiter that also holds a descendant of the lock.
func TestReleaseDoesNotScanSubtreeWaiters(t *testing.T) {
	cost := func(n int) int {
		c := newWorstCaseState(t, worstCaseStates["owners of parts wait for the whole"], n)
		release := worstCaseCommands["release"](c)
		compared := c.countComparisons()
		before := *compared
		c.applyCommand(release)
		return *compared - before
	}
	require.Less(t, cost(1_000), 2*cost(100))
}
