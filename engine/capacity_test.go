package engine

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/capacity"
	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// newMultiTenantFixture returns an engine with an operator and several teams, each with full access
// to its own namespace.
func newMultiTenantFixture(t *testing.T) *engineFixture {
	t.Helper()
	tr := newEngineFixture(t, func(l *Limits) { l.Locks, l.ValueBytes, l.Sessions = 256, 4096, 4096 })
	tr.requireAccepted(tr.apply(&SetACL{Request: tr.nextHeader(1), ACL: authz.ACL{Rules: []authz.Rule{
		{Principal: "p", Path: "/", Permissions: authz.Admin},
		{Principal: "a", Path: "/a", Permissions: authz.Admin},
		{Principal: "b", Path: "/b", Permissions: authz.Admin},
		{Principal: "c*", Path: "/c", Permissions: authz.Admin},
	}}}))
	return tr
}

func (f *engineFixture) openSessionAs(principal string) SessionID {
	f.Helper()
	next := newOpenCommand(0)
	next.Principal, next.SecretHash[1], next.SecretHash[2], next.SecretHash[3] = principal, byte(f.lastSessionID), byte(f.lastSessionID>>8), 1
	opened := f.apply(next)
	require.IsType(f, &Opened{}, opened)
	return opened.(*Opened).Session
}

// A team that exhausts its share of a resource remains charged for it, and capacity remains for other
// teams and operators.
func TestPrincipalCannotExhaustLimits(t *testing.T) {
	skipIfShort(t)
	for name, c := range map[string]struct {
		// fill consumes more of the resource from a new session.
		fill  func(tr *engineFixture, s SessionID, path string) Result
		limit string
	}{
		"persistent locks": {func(tr *engineFixture, s SessionID, path string) Result {
			r := tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 1, Path: path, Mode: Exclusive, Persistent: true})
			tr.apply(&EndSession{tr.nextHeader(s)})
			return r
		}, limitLocks},
		"lock delays": {func(tr *engineFixture, s SessionID, path string) Result {
			r := tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 1, Path: path, Mode: Exclusive, LockDelay: time.Hour})
			tr.apply(&ExpireSession{Term: 1, Session: s})
			return r
		}, limitLocks},
		"values": {func(tr *engineFixture, s SessionID, path string) Result {
			return tr.apply(&SetValue{Request: tr.nextHeader(s), Path: path, Data: "v"})
		}, limitLocks},
		"large values": {func(tr *engineFixture, s SessionID, path string) Result {
			return tr.apply(&SetValue{Request: tr.nextHeader(s), Path: path, Data: strings.Repeat("v", 100)})
		}, limitValueBytes},
		"deep paths": {func(tr *engineFixture, s SessionID, path string) Result {
			return tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 1, Path: path + "/c/d", Mode: Exclusive})
		}, limitLocks},
		"rules": {func(tr *engineFixture, s SessionID, path string) Result {
			tr.apply(&SetRules{Request: tr.nextHeader(s), Path: path[:2], Hierarchy: SwitchOff})
			var last Result
			for i := range 10 {
				last = tr.apply(&SetRules{Request: tr.nextHeader(s), Path: fmt.Sprintf("%s/%d", path, i), Policy: PolicyPriority})
			}
			return last
		}, limitRules},
		"waiting requests": {func(tr *engineFixture, s SessionID, path string) Result {
			tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 1, Path: path[:2], Mode: Exclusive})
			return tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 2, Path: path[:2], Mode: Exclusive, Wait: WaitForever})
		}, limitMemory},
		"unfetched outcomes": {func(tr *engineFixture, s SessionID, path string) Result {
			tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 1, Path: path[:2], Mode: Exclusive})
			var last Result
			for range 16 {
				last = tr.apply(&Acquire{
					Request: tr.nextHeader(s), Owner: 2, Path: path[:2], Mode: Exclusive, Wait: WaitForever,
				})
				if last.cachedKind() == new(Rejected).cachedKind() {
					break
				}
				tr.apply(&Cancel{Request: tr.nextHeader(s), TargetSequence: tr.lastSequences[s] - 1})
			}
			return last
		}, limitMemory},
		"unfetched long responses": {func(tr *engineFixture, s SessionID, path string) Result {
			c := &Acquire{Request: tr.nextHeader(s), Owner: 1, Path: path, Mode: Shared, Hold: time.Millisecond}
			for i := range 9 {
				c.AdditionalLocks = append(c.AdditionalLocks, LockRequest{Path: fmt.Sprintf("%s/%d", path, i), Mode: Shared})
			}
			c.AckedThrough = 0
			r := tr.apply(c)
			tr.applyAt(time.Duration(tr.Time())+time.Second, &Tick{Term: 1})
			return r
		}, limitMemory},
	} {
		t.Run(name, func(t *testing.T) {
			tr := newMultiTenantFixture(t)
			before := tr.UsageOf("a")
			n := 0
			for ; ; n++ {
				if r, rejected := c.fill(tr, tr.openSessionAs("a"), fmt.Sprintf("/a/%03d", n)).(*Rejected); rejected {
					require.Equal(t, c.limit+perPrincipalSuffix, r.Limit)
					break
				}
				require.Less(t, n, 1000, "%v", tr.UsageOf("a"))
			}
			require.Positive(t, n)
			for i := range max(1, n/16) {
				tr.requireAccepted(c.fill(tr, tr.openSessionAs("b"), fmt.Sprintf("/b/%03d", i)))
			}
			for full := false; !full; n++ { // other principals use up the remaining capacity
				_, full = c.fill(tr, tr.openSessionAs(fmt.Sprint("c", n)), fmt.Sprintf("/c/%03d", n)).(*Rejected)
				require.Less(t, n, 1000)
			}
			tr.requireAccepted(c.fill(tr, tr.openSessionAs("p"), "/p/1"))

			assert.NotEqual(t, before, tr.UsageOf("a"))
			tr.releaseAllResources("a")
			assert.Equal(t, before, tr.UsageOf("a"))
			tr.requireAccepted(c.fill(tr, tr.openSessionAs("a"), "/a/again"))
		})
	}
}

// releaseAllResources releases all of a principal's resources, including orphans.
func (f *engineFixture) releaseAllResources(principal string) {
	for s := range f.View().Sessions(0) {
		if s.Principal == principal {
			f.apply(&ExpireSession{Term: 1, Session: s.ID})
		}
	}
	operator := f.openSessionAs("p")
	for l, who := range f.View().FilterFor("p").Orphans("/", OrphanedResource{}) {
		if who != principal {
			continue
		}
		switch l.Kind {
		case OrphanedGrant:
			f.requireAccepted(f.apply(&Revoke{Request: f.nextHeader(operator), Path: l.Path, Token: l.Token}))
		case OrphanedValue:
			f.requireAccepted(f.apply(&SetValue{Request: f.nextHeader(operator), Path: l.Path}))
		case OrphanedRules:
			f.requireAccepted(f.apply(&SetRules{Request: f.nextHeader(operator), Path: l.Path, Hierarchy: SwitchUnset}))
		case OrphanedDelay: // expires automatically
		}
	}
	f.applyAt(time.Duration(f.Time())+MaxLockDelay, &Tick{Term: 1})
	for cow.Len(&f.endingSessions)+cow.Len(&f.deadlines) > 0 {
		f.apply(&Tick{Term: 1})
	}
}

// The number of queues per request is limited so that one request cannot stall the engine.
func TestLimitQueuesPerRequest(t *testing.T) {
	tr := newEngineFixture(t, nil)
	ask := func(locks int) Result {
		requested, s := deepestLockRequests(locks), tr.openSessionAs("p")
		defer tr.apply(&ExpireSession{Term: 1, Session: s})
		return tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 1, Path: requested[0].Path, Mode: Shared, AdditionalLocks: requested[1:]})
	}
	tr.requireAccepted(ask(8))
	rejected := ask(9).(*Rejected)
	assert.Equal(t, limitQueueSlots, rejected.Limit)
	assert.Contains(t, rejected.Detail, "request fewer")
	assert.Zero(t, rejected.RetryAfter)
}

func (f *engineFixture) capacityUsage(l *capacity.Limit) capacity.Usage {
	report := capacity.UsageReport{}
	view := f.CapacityView()
	view.MeasureTotals(report)
	view.MeasureTopConsumers(report)
	return report[l]
}

func TestCapacityWarnsBeforeRejections(t *testing.T) {
	// A fill function returns the nth command to send as principal "a". The token argument identifies
	// its grant on /a/held.
	type fill func(r Request, token Token, n int) Command
	path := func(n int) string { return fmt.Sprint("/a/", n) }
	sessions := func(_ Request, _ Token, n int) Command {
		open := newOpenCommand(byte(n + 3))
		open.Principal = "a"
		return open
	}
	locks := func(r Request, _ Token, n int) Command {
		return &Acquire{Request: r, Owner: 1, Path: path(n), Mode: Exclusive}
	}
	values := func(r Request, _ Token, n int) Command { return &SetValue{Request: r, Path: path(n), Data: "v"} }
	waiters := func(r Request, _ Token, n int) Command {
		return &Acquire{Request: r, Owner: OwnerID(n + 2), Path: "/a/held", Mode: Exclusive, Wait: WaitForever}
	}
	permit := func(path string, n int) Command {
		limit := RateLimit{Path: path, Key: "k", Rate: 1000, Period: time.Hour, Burst: 1000, Cost: 1}
		return &TakePermits{Principal: "a", RequestHash: [32]byte{byte(n), 1}, Limits: []RateLimit{limit}}
	}
	limiters := func(_ Request, _ Token, n int) Command { return permit(path(n), n) }
	permits := func(_ Request, _ Token, n int) Command { return permit("/a", n) }
	runs := func(_ Request, token Token, n int) Command {
		if n%2 == 1 {
			return &FinishRun{Principal: "a", Path: "/a/held", ID: path(n - 1), Outcome: RunSucceeded}
		}
		return &StartRun{Principal: "a", Path: "/a/held", ID: path(n), Token: token}
	}
	small := func(l *Limits) { l.Sessions, l.Locks, l.ValueBytes = 64, 128, 64 }

	for limit, c := range map[*capacity.Limit]struct {
		fill    fill
		limits  func(*Limits)
		quota   authz.Quota
		subject string
	}{
		capacity.Sessions:              {fill: sessions, limits: small},
		capacity.Locks:                 {fill: locks, limits: small},
		capacity.MemoryBytes:           {fill: waiters, limits: small},
		capacity.ValueBytes:            {fill: values, limits: small},
		capacity.RateLimiters:          {fill: limiters, limits: small},
		capacity.RateReceipts:          {fill: permits, limits: small},
		capacity.RunRecords:            {fill: runs, limits: small},
		capacity.RequestsPerLock:       {fill: waiters, limits: func(l *Limits) { l.RequestsPerLock = 20 }, subject: "lock /a/held"},
		capacity.SessionLocks:          {fill: locks, limits: func(l *Limits) { l.LocksPerSession = 20 }, subject: "session 3"},
		capacity.SessionWaiters:        {fill: waiters, limits: func(l *Limits) { l.WaitsPerSession = 20 }, subject: "session 3"},
		capacity.SessionQuota:          {fill: sessions, quota: authz.Quota{Principal: "*", Sessions: 20}},
		capacity.LockQuota:             {fill: locks, quota: authz.Quota{Principal: "a", Locks: 20}},
		capacity.WaiterQuota:           {fill: waiters, quota: authz.Quota{Principal: "a", Waiters: 20}},
		capacity.LimiterQuota:          {fill: limiters, quota: authz.Quota{Principal: "a", Limiters: 20}},
		capacity.RunQuota:              {fill: runs, quota: authz.Quota{Principal: "a", Runs: 20}},
		capacity.NamespaceLockQuota:    {fill: locks, quota: authz.Quota{Namespace: "/", Locks: 20}, subject: "namespace /a"},
		capacity.NamespaceLimiterQuota: {fill: limiters, quota: authz.Quota{Namespace: "/a", Limiters: 20}, subject: "namespace /a"},
		capacity.NamespaceRunQuota:     {fill: runs, quota: authz.Quota{Namespace: "/", Runs: 20}, subject: "namespace /a"},
	} {
		t.Run(limit.Name, func(t *testing.T) {
			tr := newEngineFixture(t, c.limits)
			list := authz.ACL{Rules: []authz.Rule{
				{Principal: "p", Path: "/", Permissions: authz.Admin}, {Principal: "a", Path: "/a", Permissions: authz.Admin},
			}}
			if !c.quota.IsEmpty() {
				list.Quotas = []authz.Quota{c.quota}
			}
			tr.requireAccepted(tr.apply(&SetACL{Request: tr.nextHeader(1), ACL: list}))
			s := tr.openSessionAs("a")
			token := tr.apply(&Acquire{Request: tr.nextHeader(s), Owner: 1, Path: "/a/held", Mode: Exclusive}).(*Granted).Grant.Token
			assert.Less(t, tr.capacityUsage(limit).Percent(), 20.0)

			for n, rejected := 0, false; !rejected; n++ {
				require.Less(t, n, 250)
				_, rejected = tr.apply(c.fill(tr.nextHeader(s), token, n)).(*Rejected)
			}
			usage := tr.capacityUsage(limit)
			assert.InDelta(t, 98, usage.Percent(), 2, "the first rejection came at %+v", usage)
			assert.Equal(t, cmp.Or(c.subject, "principal a"), usage.TopConsumer)
		})
	}
}

func TestCommandWeight(t *testing.T) {
	deep := "/a" + strings.Repeat("/d", lockpath.MaxSegments-1)
	and := func(paths ...string) (and []LockRequest) {
		for _, path := range paths {
			and = append(and, LockRequest{Path: path, Mode: Exclusive})
		}
		return and
	}
	for name, c := range map[string]struct {
		command Command
		want    int
	}{
		"one lock":                   {&Acquire{Path: "/a/b/c"}, 1},
		"a long one":                 {&Acquire{Path: "/" + strings.Repeat("l", lockpath.MaxBytes-1)}, 5},
		"a deep one":                 {&Acquire{Path: deep}, 7},
		"its neighbours":             {&Acquire{Path: deep, AdditionalLocks: and(deep[:len(deep)-1]+"e", deep[:len(deep)-1]+"f")}, 7},
		"others that are deep":       {&Acquire{Path: deep, AdditionalLocks: and("/b"+deep[2:], "/c"+deep[2:])}, 23},
		"names that begin alike":     {&Acquire{Path: deep, AdditionalLocks: and("/aa" + deep[2:])}, 15},
		"the most expensive request": {&Acquire{Path: deepestLockRequests(8)[0].Path, AdditionalLocks: deepestLockRequests(8)[1:]}, 64},
		"a short value":              {&SetValue{Path: "/a", Data: "v"}, 1},
		"the longest value":          {&SetValue{Path: "/a", Data: strings.Repeat("v", MaxValueBytes)}, 5},
		"a lease":                    {&AcquireLease{Path: deep, Data: strings.Repeat("v", MaxValueBytes)}, 11},
		"a key":                      {newKeysCommand(0, newKeyPuts("/k", 1)...), 1},
		"many keys":                  {newKeysCommand(0, newKeyPuts("/k", MaxLocksPerRequest)...), 64},
		"the largest key": {
			newKeysCommand(0, KeyChange{Path: strings.Repeat("/k", 256), Data: strings.Repeat("v", MaxValueBytes)}), 9,
		},
		"a release":                 {&Release{Path: "/a"}, 1},
		"rules":                     {&SetRules{Path: "/a"}, setRulesCommandWeight},
		"a decision of the service": {&ExpireSession{}, 1},
	} {
		assert.Equal(t, c.want, CommandWeight(c.command), name)
	}
}
