package barrier_test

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
	"lockstep/client/barrier"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestGateBlocksUntilOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		gate := barrier.NewGate("/gates/migration")
		require.NoError(t, gate.Wait(t.Context(), cl), "the barrier was never closed")
		closer := c.Session(t)
		require.NoError(t, gate.Close(t.Context(), closer))
		require.NoError(t, gate.Close(t.Context(), closer), "twice is once")
		require.NoError(t, closer.End(t.Context()), "it stays closed")

		short, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		require.ErrorIs(t, gate.Wait(short, cl), client.ErrTimeout)

		waitErrs := make(chan error, 5)
		for range cap(waitErrs) {
			go func() { waitErrs <- gate.Wait(t.Context(), cl) }()
		}
		<-c.Clocks().Mono.After(time.Minute)
		assert.Empty(t, waitErrs)
		opener := c.Session(t)
		require.NoError(t, gate.Open(t.Context(), opener))
		require.NoError(t, gate.Close(t.Context(), opener), "and closed again at once")
		for range cap(waitErrs) {
			require.NoError(t, <-waitErrs)
		}
	})
}

func TestGateWaitRequiresReadPermissionOnItsPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		operator, _ := c.Connect(t)
		gate := barrier.NewGate("/deploy")
		require.NoError(t, gate.Close(t.Context(), operator))
		acl := admin.ACL{Rules: []admin.AccessRule{
			{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin},
			{Principal: "web", Path: "/deploy/web", Permissions: admin.PermissionRead},
		}}
		require.NoError(t, admin.New(operator).SetACL(t.Context(), acl, 0, false /* allowLockout */))
		web, _ := c.ConnectAs(t, "web")
		require.ErrorIs(t, gate.Wait(t.Context(), web), client.ErrNotPermitted)
		_, err := web.Value(t.Context(), "/deploy")
		require.ErrorIs(t, err, client.ErrNotPermitted)
	})
}

// Rounds run back to back, so a fast participant can enter the next round before the others have seen
// the current one finish.
func TestDoubleBarrierRoundsDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{Latency: 2 * time.Millisecond})
		const n, rounds = 4, 5
		double := barrier.NewDouble("/steps", n)
		var mu sync.Mutex
		entered, left := make([]int, rounds), make([]int, rounds)
		var all sync.WaitGroup
		for i := range n {
			cl, _ := c.Connect(t)
			s, err := cl.NewSession(t.Context())
			require.NoError(t, err)
			all.Go(func() {
				for round := range rounds {
					<-c.Clocks().Mono.After(time.Duration(i*round) * 10 * time.Millisecond)
					mu.Lock()
					entered[round]++
					mu.Unlock()
					in, err := double.Enter(t.Context(), cl, s)
					if !assert.NoError(t, err) {
						return
					}
					mu.Lock()
					assert.Equal(t, n, entered[round], "let in before all were there")
					left[round]++
					mu.Unlock()
					assert.NoError(t, in.Leave(t.Context()))
					mu.Lock()
					assert.Equal(t, n, left[round], "let out before all had left")
					mu.Unlock()
				}
			})
		}
		all.Wait()
	})
}

func TestBarrierSkipsDeadParticipants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		double := barrier.NewDouble("/steps", 2)
		cl, _ := c.Connect(t)
		s, err := cl.NewSession(t.Context())
		require.NoError(t, err)
		victim, host := c.Connect(t)
		expiring, err := victim.NewSession(t.Context())
		require.NoError(t, err)
		go func() { _, _ = double.Enter(t.Context(), victim, expiring) }()
		in, err := double.Enter(t.Context(), cl, s)
		require.NoError(t, err)
		for _, n := range c.Names() {
			c.Net().Partition(host, n)
		}
		require.NoError(t, in.Leave(t.Context()))
		c.Net().HealAll()

		short, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		_, err = double.Enter(short, cl, s)
		require.ErrorIs(t, err, client.ErrTimeout)
		<-c.Clocks().Mono.After(time.Second)
		for l, err := range cl.ListLocks(t.Context(), "/").All() {
			require.NoError(t, err)
			t.Errorf("%v is left", l)
		}
	})
}

// The restored log has no record of the participant's grant, so no event ever reports its end.
func TestLeaveReturnsAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		backup := c.CloneLeaderDisk()
		for range 20 { // keep the restored log behind the position at which the barrier opens
			_, err := cl.SetValue(t.Context(), "/other", []byte("x"))
			require.NoError(t, err)
		}
		in, err := barrier.NewDouble("/steps", 1).Enter(t.Context(), cl, nil /* session */)
		require.NoError(t, err)
		c.RestoreFromDisk(backup)
		<-c.Clocks().Mono.After(time.Minute)

		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		require.NoError(t, in.Leave(ctx))
	})
}

func TestRetriedLeaveIgnoresLaterParticipants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		cl, _ := c.Connect(t)
		enter := func() *barrier.Participant {
			in, err := barrier.NewDouble("/steps", 1).Enter(t.Context(), cl, c.Session(t))
			require.NoError(t, err)
			return in
		}
		leave := func(in *barrier.Participant) error {
			ctx, stop := context.WithTimeout(t.Context(), time.Second)
			defer stop()
			return in.Leave(ctx)
		}
		slow, in, later := enter(), enter(), enter()
		require.ErrorIs(t, leave(in), client.ErrTimeout)
		require.ErrorIs(t, leave(in), client.ErrTimeout, "a retry still waits for its own round")
		require.NoError(t, leave(slow))
		require.NoError(t, leave(in))
		assert.True(t, later.Grant().Held())
	})
}

// Two participants start and finish together.
func Example() {
	ctx := context.Background()
	cluster := clienttest.Start(clienttest.ExampleTB{}, nodestest.Config{})
	double := barrier.NewDouble("/example/steps", 2)
	var both sync.WaitGroup
	for range 2 {
		c, _ := cluster.Connect(clienttest.ExampleTB{}) // real applications use client.Open
		session, _ := c.NewSession(ctx)
		both.Go(func() {
			defer session.End(ctx)
			in, err := double.Enter(ctx, c, session)
			if err != nil {
				fmt.Println(err)
				return
			}
			fmt.Println("working")
			if err := in.Leave(ctx); err != nil {
				fmt.Println(err)
			}
		})
	}
	both.Wait()
	fmt.Println("done")
	// Output:
	// working
	// working
	// done
}
