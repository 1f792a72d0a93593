package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/nodes/nodestest"
)

func requireSelfDeadlock(t *testing.T, err error, under string, about ...any) {
	t.Helper()
	require.ErrorIs(t, err, client.ErrInvalid, about...)
	require.ErrorContains(t, err, "the caller already holds "+under+" and would wait for itself", about...)
}

func noopWork(context.Context, *client.Grant) error { return nil }

// The client rejects a nested call if and only if it would block on the server.
func TestNestedSelfDeadlockIsRejected(t *testing.T) {
	ways := map[string]client.LockOption{"1/3": client.WithPermits(1, 3), "2/3": client.WithPermits(2, 3), "2/2": client.WithPermits(2, 2)}
	for m := client.ModeIntentShared; m <= client.ModeExclusive; m++ {
		ways[m.String()] = client.WithMode(m)
	}
	synctest.Test(t, func(t *testing.T) {
		cl, _ := startCluster(t, nodestest.Config{}).connect(t)
		require.NoError(t, admin.New(cl).SetRules(t.Context(), "/flat", admin.RuleHierarchy(false)))
		rejected := 0
		for _, paths := range [][2]string{
			{"/a", "/a"},
			{"/a", "/a/b/c"},
			{"/a/b/c", "/a"},
			{"/a", "/ab"},
			{"/a/b", "/a/c"},
			{"/flat/a", "/flat/a"},
			{"/flat/a", "/flat/a/b"},
			{"/flat/a/b", "/flat/a"},
		} {
			for outerName, outer := range ways {
				require.NoError(t, cl.Do(t.Context(), paths[0], func(ctx context.Context, _ *client.Grant) error {
					for innerName, inner := range ways {
						about := fmt.Sprintf("%s %s under %s %s", paths[1], innerName, paths[0], outerName)
						tried := cl.Do(ctx, paths[1], noopWork, inner, client.WithWait(0))
						err := cl.Do(ctx, paths[1], noopWork, inner, client.WithWait(time.Second))
						if errors.Is(tried, client.ErrHeld) {
							requireSelfDeadlock(t, err, paths[0], about)
							rejected++
						} else {
							require.Equal(t, fmt.Sprint(tried), fmt.Sprint(err), about)
						}
					}
					return nil
				}, outer))
			}
		}
		assert.Greater(t, rejected, 50)
	})
}

func TestSelfDeadlockIsDetectedForAllCallKinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		elsewhere, _ := startCluster(t, nodestest.Config{}).connect(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		later := make(chan error, 1)
		require.NoError(t, cl.Do(ctx, "/a", func(ctx context.Context, g *client.Grant) error {
			requireSelfDeadlock(t, cl.Do(ctx, "/a", noopWork), "/a", "without a limit")
			requireSelfDeadlock(t, s.Lock("/a").Do(ctx, noopWork), "/a", "in another session")
			requireSelfDeadlock(t, s.Lock("/a", client.WithOwner(g.Owner())).Do(ctx, noopWork), "/a", "owners belong to sessions")
			_, err := s.Locks([]client.LockRequest{{Path: "/0"}, {Path: "/a/b"}}).Acquire(ctx)
			requireSelfDeadlock(t, err, "/a", "as one of several")
			requireSelfDeadlock(t, cl.Do(ctx, "/b", func(ctx context.Context, _ *client.Grant) error {
				return cl.Do(ctx, "/a", noopWork)
			}), "/a", "two levels down")
			require.NoError(t, cl.Do(ctx, "/a", noopWork, client.Within(g), client.Reentrant()), "the same owner")
			require.NoError(t, cl.Do(ctx, "/a/b", noopWork, client.Within(g)), "the same owner below")
			require.NoError(t, elsewhere.Do(ctx, "/a", noopWork), "in another cluster")
			go func() { later <- cl.Do(context.WithoutCancel(ctx), "/a", noopWork) }()
			go func() { later <- cl.Do(context.WithoutCancel(ctx), "/a", noopWork, client.WithWait(time.Minute)) }()
			limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer cancel()
			require.ErrorContains(t, cl.Do(limited, "/a", noopWork), "use a context that is not derived from Do's")
			<-testClock.After(time.Second)
			return nil
		}))
		require.NoError(t, <-later, "work that outlives the function waits for its turn")
		require.NoError(t, <-later)

		handle := s.Lock("/a")
		require.NoError(t, handle.Do(ctx, func(ctx context.Context, _ *client.Grant) error {
			requireSelfDeadlock(t, handle.Do(ctx, noopWork), "/a", "a handle is not reentrant")
			return nil
		}))

		both := s.Locks([]client.LockRequest{{Path: "/a"}, {Path: "/b"}})
		require.NoError(t, both.Do(ctx, func(ctx context.Context, g *client.Grants) error {
			requireSelfDeadlock(t, cl.Do(ctx, "/b", noopWork), "/b", "under several")
			require.NoError(t, g.ForPath("/b").Downgrade(ctx))
			return cl.Do(ctx, "/b", noopWork, client.WithMode(client.ModeShared))
		}))

		one := client.WithPermits(1, 2)
		require.NoError(t, cl.Do(ctx, "/pool", func(ctx context.Context, g *client.Grant) error {
			return cl.Do(ctx, "/pool", func(ctx context.Context, _ *client.Grant) error { // reuses the same permit
				return cl.Do(ctx, "/pool", func(ctx context.Context, _ *client.Grant) error {
					requireSelfDeadlock(t, cl.Do(ctx, "/pool", noopWork, one), "/pool", "permits add up")
					return nil
				}, one)
			}, one, client.Within(g), client.Reentrant())
		}, one))
	})
}
