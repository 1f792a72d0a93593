package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/client/barrier"
	"lockstep/client/cache"
	"lockstep/client/election"
	"lockstep/client/members"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
	"lockstep/client/rwlock"
	"lockstep/client/semaphore"
	"lockstep/internal/clientapi"
)

func (f *federationFixture) moveAndRevoke(to string) {
	require.NoError(f.t, f.Operator.Move(f.t.Context(), routes.Range{Prefix: "/orders"}, to, federation.MoveOptions{Revoke: true}))
}

func TestRouting_RecipesFollowMoves(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, ctx := f.openClient("a"), t.Context()
		gate := barrier.NewGate("/orders/gate")
		require.NoError(t, gate.Close(ctx, c))
		opened := runInBackground(ctx, func(ctx context.Context) error { return gate.Wait(ctx, c) })
		runInBackground(ctx, func(ctx context.Context) error {
			return election.Run(ctx, c, "/orders/leader", func(ctx context.Context, _ *client.Grant) error { <-ctx.Done(); return nil })
		})
		require.NoError(t, errorOnly(members.Join(ctx, c, "/orders/group", "m", []byte("v"))))
		meet := func(ctx context.Context) error {
			in, err := barrier.NewDouble("/orders/meeting", 2).Enter(ctx, c, nil)
			if err != nil {
				return err
			}
			return in.Leave(ctx)
		}
		f.sleep(time.Second)
		f.drainOrders(time.Minute)
		early := runInBackground(ctx, meet)
		f.sleep(time.Second)
		var last client.Token
		for i, to := range []string{"c", "a", "b"} {
			f.moveAndRevoke(to)
			if i == 0 {
				require.NoError(t, errors.Join(meet(ctx), <-early))
			}
			require.NoError(t, rwlock.New(c, "/orders/rw").Write(ctx, noopWork))
			require.NoError(t, semaphore.New(c, "/orders/pool", 2).Do(ctx, 1, noopWork))
			require.NoError(t, ratelimit.New(c, "/orders/rate", 1, time.Second).Wait(ctx, 1))
			allowed, err := ratelimit.New(c, "/orders/daily", 1, 24*time.Hour).Allow(ctx, 1)
			require.NoError(t, err)
			require.Equal(t, i == 0, allowed)
			ran, err := once.Do(ctx, c, "/orders/job", "v1", noopWork)
			require.NoError(t, err)
			require.Equal(t, i == 0, ran)
			f.sleep(time.Second)
			group, err := members.List(ctx, c, "/orders/group")
			require.NoError(t, err)
			require.Len(t, group, 1)
			f.sleep(time.Second)
			leader, err := election.Current(ctx, c, "/orders/leader")
			require.NoError(t, err)
			require.Greater(t, leader.Token, last)
			last = leader.Token
		}
		require.Empty(t, opened)
		require.NoError(t, gate.Open(ctx, c))
		require.NoError(t, <-opened)
	})
}

func TestRouting_CacheFollowsMoves(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		writer, ctx := f.openClient("a"), t.Context()
		path, other := f.spreadOrders()
		f.setValue(writer, other, "v")
		for _, prefix := range []string{"/", "/orders", path} {
			k := cache.New(f.openClient("c"), prefix)
			for i, to := range []string{"a", "a", "c", "c", "b", "b", "a", "a"} {
				f.moveSlots(to)
				f.setValue(writer, path, strconv.Itoa(i))
				require.NoError(t, k.Sync(ctx))
				for range 2 {
					require.NoError(t, errorOnly(k.List(ctx, prefix)))
					value, err := k.Value(ctx, path)
					require.NoError(t, err)
					require.Equal(t, strconv.Itoa(i), string(value.Data), prefix)
				}
				require.EqualValues(t, i+1, k.Stats().Loads, prefix)
			}
			require.NoError(t, k.Close())
		}
	})
}

func TestRouting_RootCacheKeepsItsWatchWhileEmptyClusterIsDown(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		f.setValue(c, "/orders/1", "v")
		f.Clusters["c"].Crash("c1")
		watch := clientapi.Of(c).Watch(c, "/")
		defer watch.Stop()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var err error
		for err == nil {
			_, _, err = watch.Next(ctx)
		}
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestRouting_GuardFollowsMoves(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, ctx := f.openClient("c"), t.Context()
		_, path := f.spreadOrders()
		loads := 0
		guard := cache.Guard(c, path, cache.LeaseTTL(time.Minute), func(context.Context, *client.GrantInfo) (int, error) {
			loads++
			return loads, nil
		})
		defer guard.Close()
		expect := func(want int) {
			for range 2 {
				f.sleep(time.Second)
				got, err := guard.Get(ctx)
				require.NoError(t, err)
				require.Equal(t, want, got)
			}
		}
		expect(1)
		slot := routes.Range{Prefix: "/orders", FirstSlot: routes.SlotForPath(path), SlotCount: 1}
		require.NoError(t, f.Operator.Move(ctx, slot, "c", federation.MoveOptions{Revoke: true}))
		expect(2)
		require.NoError(t, c.Do(ctx, path, noopWork, client.WithWait(time.Second)))
		expect(3)
	})
}

// Writers increment a counter while its range moves and leaders crash. They also read it through a
// cache and a listing.
func TestRouting_NoErrorsOrRegressionsDuringMove(t *testing.T) {
	withFederationOfSize(t, 3 /* nodes */, func(t *testing.T, f *federationFixture) {
		const path, rounds = "/orders/n", 40
		names := []string{"a", "c", "b"}
		var writers []<-chan error
		for _, home := range names {
			c := f.openClient(home, func(cfg *clientapi.Config, _ *clientapi.Deps) { cfg.NearestReads = true })
			k := cache.New(c, "/")
			defer k.Close()
			writers = append(writers, runInBackground(t.Context(), func(ctx context.Context) error {
				for range rounds {
					written, err := c.UpdateValue(ctx, path, func(old []byte) ([]byte, error) { return append(old, '+'), nil })
					err = errors.Join(err, c.Do(ctx, path, noopWork), k.Sync(ctx))
					locks, unread := k.List(ctx, "/")
					if err != nil || len(locks) != 1 || locks[0].Value.Version < written.Version {
						return errors.Join(err, unread, fmt.Errorf("read %v after %v", locks, written))
					}
					f.sleep(100 * time.Millisecond)
				}
				return nil
			}))
		}
		for i := range 18 {
			cluster := f.Clusters[names[i%3]]
			f.Move(t, "/orders", cluster.Name())
			f.sleep(200 * time.Millisecond)
			if i%7 == 0 {
				leader := cluster.AwaitLeader()
				cluster.Crash(leader)
				cluster.AwaitLeader()
				cluster.StartNode(leader)
				f.sleep(time.Second)
			}
		}
		for _, done := range writers {
			require.NoError(t, <-done)
		}
		value, err := f.openClient("a").Value(t.Context(), path)
		require.NoError(t, err)
		require.Len(t, value.Data, len(names)*rounds)
	})
}

func TestRouting_CacheIsCorrectIfNodeMissesMove(t *testing.T) {
	withFederationOfSize(t, 3 /* nodes */, func(t *testing.T, f *federationFixture) {
		b, writer, ctx := f.Clusters["b"], f.openClient("a"), t.Context()
		near := b.Followers()[0]
		k := cache.New(f.openClient("b", func(cfg *clientapi.Config, deps *clientapi.Deps) {
			network, host := b.NewClientHost("operator")
			cfg.NearestReads, deps.Network = true, network
			for _, far := range slices.DeleteFunc(b.Names(), func(name string) bool { return name == near }) {
				b.Net().SetLatency(host, far, 20*time.Millisecond)
			}
		}), "/orders")
		defer k.Close()
		value := func(path string) string {
			v, err := k.Value(ctx, path)
			require.NoError(t, err)
			return string(v.Data)
		}
		for range 50 { // advance b's log past c's
			f.setValue(writer, "/orders/1/x", "old")
		}
		f.sleep(time.Second)
		require.Equal(t, "old", value("/orders/1/x"))
		require.Empty(t, value("/orders/2"))

		b.Isolate(near)
		f.Move(t, "/orders", "c")
		f.setValue(writer, "/orders/1/x", "new")
		f.setValue(writer, "/orders/2", "new")
		require.Equal(t, "old", value("/orders/1/x"), "the watch has missed the move")
		require.NoError(t, errorOnly(k.List(ctx, "/orders/1")))
		require.Equal(t, "new", value("/orders/1/x"), "reads are monotonic")
		f.sleep(cache.DefaultMaxStaleness)
		require.Equal(t, "new", value("/orders/2"))
		require.NoError(t, k.Sync(ctx))
	})
}

func TestRouting_GroupCannotSpanClusters(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		member, _ := f.spreadOrders()
		_, err := members.Join(t.Context(), f.openClient("a"), "/orders", strings.TrimPrefix(member, "/orders/"), []byte("v"))
		require.ErrorIs(t, err, client.ReasonCrossShard)
	})
}

func TestRouting_MembersDuringADrain(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, ctx := f.openClient("a"), t.Context()
		me, err := members.Join(ctx, c, "/orders/group", "a", []byte("v"))
		require.NoError(t, err)
		freeze, err := c.Acquire(ctx, "/orders/group/.gate")
		require.NoError(t, err)
		f.drainOrders(time.Minute)
		left := runInBackground(ctx, me.Leave)

		_, err = members.Join(ctx, c, "/orders/group", "unused", []byte("v"))
		require.ErrorIs(t, err, client.ReasonMoving)
		assert.NotErrorIs(t, err, members.ErrNameInUse)

		require.Empty(t, left, "the group is frozen")
		passed := runInBackground(ctx, func(ctx context.Context) error {
			for e, err := range c.Watch(ctx, freeze.Path()) {
				if err != nil || e.Kind == client.EventGranted {
					return err
				}
			}
			return ctx.Err()
		})
		f.sleep(time.Second)
		require.NoError(t, freeze.Release(ctx))
		f.sleep(10 * time.Second)
		require.Len(t, left, 1, "Leave is waiting for the move")
		require.Len(t, passed, 1, "Leave has bypassed the gate")
		require.NoError(t, errors.Join(<-left, <-passed))
	})
}

func TestRouting_JoinOfAFrozenGroupFollowsARevokingMove(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, ctx := f.openClient("a"), t.Context()
		freeze, err := c.Acquire(ctx, "/orders/group/.gate")
		require.NoError(t, err)
		context.AfterFunc(freeze.Context(), func() { _ = freeze.Release(ctx) })
		var me *members.Membership
		joined := runInBackground(ctx, func(ctx context.Context) (err error) {
			me, err = members.Join(ctx, c, "/orders/group", "a", []byte("v"))
			return err
		})
		f.sleep(10 * time.Second)

		opts := federation.MoveOptions{Revoke: true, MaxPause: time.Second}
		require.NoError(t, f.NewOperator(t, "a").Move(ctx, routes.Range{Prefix: "/orders"}, "c", opts))
		require.NoError(t, <-joined)
		assert.Equal(t, "c", me.Grant().Session().Cluster().Name())
	})
}
