package engine

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// searchesLong skips a test with -short: it takes long, and has a single goroutine, so the race detector would find nothing.
func searchesLong(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
}

// Every state that a log can produce satisfies the invariants, and the random worlds make
// everything happen.
func TestProp_InvariantsHoldWhateverHappens(t *testing.T) {
	searchesLong(t)
	happened := map[string]int{}
	round := 0
	draw := func(t *rapid.T) {
		// With a fixed seed, every round would draw the same worlds.
		for range round {
			rapid.Uint64().Draw(t, "skipped")
		}
		limits := smallLimits()
		limits.DuePerEntry = rapid.SampledFrom([]uint32{1, 2, 100}).Draw(t, "due per entry")
		limits.FreedPerEntry = rapid.SampledFrom([]uint32{1, 3, 100}).Draw(t, "freed per entry")
		w := newWorld(limits)
		w.federated = round%4 == 3
		e := New(Config{Epoch: 1, Limits: limits})
		for range 1 + pick(t, 300, "entries") {
			entry := w.entry(t, 1+pick(t, 3, "commands"))
			w.apply(entry)
			got := e.Apply(entry)
			require.NoError(t, e.CheckInvariants())
			noDeadlockStands(t, e)
			count(happened, got)
		}
	}
	// Rounds continue until every rare event has happened, because a world without an event does
	// not test it.
	const atLeast, atMost = 8, 100
	for ; round < atLeast || round < atMost && len(neverHappened(happened)) > 0; round++ {
		rapid.Check(t, draw)
	}
	require.Empty(t, neverHappened(happened))
}

func neverHappened(happened map[string]int) (missing []string) {
	want := func(what string) {
		if happened[what] == 0 {
			missing = append(missing, what)
		}
	}
	for _, name := range slices.Concat(eventKindNames[:], endReasonNames[:]) {
		if name != "" {
			want(name)
		}
	}
	for _, name := range reasonNames {
		if name != "" {
			want("rejected " + name)
		}
	}
	for o := NeverExecuted; o <= WasLost; o++ {
		want("cancelled " + o.String())
	}
	return missing
}

// noDeadlockStands checks that no waiters are deadlocked under rules that detect deadlocks. It
// examines all waiters at once, unless a search is left for a later entry.
func noDeadlockStands(t require.TestingT, e *Engine) {
	if e.pendingChecks.Len() > 0 {
		return
	}
	for _, w := range e.waiting.All() {
		if s, _ := e.sessions.Get(w.session); e.rulesOf(w.path()).Scheme != Detect || !e.fit(s, w) {
			continue
		}
		newest := true
		e.searchSteps = SearchStepsPerEntry
		g := e.graphOf(w)
		g.serve()
		cycle := g.cycle(true)
		for _, k := range cycle {
			other := g.nodes[g.edges[k].from].waiter
			newest = newest && (other == nil || other.id <= w.id)
		}
		require.True(t, len(cycle) == 0 || !newest, "waiter %d closed a cycle of %d, and nobody broke it", w.id, len(cycle))
	}
}

// count counts the events and answers of an entry.
func count(happened map[string]int, out Outcome) {
	for _, ev := range out.Events {
		happened[ev.Kind.String()]++
		if ev.Reason != 0 {
			happened[ev.Reason.String()]++
		}
	}
	for _, r := range out.Results {
		switch r := r.(type) {
		case *Rejected:
			happened["rejected "+r.Reason.String()]++
		case *Cancelled:
			happened["cancelled "+r.Outcome.String()]++
		}
	}
}

func replay(log []Entry, limits Limits) *Engine {
	e := New(Config{Epoch: 1, Limits: limits})
	for _, entry := range log {
		e.Apply(entry)
	}
	return e
}

// Two replicas that apply one log have equal digests after each entry. It does not matter how often
// the digest of either is computed, or that one of them restarts from the encoded log.
func TestProp_ReplayGivesSameDigest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(smallLimits())
		log := w.log(t, 1+pick(t, 60, "entries"), 3)
		first, second := New(Config{Epoch: 1, Limits: w.limits}), New(Config{Epoch: 1, Limits: w.limits})
		for _, entry := range log {
			batch, err := DecodeBatch(AppendBatch(nil, entry.Batch))
			require.NoError(t, err)
			require.Equal(t, entry.Batch, batch)
			first.Apply(entry)
			second.Apply(Entry{Index: entry.Index, Term: entry.Term, Batch: batch})
			if rapid.Bool().Draw(t, "ask") {
				require.Equal(t, first.Digest(), second.Digest())
			}
			if rapid.IntRange(0, 3).Draw(t, "view") == 0 {
				second.View() // taking a view changes nothing
			}
		}
		require.Equal(t, first.Digest(), second.Digest())
		require.Equal(t, snapshot(t, first), snapshot(t, second))
	})
}

func TestProp_SnapshotRestoreIsIdentity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(smallLimits())
		log := w.log(t, 1+pick(t, 60, "entries"), 3)
		cut := rapid.IntRange(0, len(log)).Draw(t, "cut")
		whole := replay(log[:cut], w.limits)
		data := snapshot(t, whole)
		restored, err := Restore(bytes.NewReader(data), Config{Epoch: 1, Limits: w.limits})
		require.NoError(t, err)
		require.Equal(t, whole.Digest(), restored.Digest())
		require.True(t, bytes.Equal(data, snapshot(t, restored)))
		for _, entry := range log[cut:] {
			want, got := whole.Apply(entry), restored.Apply(entry)
			require.Equal(t, want, got)
			require.Equal(t, whole.Digest(), restored.Digest())
		}
		require.NoError(t, restored.CheckInvariants())
	})
}

// unplaced removes positions, which depend on how commands are split into entries.
func unplaced(t require.TestingT, out Outcome) (lines []string) {
	for _, r := range out.Results {
		switch r := r.(type) {
		case *Granted:
			c := *r
			c.Position, c.Grant.Since = Position{}, Position{}
			lines = append(lines, fmt.Sprintf("%+v", &c))
		case *Rejected:
			c := *r
			c.Position = Position{}
			if c.Holder != nil {
				holder := *c.Holder
				holder.Since, c.Holder = Position{}, &holder
			}
			lines = append(lines, fmt.Sprintf("%+v", &c))
		default:
			lines = append(lines, fmt.Sprint(r)) // prints no position
		}
	}
	for _, ev := range out.Events {
		ev.Position = Position{}
		lines = append(lines, ev.String())
	}
	return lines
}

// The way in which the proposer splits commands into entries makes no difference, as long as no
// budget runs out.
func TestProp_BatchingChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.DuePerEntry, limits.FreedPerEntry = 1000, 1000
		w := newWorld(limits)
		together, apart := New(Config{Epoch: 1, Limits: limits}), New(Config{Epoch: 1, Limits: limits})
		for range 1 + pick(t, 30, "entries") {
			entry := w.entry(t, 1+pick(t, 8, "commands"))
			for _, c := range entry.Commands {
				switch c.(type) {
				case *Acquire, *Release, *Cancel, *Convert, *Extend, *SetValue, *SetRules, *EndSession, *Revoke, *RevocationSeen:
					if seen := &c.header().SeenThrough; seen.N == 1<<31 {
						seen.Index = 1 << 60 // positions differ, so acknowledge either everything
					} else {
						*seen = Position{} // or nothing
					}
				}
			}
			w.apply(entry)
			want := together.Apply(entry)
			var got Outcome
			for _, c := range entry.Commands {
				one := apart.Apply(Entry{Index: apart.Index() + 1, Term: entry.Term, Batch: Batch{Time: entry.Time, Commands: []Command{c}}})
				got.Results = append(got.Results, one.Results...)
				got.Events = append(got.Events, one.Events...)
			}
			require.Equal(t, unplaced(t, want), unplaced(t, got))
			require.Equal(t, together.Counts(), apart.Counts())
		}
	})
}

// A request that is repeated at once gets the same response again and changes nothing.
func TestProp_RetriesChangeNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.DuePerEntry, limits.FreedPerEntry = 1000, 1000
		w := newWorld(limits)
		e := New(Config{Epoch: 1, Limits: limits})
		for range 1 + pick(t, 80, "entries") {
			entry := w.entry(t, 1)
			entry.Index = max(entry.Index, e.Index()+1)
			w.apply(entry)
			first := e.Apply(entry)
			before := without(e)
			entry.Index++
			w.index++
			again := e.Apply(entry)
			if _, isEnd := entry.Commands[0].(*EndSession); isEnd {
				continue // an ended session cannot answer a retry
			}
			switch entry.Commands[0].(type) {
			case *BecomeLeader, *Tick, *Unresponsive, *Alive, *ExpireSession, *RaiseClusterVersion:
				continue // these do not come from clients, and a leader does not repeat them
			}
			require.Empty(t, again.Events)
			require.True(t, bytes.Equal(before, without(e)), "the state has changed")
			r, rejected := first.Results[0].(*Rejected)
			if keys, is := again.Results[0].(*Keys); is && rejected && !keys.Changed {
				continue // a receipt says only that nothing has changed
			}
			if c, is := entry.Commands[0].(*ChangeKeys); is {
				if _, kept := e.receiptOf(c.SecretHash); !kept {
					continue // memory is full
				}
			}
			if rejected && entry.Commands[0].Kind() == KindAcquireLease {
				same := again.Results[0].(*Rejected)
				require.Equal(t, []any{r.Reason, r.Cause}, []any{same.Reason, same.Cause})
				continue // a receipt keeps no more
			}
			require.Equal(t, unplaced(t, Outcome{Results: first.Results}), unplaced(t, Outcome{Results: again.Results}))
		}
	})
}

// without returns the canonical state without the index.
func without(e *Engine) []byte {
	st := e.state
	st.index = 0
	var b bytes.Buffer
	_ = (&View{state: st}).WriteSnapshot(&b)
	return b.Bytes()
}

// A view that is written later, after the engine has continued, gives the same bytes as if it had
// been written at once. This also holds if another goroutine writes it meanwhile.
func TestProp_ViewsStandStill(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(smallLimits())
		e := New(Config{Epoch: 1, Limits: w.limits})
		type seen struct {
			view  *View
			bytes []byte
			later chan []byte
		}
		var views []seen
		for _, entry := range w.log(t, 1+pick(t, 60, "entries"), 3) {
			e.Apply(entry)
			switch rapid.IntRange(0, 3).Draw(t, "look") {
			case 0:
				views = append(views, seen{view: e.View(), bytes: snapshot(t, e)})
			case 1:
				s := seen{bytes: snapshot(t, e), later: make(chan []byte, 1)}
				view := e.View()
				go func() {
					var b bytes.Buffer
					_ = view.WriteSnapshot(&b)
					s.later <- b.Bytes()
				}()
				views = append(views, s)
			case 2:
				e.Digest()
			}
		}
		for _, v := range views {
			if v.later != nil {
				require.Equal(t, v.bytes, <-v.later)
				continue
			}
			var b bytes.Buffer
			require.NoError(t, v.view.WriteSnapshot(&b))
			require.Equal(t, v.bytes, b.Bytes())
		}
	})
}
