package propose_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/raftwire"
)

// withDistantFollowers runs f on a proposer whose entries only ever wait for the network.
func withDistantFollowers(t *testing.T, f func(*testing.T, *propose.Proposer, *log)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p, l, _ := setUp(t, propose.DefaultConfig())
		l.isDistant.Store(true)
		f(t, p, l)
	})
}

// failAtCleanup lets the proposer exit even if the test leaves e in flight.
func failAtCleanup(t *testing.T, e *entry) *entry {
	t.Helper()
	t.Cleanup(func() { e.settle(nil, 0, 0, raftwire.ErrUnknownOutcome) })
	return e
}

// takeEntries returns the entries that are proposed until the proposer has been idle for 100 ms.
func takeEntries(t *testing.T, l *log) (entries []*entry) {
	t.Helper()
	for {
		select {
		case e := <-l.entries:
			entries = append(entries, failAtCleanup(t, e))
		case <-clockwork.NewRealClock().After(100 * time.Millisecond):
			return entries
		}
	}
}

func TestOverlappingEntriesCompleteInLogOrder(t *testing.T) {
	withDistantFollowers(t, func(t *testing.T, p *propose.Proposer, l *log) {
		first := submit(t, p, 1)[0]
		entries := takeEntries(t, l)
		second := submit(t, p, 1)[0]
		entries = append(entries, takeEntries(t, l)...)
		require.Len(t, entries, 2)
		assert.Less(t, entries[0].Time, entries[1].Time)

		entries[1].settle(nil, 0, 0, raftwire.ErrUnknownOutcome)
		synctest.Wait()
		require.Empty(t, second)
		l.commit(entries[0], term)
		require.NoError(t, (<-first).err)
		require.ErrorIs(t, (<-second).err, propose.ErrUnknown)
	})
}

func TestCommandsBeyondTheLimitStayInTheQueue(t *testing.T) {
	for name, c := range map[string]struct {
		command engine.Command
		limit   int
	}{
		"entries": {&engine.Tick{}, 64},
		"bytes":   {&engine.OpenSession{Label: strings.Repeat("x", 50<<10)}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			withDistantFollowers(t, func(t *testing.T, p *propose.Proposer, l *log) {
				ctx, cancel := context.WithCancel(t.Context())
				var entries []*entry
				for range c.limit {
					require.NoError(t, p.Submit(ctx, propose.Caller{Principal: "p"}, c.command, make(waiter, 1)))
					entries = append(entries, failAtCleanup(t, <-l.entries))
				}
				last := make(waiter, 1)
				require.NoError(t, p.Submit(ctx, propose.Caller{Principal: "p"}, c.command, last))
				require.Empty(t, takeEntries(t, l))

				cancel()
				expiry := &engine.ExpireSession{Term: term, Session: 1}
				require.NoError(t, p.SubmitOwn(expiry, make(waiter, 1)))
				l.commit(entries[0], term)
				assert.Equal(t, []engine.Command{expiry}, takeEntries(t, l)[0].Commands)
				require.ErrorIs(t, (<-last).err, propose.ErrOver)
			})
		})
	}
}

type revocable struct{ atomic.Bool }

func (r *revocable) IsRevoked() bool { return r.Load() }

func TestNoEntryOverlapsWithACLChange(t *testing.T) {
	withDistantFollowers(t, func(t *testing.T, p *propose.Proposer, l *log) {
		require.NoError(t, p.Submit(t.Context(), propose.Caller{Principal: "operator"}, &engine.SetACL{}, make(waiter, 1)))
		credential, done := new(revocable), make(waiter, 1)
		require.NoError(t, p.Submit(t.Context(), propose.Caller{Principal: "p", Access: credential}, &engine.Tick{}, done))
		entries := takeEntries(t, l)
		require.Len(t, entries, 1)
		credential.Store(true)
		l.commit(entries[0], term)
		require.ErrorIs(t, (<-done).err, propose.ErrOver)
	})
}
