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

// loaded is a state with n similar requests or grants. It also identifies the lock and grant targeted
// by the commands under test.
type loaded struct {
	*testDriver
	// hot is the contended lock or namespace.
	hot string
	// key is the old session's grant that blocks many requests.
	key Grant
}

// Session indexes for the oldest session, a second session, and the first of the bulk sessions.
const (
	worstOld      = 0
	worstOther    = 1
	worstMany     = 2
	worstSessions = 60
)

// worstStates builds states that are each the worst case for some command.
var worstStates = map[string]func(c *loaded, n int){
	"writers wait for one lock": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Exclusive})
		c.many(n, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Exclusive, Wait: WaitForever} })
	},
	"readers wait for one lock": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Exclusive})
		c.many(n, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Shared, Wait: WaitForever} })
	},
	"readers hold one lock": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Shared})
		c.many(n, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Shared} })
		c.acquire(worstOther, 1, c.hot, WaitForever)
	},
	"readers of one lock wait for another": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: "/another", Mode: Exclusive})
		c.many(n/2, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Shared} })
		c.many(n/2, func(i int) Acquire { return Acquire{Path: "/another", Mode: Exclusive, Wait: WaitForever} })
		c.acquire(worstOther, 1, c.hot, WaitForever)
	},
	"parts of a namespace are held": func(c *loaded, n int) {
		c.many(n, func(i int) Acquire { return Acquire{Path: fmt.Sprintf("%s/%d/%d", c.hot, i%100, i), Mode: Shared} })
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot + "/last", Mode: Exclusive})
		c.acquire(worstOther, 1, c.hot, WaitForever)
	},
	"requests wait for a whole namespace": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Exclusive})
		c.many(n, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("%s/%d/%d", c.hot, i%100, i), Mode: Exclusive, Wait: WaitForever}
		})
	},
	"paths are deep": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Exclusive})
		deep := c.hot
		for range lockpath.MaxSegments - 2 {
			deep += "/d"
		}
		c.many(n/10, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("%s/%d", deep, i), Mode: Exclusive, Wait: WaitForever}
		})
	},
	"one owner holds everything": func(c *loaded, n int) {
		for i := range n - 10 {
			path := fmt.Sprintf("%s/%d", c.hot, i)
			c.key = c.has(worstOld, 1, LockRequest{Path: path, Mode: Exclusive})
			c.acquire(worstMany+i%(worstSessions-worstMany), OwnerID(i+1), path, WaitForever)
		}
	},
	"permits": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: mode.Permit, Permits: uint32(n), TotalPermits: uint32(2 * n)})
		c.many(n/2, func(i int) Acquire {
			return Acquire{Path: c.hot, Mode: mode.Permit, Permits: 1, TotalPermits: uint32(2 * n)}
		})
		c.many(n/2, func(i int) Acquire {
			return Acquire{Path: "/another", Mode: Exclusive, Wait: WaitForever}
		})
		c.manyOf(n, n/2, func(i int) Acquire {
			return Acquire{Path: c.hot, Mode: mode.Permit, Permits: uint32(n - i), TotalPermits: uint32(2 * n), Wait: WaitForever}
		})
	},
	"younger ones have all permits, wound-wait": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: "/old", Mode: Exclusive})
		c.do(&SetRules{Request: c.header(worstOther), Path: everything, DeadlockScheme: WoundWait})
		c.many(n, func(i int) Acquire {
			return Acquire{Path: c.hot, Mode: mode.Permit, Permits: 1, TotalPermits: uint32(n)}
		})
	},
	"everything ends at once": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Exclusive})
		c.many(n/2, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("/ends/%d", i), Mode: Exclusive, Hold: time.Minute, LockDelay: time.Second}
		})
		c.manyOf(n, n/2, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Exclusive, Wait: Waiting(time.Minute)} })
	},
	"readers give up as the writer ends": func(c *loaded, n int) {
		c.key = c.do(&Acquire{Request: c.header(worstOld), Owner: 1, Path: c.hot, Mode: Exclusive, Hold: time.Minute}).(*Granted).Grant
		c.many(n, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Shared, Wait: Waiting(time.Minute)} })
	},
	"a value on every lock": func(c *loaded, n int) {
		for i := range n {
			c.do(&SetValue{Request: c.header(worstOther), Path: fmt.Sprintf("%s/%d", c.hot, i), Data: "value"})
		}
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot + "/last", Mode: Exclusive})
	},
	"younger ones hold and wait, wound-wait": func(c *loaded, n int) { c.ages(n, WoundWait) },
	"younger ones hold and wait, wait-die":   func(c *loaded, n int) { c.ages(n, WaitDie) },
	"conversions wait": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Shared})
		for i := range n / 3 {
			path, s := fmt.Sprintf("%s/%d", c.hot, i), worstMany+i%(worstSessions-worstMany)
			g := c.has(s, OwnerID(i+1), LockRequest{Path: path, Mode: Shared})
			c.do(&Convert{Request: c.header(s), Owner: OwnerID(i + 1), Path: path, Token: g.Token, Mode: Exclusive, Wait: WaitForever})
		}
	},
	"conversions of one lock wait": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: IntentExclusive})
		for i := range n / 2 {
			s := worstMany + i%(worstSessions-worstMany)
			g := c.has(s, OwnerID(i+1), LockRequest{Path: c.hot, Mode: IntentShared})
			c.do(&Convert{Request: c.header(s), Owner: g.Owner, Path: c.hot, Token: g.Token, Mode: Shared, Wait: WaitForever})
		}
	},
	"owners of parts wait for the whole": func(c *loaded, n int) {
		c.do(&SetRules{Request: c.header(worstOther), Path: everything, DeadlockScheme: Timeout})
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot + "/last", Mode: Exclusive})
		c.many(n/2, func(i int) Acquire { return Acquire{Path: fmt.Sprintf("%s/%d", c.hot, i), Mode: Exclusive} })
		c.many(n/2, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Shared, Wait: WaitForever} })
	},
	"requests for many locks": func(c *loaded, n int) {
		var and []LockRequest
		for i := range MaxLocksAtOnce - 1 {
			and = append(and, LockRequest{Path: fmt.Sprintf("%s/%02d", c.hot, i), Mode: Exclusive})
		}
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot + "/00", Mode: Exclusive})
		c.many(n/MaxLocksAtOnce, func(i int) Acquire {
			return Acquire{Path: c.hot, Mode: IntentExclusive, AdditionalLocks: and, Wait: WaitForever}
		})
	},
	"leases end at once": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: "/old", Mode: Exclusive})
		for i := range n {
			c.do(leaseOf(i, fmt.Sprintf("%s/%d", c.hot, i)))
		}
	},
	"leases wait behind one of many locks": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: "/old", Mode: Exclusive})
		first := leaseOf(0, c.hot)
		for i := range MaxLocksAtOnce - 1 {
			first.AdditionalLocks = append(first.AdditionalLocks, LockRequest{Path: fmt.Sprintf("%s/%d", c.hot, i), Mode: Exclusive})
		}
		c.do(first)
		for i := range n {
			next := leaseOf(i+1, fmt.Sprintf("%s/%d", c.hot, i%MaxLocksAtOnce))
			next.Principal = fmt.Sprint("p", i/1000)
			c.do(next)
		}
	},
	"keys end at once": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: "/old", Mode: Exclusive})
		c.do(keysOf(0, putsBelow(c.hot, MaxLocksAtOnce)...))
		for i := range n / 2 / MaxLocksAtOnce {
			c.do(keysOf(i+1, putsBelow(fmt.Sprint(c.hot, "/more", i), MaxLocksAtOnce)...))
		}
		c.many(n/2, func(i int) Acquire {
			return Acquire{Path: fmt.Sprintf("%s/%02d", c.hot, i%MaxLocksAtOnce), Mode: Shared, Wait: WaitForever}
		})
	},
	"chains": func(c *loaded, n int) {
		c.key = c.has(worstOld, 1, LockRequest{Path: c.hot, Mode: Exclusive})
		c.chain(worstMany, "/chain", min(n/2, 40*chained))
		c.acquire(worstOther, 1, c.hot, WaitForever)
	},
}

// ages makes half of the owners hold a lock and the other half wait for it. The oldest owner has not
// requested the lock yet.
func (c *loaded) ages(n int, scheme Scheme) {
	c.key = c.has(worstOld, 1, LockRequest{Path: "/old", Mode: Exclusive})
	c.many(n/2, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Shared} })
	c.manyOf(n, n/2, func(i int) Acquire { return Acquire{Path: c.hot, Mode: Exclusive, Wait: WaitForever} })
	c.do(&SetRules{Request: c.header(worstOther), Path: everything, DeadlockScheme: scheme})
}

func (c *loaded) has(session int, owner OwnerID, w LockRequest) Grant {
	return c.do(&Acquire{
		Request: c.header(session), Owner: owner, Path: w.Path, Mode: w.Mode, Permits: w.Permits, TotalPermits: w.TotalPermits,
	}).(*Granted).Grant
}

// many sends a request for each of n owners. manyOf does the same for owners numbered from first.
func (c *loaded) many(n int, of func(i int) Acquire) { c.manyOf(0, n, of) }

func (c *loaded) manyOf(first, n int, of func(i int) Acquire) {
	for i := range n {
		a, s := of(i), worstMany+i%(worstSessions-worstMany)
		a.Request, a.Owner = c.header(s), OwnerID(first+i+1)
		c.do(&a)
	}
}

func newLoaded(tb testing.TB, build func(c *loaded, n int), n int) *loaded {
	tb.Helper()
	c := &loaded{testDriver: newTestDriver(tb, worstSessions, SetRules{DeadlockScheme: Detect}), hot: "/hot"}
	build(c, n)
	return c
}

// worstCommands lists the potentially expensive variants of every command.
var worstCommands = map[string]func(c *loaded) Command{
	"acquire exclusive, no wait": func(c *loaded) Command { return c.asks(worstOther, 9, c.hot, Exclusive, NoWait) },
	"acquire shared, no wait":    func(c *loaded) Command { return c.asks(worstOther, 9, c.hot, Shared, NoWait) },
	"acquire IX, no wait":        func(c *loaded) Command { return c.asks(worstOther, 9, c.hot, IntentExclusive, NoWait) },
	"acquire a part, no wait":    func(c *loaded) Command { return c.asks(worstOther, 9, c.hot+"/new", Exclusive, NoWait) },
	"acquire exclusive, old":     func(c *loaded) Command { return c.asks(worstOld, 1, c.hot, Exclusive, WaitForever) },
	"acquire shared, old":        func(c *loaded) Command { return c.asks(worstOld, 1, c.hot, Shared, WaitForever) },
	"acquire what others wait for": func(c *loaded) Command {
		return c.asks(worstOld, 1, "/another", Exclusive, WaitForever)
	},
	"acquire the chain": func(c *loaded) Command { return c.asks(worstOld, 1, "/chain/00000", Exclusive, WaitForever) },
	"release": func(c *loaded) Command {
		return &Release{Request: c.header(worstOld), Owner: 1, Path: c.key.Path, Token: c.key.Token}
	},
	"extend": func(c *loaded) Command {
		return &Extend{Request: c.header(worstOld), Owner: 1, Path: c.key.Path, Token: c.key.Token, Hold: MaxHold}
	},
	"acquire a lease": func(c *loaded) Command { return leaseOf(-1, c.hot) },
	"extend a lease":  func(*loaded) Command { return &ExtendLease{SecretHash: hashOf(0), Hold: MaxHold, Nonce: 1} },
	"release a lease": func(*loaded) Command { return &ReleaseLease{SecretHash: hashOf(0)} },
	"put or delete keys": func(c *loaded) Command {
		keys := putsBelow(c.hot, MaxLocksAtOnce)
		for i := range keys {
			if k := changeOf(c.e, keys[i].Path, KeyDelete, 0); k.ExpectedToken != 0 {
				keys[i] = k
			}
		}
		return keysOf(-1, keys...)
	},
	"convert up": func(c *loaded) Command {
		return &Convert{Request: c.header(worstOld), Owner: 1, Path: c.key.Path, Token: c.key.Token, Mode: Exclusive, Wait: WaitForever}
	},
	"convert down": func(c *loaded) Command {
		return &Convert{Request: c.header(worstOld), Owner: 1, Path: c.key.Path, Token: c.key.Token, Mode: IntentShared}
	},
	"revoke": func(c *loaded) Command {
		return &Revoke{Request: c.header(worstOther), Path: c.key.Path, Token: c.key.Token}
	},
	"break": func(c *loaded) Command {
		return &Revoke{Request: c.header(worstOther), Path: c.key.Path, Token: c.key.Token, Immediate: true}
	},
	"revocation seen": func(c *loaded) Command {
		r := c.do(&Revoke{Request: c.header(worstOther), Path: c.key.Path, Token: c.key.Token}).(*Revoked)
		return &AckRevocation{Request: c.header(worstOld), RevocationNumber: r.RevocationNumber}
	},
	"cancel": func(c *loaded) Command {
		return &Cancel{Request: c.header(worstMany), TargetSequence: c.sequence[worstMany] - 1}
	},
	"set value": func(c *loaded) Command { return &SetValue{Request: c.header(worstOther), Path: c.hot, Data: "value"} },
	"set its value": func(c *loaded) Command {
		return &SetValue{Request: c.header(worstOther), Path: c.key.Path, Token: c.key.Token, Data: "v"}
	},
	"set policy": func(c *loaded) Command {
		return &SetRules{Request: c.header(worstOther), Path: c.hot, Policy: Random, Seed: 1}
	},
	"set all rules": func(c *loaded) Command {
		return &SetRules{Request: c.header(worstOther), Path: everything, Policy: Priority, DeadlockScheme: Detect}
	},
	"set hierarchy":              func(c *loaded) Command { return &SetRules{Request: c.header(worstOther), Path: c.hot, Hierarchy: Off} },
	"expire old":                 func(c *loaded) Command { return &ExpireSession{Term: 1, Session: worstOld + 1} },
	"expire a session with many": func(c *loaded) Command { return &ExpireSession{Term: 1, Session: worstMany + 1} },
	"end":                        func(c *loaded) Command { return &EndSession{Request: c.header(worstMany)} },
	"unresponsive": func(c *loaded) Command {
		return &Unresponsive{Term: 1, Session: worstMany + 1, HeartbeatAge: time.Second}
	},
	"alive":                 func(c *loaded) Command { return &Alive{Term: 1, Session: worstMany + 1} },
	"raise cluster version": func(*loaded) Command { return &RaiseClusterVersion{Term: 1, Version: MaxClusterVersion} },
	"open": func(c *loaded) Command {
		return &OpenSession{SecretHash: [32]byte{9: 9}, TTL: DefaultTTL, Grace: 4 * time.Second, Principal: "p"}
	},
	"become leader": func(c *loaded) Command { return &BecomeLeader{Term: 1, Node: "n"} },
	"tick, later": func(c *loaded) Command {
		c.now += LogTime(time.Hour)
		return &Tick{Term: 1}
	},
}

func (c *loaded) asks(session int, owner OwnerID, path string, m Mode, wait Waiting) Command {
	a := &Acquire{Request: c.header(session), Owner: owner, Path: path, Mode: m, Wait: wait}
	if l, found := cow.Get(&c.e.locks, path); found && l.of > 0 {
		a.Mode, a.Permits, a.TotalPermits = mode.Permit, l.of/2, l.of
	}
	return a
}

// worstReads lists the reads that nodes perform between entries.
var worstReads = map[string]func(c *loaded){
	"explain":         func(c *loaded) { c.e.Explain(c.hot, 100) },
	"explain the key": func(c *loaded) { c.e.Explain(c.key.Path, 100) },
	"lock":            func(c *loaded) { c.e.Lock(c.hot) },
	"session's grants and waiters": func(c *loaded) {
		c.e.SessionGrants(worstMany + 1)
		c.e.SessionWaiters(worstMany + 1)
		c.e.SessionEnded(worstMany + 1)
	},
	"old's grants": func(c *loaded) { c.e.SessionGrants(worstOld + 1) },
	"sessions visible to an unprivileged client": func(c *loaded) {
		list := authz.List{Rules: []authz.Rule{{Principal: "stranger", Path: "/elsewhere", Permissions: authz.Read}}}
		filtered := FilteredView{view: c.e.View(), principal: "stranger", of: list.Of("stranger")}
		require.Empty(c.tb, slices.Collect(filtered.Sessions(0)))
	},
	"digest": func(c *loaded) { c.e.Digest() },
}

// enter applies an entry with one command, which may be rejected.
func (c *loaded) enter(cmd Command) Outcome {
	return c.e.Apply(Entry{Index: c.e.Index() + 1, Term: 1, Batch: Batch{Time: c.now, Commands: []Command{cmd}}})
}

// follows returns the command that the leader would propose to continue pending work, or nil if no work is due.
func (c *loaded) follows() Command {
	due, found := c.e.NextDue()
	if paced := cow.Len(&c.e.pendingChecks) > 0 || c.e.recheck.next != 0 || c.e.requeued.next != 0; !found || due > c.e.Time() && !paced {
		return nil
	}
	c.now = max(c.now, due)
	return &Tick{Term: 1}
}

// countLookUps counts the key comparisons when the engine looks up sessions and locks. Every
// request, holder or lock that an entry examines causes at least one.
func (c *loaded) countLookUps() (compared *int) {
	compared = new(int)
	c.e.sessions = recounted(c.e.sessions, func(a, b SessionID) int {
		*compared++
		return cmp.Compare(a, b)
	})
	c.e.locks = recounted(c.e.locks, func(a, b string) int {
		*compared++
		return strings.Compare(a, b)
	})
	return compared
}

func recounted[K, V any](tree cow.Tree[K, V], compare func(a, b K) int) cow.Tree[K, V] {
	counted := cow.New[K, V](compare)
	for k, v := range cow.All(&tree) {
		cow.Insert(&counted, 0, k, v)
	}
	return counted
}

// No command has quadratic cost, including the work that it defers to later entries.
func TestWorstCommandsAreBounded(t *testing.T) {
	searchesLong(t)
	const n, bound = 600, 150_000
	for name, build := range worstStates {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for what, command := range worstCommands {
				c := newLoaded(t, build, n)
				next := command(c)
				compared := c.countLookUps()
				for entries := 0; next != nil; entries++ {
					before := *compared
					c.enter(next)
					next = c.follows()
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
		c := newLoaded(t, worstStates["owners of parts wait for the whole"], n)
		release := worstCommands["release"](c)
		compared := c.countLookUps()
		before := *compared
		c.enter(release)
		return *compared - before
	}
	require.Less(t, cost(1_000), 2*cost(100))
}
