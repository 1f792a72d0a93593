package engine

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/capacity"
	"lockstep/engine/authz"
)

func (tr *trial) usage(l *capacity.Limit) capacity.Usage {
	report := capacity.Report{}
	view := tr.CapacityView()
	view.Measure(report)
	view.Scan(report)
	return report[l]
}

func TestCapacityWarnsBeforeRejections(t *testing.T) {
	// A fill function returns the nth command to send as principal "a". The token argument identifies
	// its grant on /a/held.
	type fill func(r Request, token Token, n int) Command
	path := func(n int) string { return fmt.Sprint("/a/", n) }
	sessions := func(_ Request, _ Token, n int) Command {
		open := openOf(byte(n + 3))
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
		capacity.LockRequests:          {fill: waiters, limits: func(l *Limits) { l.RequestsPerLock = 20 }, subject: "lock /a/held"},
		capacity.SessionLocks:          {fill: locks, limits: func(l *Limits) { l.HoldingsPerSession = 20 }, subject: "session 3"},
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
			tr := newTrial(t, c.limits)
			list := authz.List{Rules: []authz.Rule{
				{Principal: "p", Path: "/", Permissions: authz.Admin}, {Principal: "a", Path: "/a", Permissions: authz.Admin},
			}}
			if !c.quota.Empty() {
				list.Quotas = []authz.Quota{c.quota}
			}
			tr.fine(tr.do(&SetACL{Request: tr.request(1), ACL: list}))
			s := tr.open("a")
			token := tr.do(&Acquire{Request: tr.request(s), Owner: 1, Path: "/a/held", Mode: Exclusive}).(*Granted).Grant.Token
			assert.Less(t, tr.usage(limit).Percent(), 20.0)

			for n, rejected := 0, false; !rejected; n++ {
				require.Less(t, n, 250)
				_, rejected = tr.do(c.fill(tr.request(s), token, n)).(*Rejected)
			}
			usage := tr.usage(limit)
			assert.InDelta(t, 98, usage.Percent(), 2, "the first rejection came at %+v", usage)
			assert.Equal(t, cmp.Or(c.subject, "principal a"), usage.Subject)
		})
	}
}
