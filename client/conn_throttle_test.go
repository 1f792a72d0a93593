package client_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/nodes/nodestest"
)

func TestLeaseExtensionDoesNotWaitBehindRequestsOverQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		lease, err := cl.AcquireLease(t.Context(), client.LeaseRequest{Path: "/lease", TTL: time.Minute})
		require.NoError(t, err)
		require.NoError(t, admin.New(cl).SetACL(t.Context(), admin.ACL{Quotas: []admin.Quota{{Principal: "operator", Requests: 10}}}, 0, true))

		ctx, cancel := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		defer readers.Wait()
		defer cancel()
		for i := range 200 {
			readers.Go(func() {
				for ctx.Err() == nil {
					_, _ = cl.Value(ctx, fmt.Sprint("/value/", i))
				}
			})
		}
		<-testClock.After(5 * time.Second) // the first burst was sent before any rejection
		requireQuickExtensions := func() {
			for range 5 {
				began := testClock.Now()
				require.NoError(t, lease.Extend(t.Context(), 0))
				require.Less(t, testClock.Since(began), 200*time.Millisecond) // simulated time
				<-testClock.After(time.Second)
			}
		}
		requireQuickExtensions()

		c.Crash(c.CurrentLeader())
		// All readers may be backing off, and the client only notices the crash while it waits for a response.
		readers.Go(func() { _ = lease.Extend(ctx, 0) })
		c.AwaitLeader()
		<-testClock.After(time.Second)
		requireQuickExtensions()
	})
}

func TestClientPipelinesRequestsAgainAfterQuotaRejectionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: 40 * time.Millisecond})
		cl, _ := c.connect(t)
		timeReads := func(count int) time.Duration {
			began := testClock.Now()
			var readers sync.WaitGroup
			for i := range count {
				readers.Go(func() {
					_, err := cl.Value(t.Context(), fmt.Sprint("/value/", i))
					assert.NoError(t, err)
				})
			}
			readers.Wait()
			return testClock.Since(began) // simulated time
		}
		require.NoError(t, admin.New(cl).SetACL(t.Context(), admin.ACL{Quotas: []admin.Quota{{Principal: "operator", Requests: 10}}}, 0, true))
		require.Greater(t, timeReads(30), time.Second, "the reads were not over the quota")
		require.NoError(t, admin.New(cl).SetACL(t.Context(), admin.ACL{}, 1, true))
		<-testClock.After(time.Minute)
		require.Less(t, timeReads(250), time.Second, "a pipeline needs only a few round trips")
	})
}
