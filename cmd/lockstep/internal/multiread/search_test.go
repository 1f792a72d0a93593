package multiread

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
	"lockstep/nodes/nodestest"
)

func TestListsAreCompleteAndSortedOrFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		c, _ := cluster.Connect(t)
		const leases = 300 // their values fill more than one page
		for i := range leases {
			r := client.LeaseRequest{
				Path: fmt.Sprint("/own/", i*7%leases), Label: "job", Value: make([]byte, 4096), TTL: time.Duration(1+i%9) * time.Hour,
			}
			if i%2 == 1 {
				r.AdditionalLocks = []client.LockRequest{{Path: "/shared", Mode: client.ModeShared}}
			}
			_, err := c.AcquireLease(t.Context(), r)
			require.NoError(t, err)
			cluster.Sleep(time.Millisecond)
		}
		_, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: "/own/99"}, client.WithWait(0))
		require.ErrorIs(t, err, client.ErrHeld)

		locks := func(s inspect.LockSearch) (l render.LocksPage, err error) {
			err = StreamLocks(t.Context(), c.Home(), s, nil, func(page render.LocksPage) error { l = page; return nil })
			return l, err
		}
		sessions := func(prefix string, s inspect.SessionSearch) (l render.SessionsPage, err error) {
			err = StreamSessions(t.Context(), c.Home(), prefix, s, nil, func(page render.SessionsPage) error { l = page; return nil })
			return l, err
		}
		var paths [3][]string
		for i, limit := range []int{20, 290, 0} {
			l, err := locks(inspect.LockSearch{Client: "JOB", Limit: limit})
			require.NoError(t, err)
			require.Equal(t, []any{uint64(leases + 1), limit != 0}, []any{l.TotalMatches, l.ReadInfo.More})
			for _, lock := range l.Locks {
				paths[i] = append(paths[i], lock.Path)
				require.True(t, lock.Path != "/shared" || len(lock.Holders)+int(lock.OmittedHolders) == leases/2)
				require.True(t, limit != 0 || lock.OmittedHolders == 0)
			}
		}
		require.Equal(t, [3][]string{paths[2][:20], paths[2][:290], paths[2][:leases+1]}, paths)
		for _, limit := range []int{290, 0} {
			_, err := locks(inspect.LockSearch{Order: inspect.LocksByAge, Limit: limit})
			require.ErrorContains(t, err, "--sort can return only the first")
		}
		for _, s := range []inspect.LockSearch{{Order: inspect.LocksByWaiters, Limit: 20}, {Order: inspect.LocksByWaiters, Path: "9"}} {
			l, err := locks(s)
			require.NoError(t, err)
			require.Equal(t, "/own/99", l.Locks[0].Path)
			require.Equal(t, s.Limit != 0, l.ReadInfo.More)
		}
		for _, order := range []inspect.SessionOrder{inspect.SessionsByID, inspect.SessionsByRemaining, inspect.SessionsByGrants} {
			some, err := sessions("/", inspect.SessionSearch{Order: order, Limit: 50})
			require.NoError(t, err)
			all, err := sessions("/own", inspect.SessionSearch{Order: order})
			require.NoError(t, err)
			for i := range 50 {
				require.Equal(t, some.Sessions[i].Session, all.Sessions[i].Session)
			}
		}
		l, err := sessions("/shared", inspect.SessionSearch{Client: "job"})
		require.NoError(t, err)
		require.Len(t, l.Sessions, leases/2)
	})
}

func TestHolderCacheReadsSessionWithSeveralLocksOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		c, _ := cluster.Connect(t)
		several, other := cluster.Session(t), cluster.Session(t)
		grants, err := several.Locks([]client.LockRequest{{Path: "/a"}, {Path: "/b"}}).Acquire(t.Context())
		require.NoError(t, err)
		cache, ids := holderCache{}, []client.SessionID{several.ID(), other.ID(), several.ID()}
		for _, want := range []int{2, 1} {
			found, err := cache.findSessions(t.Context(), c.Home(), ids, nil)
			require.NoError(t, err)
			require.Len(t, found, want)
			require.Equal(t, []any{several.ID(), uint32(2)}, []any{found[0].Session, found[0].Grants})
			if want == 2 {
				require.NoError(t, grants.Release(t.Context()))
				require.NoError(t, other.End(t.Context()))
			}
		}
	})
}
