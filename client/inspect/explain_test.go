package inspect_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/nodes/nodestest"
)

func TestExplainReportsBlockers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		s := c.Session(t)
		held, err := s.Lock("/x").Acquire(t.Context())
		require.NoError(t, err)
		first := acquireAsync(t, s.Lock("/x"))
		c.Sleep(time.Second)
		second := acquireAsync(t, s.Lock("/x", client.WithMode(client.ModeShared)))
		c.Sleep(time.Second)
		for _, opts := range [][]client.ReadOption{nil, {client.ReadStale(-1)}} {
			x, err := inspect.New(cl).Explain(t.Context(), "/x", 5, opts...)
			require.NoError(t, err)
			require.Len(t, x.Waiters, 2)
			assert.Equal(t, held.Token(), x.Waiters[0].Blockers[0].Holder.Token)
			assert.Equal(t, x.Waiters[0].Waiter, x.Waiters[1].Blockers[1].WaiterAhead.Waiter)
			assert.EqualValues(t, 2, x.Lock.Waiters)
			require.Len(t, x.Sessions, 1)
			assert.Equal(t, admin.PolicyFIFO, x.Rules.Policy)
		}
		require.NoError(t, held.Release(t.Context()))
		require.NoError(t, <-first)
		x, err := inspect.New(cl).Explain(t.Context(), "/nobody", 1)
		require.NoError(t, err)
		assert.Empty(t, x.Waiters)
		assert.Equal(t, client.LockFree, x.Lock.State)
		for _, unsendable := range []string{"/caf\xe9", "/" + strings.Repeat("a", 1<<20)} {
			require.ErrorIs(t, errOf(inspect.New(cl).Explain(t.Context(), unsendable, 1)), client.ErrInvalid)
		}
		require.NoError(t, s.End(t.Context()))
		require.Error(t, <-second)
	})
}

func errOf[T any](_ T, err error) error { return err }

func acquireAsync(t *testing.T, l *client.Lock) <-chan error {
	t.Helper()
	got := make(chan error, 1)
	go func() {
		_, err := l.Acquire(t.Context())
		got <- err
	}()
	return got
}
