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
	"lockstep/nodes/nodestest"
)

func TestPermitsAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, _ := c.connect(t)
		s := mustOpenSession(t, one)
		two, err := s.Lock("/pool", client.WithPermits(2, 3)).TryAcquire(t.Context())
		require.NoError(t, err)
		_, err = s.Lock("/pool", client.WithPermits(2, 3)).TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)
		last, err := s.Lock("/pool", client.WithPermits(1, 3)).TryAcquire(t.Context())
		require.NoError(t, err)
		_, err = s.Lock("/pool", client.WithPermits(1, 4)).Acquire(t.Context())
		require.ErrorIs(t, err, client.ReasonPermitsMismatch)
		_, err = s.Lock("/pool").Acquire(t.Context())
		require.ErrorIs(t, err, client.ReasonPermitsMismatch)
		require.NoError(t, two.Release(t.Context()))
		require.NoError(t, last.Release(t.Context()))
	})
}

func TestDeadlockAbortsYoungest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, _ := c.connect(t)
		two, _ := c.connect(t)
		a, b := mustOpenSession(t, one), mustOpenSession(t, two)
		require.NoError(t,
			admin.InSession(a).SetRules(t.Context(), "/", admin.RuleDeadlocks(admin.DeadlocksDetect), admin.RulePolicy(admin.PolicyPriority)))
		x, err := a.Lock("/x").Acquire(t.Context())
		require.NoError(t, err)
		held, err := b.Lock("/y").Acquire(t.Context())
		require.NoError(t, err)
		got := make(chan error, 1)
		go func() {
			_, err := a.Lock("/y", client.Within(x)).Acquire(t.Context(), client.WithPriority(3))
			got <- err
		}()
		require.Eventually(t, func() bool { // virtual time
			for range two.ListWaiters(t.Context(), "/y").All() {
				return true
			}
			return false
		}, time.Minute, 100*time.Millisecond)
		_, err = b.Lock("/x", client.Within(held)).Acquire(t.Context())
		require.ErrorIs(t, err, client.ReasonDeadlock)
		assert.ErrorContains(t, err, "is waiting for /x")
		require.NoError(t, held.Release(t.Context()))
		require.NoError(t, <-got)

		deadlocks, _, err := admin.New(two).ListDeadlocks(t.Context())
		require.NoError(t, err)
		require.Len(t, deadlocks, 1)
		assert.Equal(t, []string{"/x", "/y"}, []string{deadlocks[0].Links[0].Path, deadlocks[0].Links[1].Path})
		rules, err := admin.New(two).ListRules(t.Context(), "/anything/below").Collect()
		require.NoError(t, err)
		require.Len(t, rules, 1)
		assert.Equal(t,
			admin.Rules{
				Path: "/", Hierarchy: true, Policy: admin.PolicyPriority, DeadlockScheme: admin.DeadlocksDetect, AgingStep: time.Second,
			}, rules[0])
		require.ErrorIs(t, admin.InSession(a).SetRules(t.Context(), "/", admin.RuleHierarchy(false)), client.ReasonNamespaceInUse)
		require.ErrorIs(t, admin.InSession(a).SetRules(t.Context(), "/x/y", admin.RuleDeadlocks(admin.DeadlocksTimeout)), client.ErrInvalid)
	})
}

func TestParentLockBlocksDescendants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, _ := c.connect(t)
		s := mustOpenSession(t, one)
		whole, err := s.Lock("/db", client.WithMode(client.ModeShared)).Acquire(t.Context())
		require.NoError(t, err)
		_, err = s.Lock("/db/users/7").TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)
		_, err = s.Lock("/db/users/7", client.WithMode(client.ModeShared)).TryAcquire(t.Context())
		require.NoError(t, err)
		require.NoError(t, whole.Release(t.Context()))
		_, err = s.Lock("/db").TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)
	})
}

// Two processes each hold one lock and wait for the other's in a nested session.
func TestDeadlockAcrossNestedSessionsIsDetected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		<-c.Clocks().Mono.After(time.Minute) // let the cluster settle
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cl, _ := c.connect(t)
		outer := map[string]*client.Session{"/x": mustOpenSession(t, cl), "/y": mustOpenSession(t, cl)}
		for path, s := range outer {
			_, err := s.Lock(path, client.WithOwner(1)).Acquire(t.Context())
			require.NoError(t, err)
		}
		results := make(chan error, len(outer))
		for path, wanted := range map[string]string{"/x": "/y", "/y": "/x"} {
			inner, err := cl.NewSession(t.Context(), client.WithEnclosingOwners(client.EnclosingOwner{Session: outer[path].ID(), Owner: 1}))
			require.NoError(t, err)
			go func() {
				_, err := inner.Lock(wanted).Acquire(ctx)
				results <- err
				_ = outer[path].End(t.Context())
			}()
		}
		require.ErrorIs(t, <-results, client.ReasonDeadlock)
		require.NoError(t, <-results)
	})
}
