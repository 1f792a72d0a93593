package client_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/inspect"
)

func (f *federationFixture) listLockLocations(c clientOrCluster, prefix string) []string {
	f.t.Helper()
	locks, err := c.ListLocks(f.t.Context(), prefix).Collect()
	require.NoError(f.t, err)
	return formatLockLocations(locks)
}

// allowTeamToRead replaces the ACL of every cluster with one that lets the principal "team" read only the given paths.
func (f *federationFixture) allowTeamToRead(paths ...string) {
	f.t.Helper()
	acl := admin.ACL{Rules: []admin.AccessRule{{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin}}}
	for _, path := range paths {
		acl.Rules = append(acl.Rules, admin.AccessRule{Principal: "team", Path: path, Permissions: admin.PermissionRead})
	}
	for name := range f.Clusters {
		cluster := admin.New(f.openClient(name))
		access, err := cluster.Access(f.t.Context())
		require.NoError(f.t, err)
		require.NoError(f.t, cluster.SetACL(f.t.Context(), acl, access.Version, false /* allowLockout */))
	}
}

func TestRouting_ListingHasEachLockOnceWhileRangesMove(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("c")
		paths := []string{"/a/1", "/a/2", "/orders/1", "/orders/2", "/orders/3", "/z/1", "/z/2"}
		for _, path := range paths {
			f.setValue(c, path, "v")
		}
		for _, move := range [][3]string{{"/orders", "b", "a"}, {"/orders", "b", "c"}, {"/z", "a", "b"}} {
			for _, after := range []string{"/a/1", "/orders/1", "/orders/3", "/z/1"} {
				var listed []string
				listing := c.ListLocks(t.Context(), "/", client.ReadPageSize(1))
				for l, err := range listing.All() {
					require.NoError(t, err)
					require.Equal(t, l.Cluster, listing.ReadInfo().Position.Cluster())
					listed = append(listed, l.Path)
					if l.Path == after {
						f.Move(t, move[0], move[2])
					}
				}
				require.Equal(t, paths, listed, "%v after %s", move, after)
				f.Move(t, move[0], move[1])
			}
		}
		all, err := c.Clusters(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 3)
		require.Equal(t, []string{"/orders/1@b", "/orders/2@b", "/orders/3@b"}, f.listLockLocations(all[1], "/"))
	})
}

func TestRouting_SearchesAndWaitGraphsAreMerged(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("c")
		for _, path := range []string{"/orders/2", "/z/1", "/orders/1", "/a/1"} {
			require.NoError(t, errorOnly(c.Acquire(t.Context(), path)))
			runInBackground(t.Context(), func(ctx context.Context) error { return c.Do(ctx, path, noopWork) })
			f.sleep(time.Second)
		}
		for _, order := range []inspect.LockOrder{inspect.LocksByAge, inspect.LocksByWait, inspect.LocksByWaiters} {
			found, err := inspect.New(c).SearchLocks(t.Context(), inspect.LockSearch{Order: order, Skip: 1, Limit: 2})
			require.NoError(t, err)
			require.Equal(t, []string{"/z/1@a", "/orders/1@b"}, formatLockLocations(found.Locks))
			require.EqualValues(t, 4, found.Total)
			require.True(t, found.ReadInfo.More)
			require.Equal(t, "b1", found.ReadInfo.ForCluster("b").Node)
		}
		found, err := inspect.New(c).SearchLocks(t.Context(), inspect.LockSearch{AfterPath: "/orders/1"})
		require.NoError(t, err)
		require.Equal(t, []string{"/orders/2@b", "/z/1@a"}, formatLockLocations(found.Locks))
		require.False(t, found.ReadInfo.More)

		graph, err := inspect.New(c).WaitGraph(t.Context(), "/", 2)
		require.NoError(t, err)
		require.EqualValues(t, 4, graph.TotalRoots)
		require.Len(t, graph.Roots, 2)
		require.Equal(t, []string{"/orders/2", "a"}, []string{graph.Roots[0].Path, graph.Roots[1].Cluster})
		waiters, err := c.ListWaiters(t.Context(), "/", client.ReadPageSize(1)).Collect()
		require.NoError(t, err)
		require.Len(t, waiters, 4)
	})
}

func TestRouting_MoveEndsOnlyAffectedWatches(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, outdated := f.openClient("a"), f.openClient("a")
		b, err := f.openClient("a").ClusterByName("b")
		require.NoError(t, err)
		all, users := f.startWatch(c, "/", client.WatchListing()), f.startWatch(c, "/users")
		one, bound := f.startWatch(f.openClient("c"), "/orders/1", client.WatchExact()), f.startWatch(b, "/orders")
		f.setValue(c, "/orders/1", "v")
		f.setValue(c, "/users/1", "v")
		f.Move(t, "/orders", "a")
		require.Equal(t, []string{"listing []", "/orders/1@b", "/users/1@a", "gap [/orders/1@a /users/1@a]"}, all())
		late := f.startWatch(outdated, "/orders")
		f.setValue(c, "/orders/1", "w")
		require.Equal(t, []string{"/orders/1@a"}, all())
		require.Equal(t, []string{"/orders/1@a"}, late())
		require.Equal(t, []string{"/orders/1@b", "gap [/orders/1@a]", "/orders/1@a"}, one())
		require.Equal(t, []string{"/users/1@a"}, users())
		require.Contains(t, bound()[1], "cluster a owns the path")
	})
}

func TestRouting_WatchCoversAllSlots(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, outdated := f.openClient("c"), f.openClient("c")
		atA, atB := f.spreadOrders()
		all, staying := f.startWatch(outdated, "/orders"), f.startWatch(c, atB)
		f.setValue(c, atA, "v")
		f.setValue(c, atB, "v")
		require.Equal(t, []string{atA + "@a", atB + "@b"}, all())
		f.moveSlots("b")
		require.Len(t, all(), 1)
		require.Equal(t, []string{atB + "@b"}, staying())
		require.ElementsMatch(t, []string{atA + "@b", atB + "@b"}, f.listLockLocations(c, "/orders"))
	})
}

func TestRouting_PositionsIncludeClusterName(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		x, err := inspect.New(c).Explain(t.Context(), "/orders/1", 1)
		require.NoError(t, err)
		at, err := client.ParsePosition(x.ReadInfo.Position.String())
		require.NoError(t, err)
		require.Equal(t, "b", at.Cluster())
		resume := func(c *client.Client, prefix string) []string {
			return f.startWatch(c, prefix, client.WatchAfter(at))()
		}

		f.setValue(c, "/orders/1", "v")
		require.Equal(t, []string{"/orders/1@b"}, resume(c, "/orders"))
		require.Contains(t, resume(c, "/")[0], "the watch covers several clusters")
		f.Move(t, "/orders", "c")
		f.setValue(c, "/orders/2", "v")
		require.Equal(t, []string{"gap [/orders/1@c /orders/2@c]"}, resume(c, "/orders"))
		f.Move(t, "/orders", "b")
		want := []string{"/orders/1@b", "gap [/orders/1@b /orders/2@b]"}
		require.Equal(t, want, resume(f.openClient("a"), "/orders"), "alone on its stream")
		require.Equal(t, want, resume(c, "/orders"), "behind other watches")
	})
}

func TestRouting_WatchReportsUnresponsiveCluster(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		watch := f.startWatch(c, "/", client.WatchConfirmInterval(400*time.Millisecond))
		require.Equal(t, []string{"confirmed@"}, slices.Compact(watch()))
		f.pauseCluster("a")
		f.setValue(c, "/orders/1", "v")
		require.Equal(t, []string{"/orders/1@b", "unconfirmed@a"}, slices.Compact(watch()))
		listing := f.startWatch(c, "/", client.WatchConfirmInterval(400*time.Millisecond), client.WatchListing())
		require.Equal(t, []string{"unconfirmed@a"}, slices.Compact(listing()))
	})
}

func TestRouting_WatchFollowsPermissionChanges(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		operator := f.openClient("a")
		f.allowTeamToRead("/users")
		team, _ := f.Clusters["a"].ConnectAs(t, "team")
		watch := f.startWatch(team, "/")
		f.setValue(operator, "/orders/1", "v")
		f.Move(t, "/users", "c")
		require.Equal(t, []string{"gap []"}, watch())
		require.Empty(t, f.listLockLocations(team, "/"))
		require.ErrorIs(t, errorOnly(team.Value(t.Context(), "/orders/1")), client.ReasonForbidden)

		f.allowTeamToRead("/users", "/orders")
		require.Equal(t, []string{"/orders/1@b"}, f.listLockLocations(team, "/"))
		later := f.startWatch(team, "/")
		f.setValue(operator, "/orders/2", "v")
		require.Equal(t, []string{"/orders/2@b"}, watch())
		require.Equal(t, []string{"/orders/2@b"}, later())
	})
}

// A table that omits /orders assigns it to the owner of the root route, whose version is higher here.
func TestRouting_ListingSurvivesPermissionChangeBetweenAttempts(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		operator := f.openClient("a")
		f.setValue(operator, "/orders/1", "v")
		f.allowTeamToRead("/users")
		team, host := f.Clusters["a"].ConnectAs(t, "team")
		require.Empty(t, f.listLockLocations(team, "/"))
		f.Move(t, "/", "c")
		f.Move(t, "/users", "a") // the first attempt gets a table from a, but must retry to include c
		f.Clusters["a"].Net().SetLatency("a1", host, 500*time.Millisecond)
		var listed []client.LockInfo
		done := runInBackground(t.Context(), func(ctx context.Context) (err error) {
			listed, err = team.ListLocks(ctx, "/").Collect()
			return err
		})
		f.sleep(10 * time.Millisecond)
		f.allowTeamToRead("/users", "/orders")
		require.NoError(t, <-done)
		require.Equal(t, []string{"/orders/1@b"}, formatLockLocations(listed))
	})
}

func TestRouting_RootWatchSurvivesClusterChanges(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		watch := f.startWatch(c, "/", client.WatchConfirmInterval(time.Second))
		for _, step := range []struct{ removed, then string }{{"c", "confirmed@"}, {"a", "confirmed@b"}} {
			name := step.removed
			require.NoError(t, f.NewOperator(t, "b").Remove(t.Context(), name, "b", federation.MoveOptions{}))
			f.Clusters[name].Crash(name + "1")
			f.sleep(5 * time.Second)
			require.Contains(t, watch(), "gap []")
			require.Equal(t, []string{step.then}, slices.Compact(watch()))
		}
		require.ErrorIs(t, c.Lease("a secret that nobody knows").Release(t.Context()), client.ErrLost)
	})
}

func TestRouting_WatchFollowsAMoveWhileAClusterIsDown(t *testing.T) {
	for name, ownsPaths := range map[string]bool{"owner": true, "empty cluster": false} {
		t.Run(name, func(t *testing.T) {
			withFederation(t, func(t *testing.T, f *federationFixture) {
				if ownsPaths {
					f.Move(t, "/z", "c")
				}
				c := f.openClient("a")
				watch, confirming := f.startWatch(c, "/"), f.startWatch(c, "/", client.WatchConfirmInterval(400*time.Millisecond))
				f.Clusters["c"].Crash("c1")
				f.Move(t, "/users", "b")
				f.sleep(5 * time.Second)
				f.setValue(c, "/a/1", "v")
				f.setValue(c, "/users/1", "v")
				require.Equal(t, []string{"gap [] without [c]", "/a/1@a", "/users/1@b"}, slices.Compact(watch()))
				confirming()
				require.Equal(t, []string{"unconfirmed@c"}, slices.Compact(confirming()))

				f.Clusters["c"].StartNode("c1")
				f.sleep(15 * time.Second)
				require.Equal(t, []string{"gap [/a/1@a /users/1@b]"}, watch())
				f.setValue(c, "/z/1", "v")
				require.Len(t, watch(), 1)
			})
		})
	}
}

// The watch has no position in a cluster that it never reached, so it cannot replay what it missed there.
func TestRouting_WatchStartedDuringOutageReportsGap(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		f.Move(t, "/z", "c")
		c := f.openClient("a")
		f.setValue(c, "/z/1", "v")
		f.Clusters["c"].Crash("c1")
		f.sleep(15 * time.Second)
		watch := f.startWatch(c, "/")
		f.sleep(time.Minute)
		f.setValue(c, "/a/1", "v")
		require.Equal(t, []string{"gap [] without [c]", "/a/1@a"}, slices.Compact(watch()))

		f.Clusters["c"].StartNode("c1")
		f.sleep(30 * time.Second)
		require.Equal(t, []string{"gap [/a/1@a /z/1@c]"}, watch())
	})
}

func TestRouting_WatchWithStaleRoutesReportsGapDuringOutage(t *testing.T) {
	for down, healthy := range map[string]string{"a": "b", "b": "a"} {
		t.Run(down+" is down", func(t *testing.T) {
			withFederation(t, func(t *testing.T, f *federationFixture) {
				stale := f.openClient("c")
				require.Empty(t, f.listLockLocations(stale, "/orders")) // loads the routes, in which b is the only owner
				paths := map[string]string{}
				paths["a"], paths["b"] = f.spreadOrders()
				writer := f.openClient("c")
				f.setValue(writer, paths[down], "v")
				f.Clusters[down].Crash(down + "1")
				watch := f.startWatch(stale, "/orders")
				f.sleep(time.Minute)
				f.setValue(writer, paths[healthy], "v")
				require.Equal(t, []string{"gap [] without [" + down + "]", paths[healthy] + "@" + healthy}, slices.Compact(watch()))

				f.Clusters[down].StartNode(down + "1")
				f.sleep(30 * time.Second)
				require.Equal(t, []string{fmt.Sprint("gap ", f.listLockLocations(writer, "/orders"))}, watch())
			})
		})
	}
}

// An inactive cluster rejects watches. If it owns nothing, it must not hold up the other clusters' events.
func TestRouting_RootWatchSkipsInactiveCluster(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		running := f.startWatch(c, "/")
		f.Clusters["c"].RestoreFromDisk(f.Clusters["c"].CloneLeaderDisk())
		f.sleep(15 * time.Second)
		started := f.startWatch(c, "/", client.WatchListing())
		f.sleep(5 * time.Second)
		f.setValue(c, "/a/1", "v")
		require.Equal(t, []string{"gap [] without [c]", "/a/1@a"}, slices.Compact(running()))
		require.Equal(t, []string{"listing []", "/a/1@a"}, started())

		f.Activate(t, "a", "c")
		f.sleep(15 * time.Second)
		require.Equal(t, []string{"gap [/a/1@a]"}, running())
		require.Equal(t, []string{"gap [/a/1@a]"}, started())
	})
}

func TestWatchWithABacklogHonorsItsContextAndConfirms(t *testing.T) {
	for name, prefix := range map[string]string{"one cluster": "/orders", "merged": "/"} {
		t.Run(name, func(t *testing.T) {
			withFederation(t, func(t *testing.T, f *federationFixture) {
				c := f.openClient("a")
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				reports := 0
				for e, err := range c.Watch(ctx, prefix, client.WatchConfirmInterval(time.Second)) {
					require.NoError(t, err)
					require.NoError(t, ctx.Err())
					if e.Kind == client.EventConfirmed {
						reports++
					}
					if e.Kind == client.EventValueSet || reports == 1 && e.Kind == client.EventConfirmed {
						f.setValue(c, "/orders/1", "v") // the buffer is never empty
					}
					f.sleep(100 * time.Millisecond)
				}
				require.GreaterOrEqual(t, reports, 4)
			})
		})
	}
}
