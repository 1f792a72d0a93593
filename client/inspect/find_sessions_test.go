package inspect_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/nodes/nodestest"
)

func TestFindSessionsReturnsMatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		c, _ := cluster.Connect(t)
		session := cluster.Session(t).ID()
		want := []client.SessionID{session}
		for i := range 9 {
			l, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: fmt.Sprint("/a/", i), TTL: time.Minute})
			require.NoError(t, err)
			if i%2 == 0 {
				want = append(want, l.Grants()[0].Session)
			}
		}
		ids := []client.SessionID{0, session}
		for unknown := range client.SessionID(1500) {
			ids = append(ids, 100+unknown)
		}
		ids = append(ids, want...)
		cluster.Clocks().Mono.Sleep(20 * time.Second)
		for _, size := range []int{1, 4, 100} {
			found, err := inspect.New(c).FindSessions(t.Context(), ids, client.ReadPageSize(size))
			require.NoError(t, err)
			var got []client.SessionID
			for _, s := range found {
				got = append(got, s.Session)
			}
			require.Equal(t, want, got)
			assert.InDelta(t, 40, found[1].Remaining.Seconds(), 1)
		}
		sessions, err := inspect.New(c).ListSessions(t.Context(), inspect.ReadWithoutLeases()).Collect()
		require.NoError(t, err)
		assert.Len(t, sessions, 1)
	})
}
