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
func withDistantFollowers(t *testing.T, f func(*testing.T, *propose.Proposer, *fakeRaft)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p, l, _ := setUpProposer(t, propose.DefaultConfig())
		l.isWaitingForNetwork.Store(true)
		f(t, p, l)
	})
}

// failAtCleanup lets the proposer exit even if the test leaves e in flight.
func failAtCleanup(t *testing.T, e *proposedEntry) *proposedEntry {
	t.Helper()
	t.Cleanup(func() { e.complete(nil, 0, 0, raftwire.ErrUnknownOutcome) })
	return e
}

// collectEntries returns the entries that are proposed until the proposer has been idle for 100 ms.
func collectEntries(t *testing.T, l *fakeRaft) (entries []*proposedEntry) {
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
	withDistantFollowers(t, func(t *testing.T, p *propose.Proposer, l *fakeRaft) {
		first := submitTicks(t, p, 1)[0]
		entries := collectEntries(t, l)
		second := submitTicks(t, p, 1)[0]
		entries = append(entries, collectEntries(t, l)...)
		require.Len(t, entries, 2)
		assert.Less(t, entries[0].Time, entries[1].Time)

		entries[1].complete(nil, 0, 0, raftwire.ErrUnknownOutcome)
		synctest.Wait()
		require.Empty(t, second)
		l.commit(entries[0], leaderTerm)
		require.NoError(t, (<-first).err)
		require.ErrorIs(t, (<-second).err, propose.ErrUnknownOutcome)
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
			withDistantFollowers(t, func(t *testing.T, p *propose.Proposer, l *fakeRaft) {
				ctx, cancel := context.WithCancel(t.Context())
				var entries []*proposedEntry
				for range c.limit {
					require.NoError(t, p.Submit(ctx, propose.Caller{Principal: "p"}, c.command, make(outcomeWaiter, 1)))
					entries = append(entries, failAtCleanup(t, <-l.entries))
				}
				last := make(outcomeWaiter, 1)
				require.NoError(t, p.Submit(ctx, propose.Caller{Principal: "p"}, c.command, last))
				require.Empty(t, collectEntries(t, l))

				cancel()
				expiry := &engine.ExpireSession{Term: leaderTerm, Session: 1}
				require.NoError(t, p.SubmitInternal(expiry, make(outcomeWaiter, 1)))
				l.commit(entries[0], leaderTerm)
				assert.Equal(t, []engine.Command{expiry}, collectEntries(t, l)[0].Commands)
				require.ErrorIs(t, (<-last).err, propose.ErrNotProposed)
			})
		})
	}
}

type revocableCredential struct{ atomic.Bool }

func (r *revocableCredential) IsRevoked() bool { return r.Load() }

func TestNoEntryOverlapsWithACLChange(t *testing.T) {
	withDistantFollowers(t, func(t *testing.T, p *propose.Proposer, l *fakeRaft) {
		require.NoError(t, p.Submit(t.Context(), propose.Caller{Principal: "operator"}, &engine.SetACL{}, make(outcomeWaiter, 1)))
		credential, done := new(revocableCredential), make(outcomeWaiter, 1)
		require.NoError(t, p.Submit(t.Context(), propose.Caller{Principal: "p", RevocationChecker: credential}, &engine.Tick{}, done))
		entries := collectEntries(t, l)
		require.Len(t, entries, 1)
		credential.Store(true)
		l.commit(entries[0], leaderTerm)
		require.ErrorIs(t, (<-done).err, propose.ErrNotProposed)
	})
}
