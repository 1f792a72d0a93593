package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

func errorOnly[T any](_ T, err error) error { return err }

func TestBreakerOpensInAnOutage(t *testing.T) {
	for name, outage := range map[string]func(c *testCluster, node, host string){
		"no quorum": func(c *testCluster, node, _ string) {
			for _, other := range c.Names() {
				if other != node {
					c.Net().Partition(node, other)
				}
			}
		},
		"no response": func(c *testCluster, node, host string) { c.Net().Partition(node, host) },
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { checkBreakerOpens(t, outage) }) })
	}
}

func checkBreakerOpens(t *testing.T, outage func(c *testCluster, node, host string)) {
	t.Helper()
	c, ctx := startCluster(t, nodestest.Config{}), t.Context()
	cl, host := c.connect(t)
	long, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	s := mustOpenSession(t, cl, client.WithTTL(time.Minute))
	kept, err := s.Lock("/kept", client.WithMode(client.ModeShared)).Acquire(ctx)
	require.NoError(t, err)
	freed, err := s.Lock("/freed").Acquire(ctx)
	require.NoError(t, err)
	lease, err := cl.AcquireLease(ctx, client.LeaseRequest{Path: "/leased"})
	require.NoError(t, err)
	for _, node := range c.Names() {
		outage(c, node, host)
	}
	require.ErrorIs(t, errorOnly(s.Lock("/a").TryAcquire(ctx)), client.ErrUnavailable)

	limited, cancel := context.WithTimeout(ctx, 9*time.Second)
	defer cancel()
	began := testClock.Now()
	for i, err := range []error{
		errorOnly(s.Lock("/a").TryAcquire(ctx)),
		errorOnly(s.Locks([]client.LockRequest{{Path: "/a"}, {Path: "/b"}}).Acquire(limited)),
		errorOnly(cl.Acquire(ctx, "/a", client.WithWait(9*time.Second))),
		errorOnly(cl.AcquireLease(ctx, client.LeaseRequest{Path: "/a"}, client.WithWait(0))),
		errorOnly(cl.NewSession(limited)),
		errorOnly(cl.Value(limited, "/a")),
		kept.Upgrade(limited),
	} {
		require.ErrorIs(t, err, client.ReasonCircuitOpen, "call %d", i)
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.NotErrorIs(t, err, client.ErrOutcomeUnknown)
	}
	require.Zero(t, testClock.Since(began))

	goesOn := make(chan error, 5)
	go func() { goesOn <- freed.Release(limited) }()
	go func() { goesOn <- lease.Extend(limited, time.Minute) }()
	go func() { goesOn <- errorOnly(cl.Acquire(ctx, "/patient")) }()
	go func() { goesOn <- errorOnly(cl.Acquire(ctx, "/long-wait", client.WithWait(time.Hour))) }()
	go func() { goesOn <- errorOnly(cl.Acquire(long, "/long-context")) }()
	synctest.Wait()
	c.Net().HealAll()
	for range cap(goesOn) {
		require.NoError(t, <-goesOn)
	}
	require.NoError(t, errorOnly(s.Lock("/freed").TryAcquire(ctx)))
	require.True(t, kept.Held())
}

func TestBreakerClosesAfterRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		read := func(opts ...client.ReadOption) error {
			return errorOnly(cl.Value(t.Context(), "/a", append(opts, clientext.ReadPageTimeout(500*time.Millisecond))...))
		}
		followers := c.Followers()
		<-testClock.After(time.Second)
		require.NoError(t, read())
		for _, node := range followers {
			c.Crash(node)
		}
		for range 8 { // no single call lasts long enough to show an outage
			require.Error(t, read())
		}
		require.ErrorIs(t, read(), client.ReasonCircuitOpen)
		<-testClock.After(time.Minute)
		require.NoError(t, read(client.ReadStale(client.AnyAge)))
		require.ErrorIs(t, read(), client.ReasonCircuitOpen)
		c.StartNode(followers[0])
		c.AwaitLeader()
		<-testClock.After(time.Second)
		require.NoError(t, read())
	})
}

func TestBreakerIgnoresElectionsAndQuotas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		tries := func() {
			for range 60 {
				go func() {
					assert.NotErrorIs(t, errorOnly(cl.Acquire(t.Context(), "/a", client.WithWait(0))), client.ReasonCircuitOpen)
				}()
				<-testClock.After(100 * time.Millisecond)
			}
		}
		require.NoError(t, errorOnly(cl.Acquire(t.Context(), "/a")))
		c.Crash(c.AwaitLeader())
		tries()
		require.NoError(t, admin.New(cl).SetACL(t.Context(), admin.ACL{Quotas: []admin.Quota{{Principal: "operator", Requests: 1}}}, 0, true))
		tries()
		<-testClock.After(time.Minute)
	})
}
