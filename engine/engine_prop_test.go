package engine

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
	"lockstep/api/routes"
	"lockstep/engine/cow"
)

// skipIfShort skips a slow test under -short. These tests are single-threaded, so they gain nothing
// from the race detector.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
}

// Random logs must preserve all invariants and must cover every kind of event.
func TestProp_InvariantsHold(t *testing.T) {
	skipIfShort(t)
	happened := map[string]int{}
	round := 0
	draw := func(t *rapid.T) {
		// A fixed seed would otherwise generate the same logs in every round.
		for range round {
			rapid.Uint64().Draw(t, "skipped")
		}
		limits := smallLimits()
		limits.DeadlinesPerEntry = rapid.SampledFrom([]uint32{1, 2, 100}).Draw(t, "due per entry")
		limits.CleanupsPerEntry = rapid.SampledFrom([]uint32{1, 3, 100}).Draw(t, "freed per entry")
		w := newLogGenerator(limits)
		w.routingEnabled = round%4 == 3
		e := New(Config{Epoch: 1, Limits: limits})
		for range 1 + randomInt(t, 300, "entries") {
			entry := w.randomEntry(t, 1+randomInt(t, 3, "commands"))
			w.apply(entry)
			got := e.Apply(entry)
			require.NoError(t, e.CheckInvariants())
			requireNoDeadlock(t, e)
			tallyOutcomes(happened, got)
		}
	}
	// Keep running rounds until every rare event has been covered.
	const atLeast, atMost = 8, 100
	for ; round < atLeast || round < atMost && len(uncoveredOutcomes(happened)) > 0; round++ {
		rapid.Check(t, draw)
	}
	require.Empty(t, uncoveredOutcomes(happened))
}

func uncoveredOutcomes(happened map[string]int) (missing []string) {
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

// requireNoDeadlock checks that no deadlock remains where detection is on. It skips the check while
// searches are deferred.
func requireNoDeadlock(t require.TestingT, e *Engine) {
	if cow.Len(&e.deadlockChecks) > 0 {
		return
	}
	for _, w := range cow.All(&e.waitersByID) {
		if s, _ := cow.Get(&e.sessions, w.session); e.effectiveRules(w.firstPath()).DeadlockScheme != SchemeDetect ||
			!e.isEligibleForGrant(s, w) {
			continue
		}
		newest := true
		e.searchStepsLeft = SearchStepsPerEntry
		g := e.deadlockDetector.buildGraph(w)
		g.MarkGrantable()
		cycle := g.ShortestCycle(true /* isComplete */)
		for _, edge := range cycle {
			other := g.waiterByNode[edge.From]
			newest = newest && (other == nil || other.id <= w.id)
		}
		require.True(t, len(cycle) == 0 || !newest, "waiter %d closed a cycle of %d that was not broken", w.id, len(cycle))
	}
}

func tallyOutcomes(happened map[string]int, out ApplyResult) {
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

func replayLog(log []Entry, limits Limits) *Engine {
	e := New(Config{Epoch: 1, Limits: limits})
	for _, entry := range log {
		e.Apply(entry)
	}
	return e
}

// Replicas that apply the same log have the same digest after each entry, regardless of how often they
// compute it or whether they restart.
func TestProp_ReplayGivesSameDigest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newLogGenerator(smallLimits())
		log := w.generateLog(t, 1+randomInt(t, 60, "entries"), 3)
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
		require.Equal(t, encodeSnapshot(t, first), encodeSnapshot(t, second))
	})
}

func TestProp_SnapshotRestoreIsIdentity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newLogGenerator(smallLimits())
		log := w.generateLog(t, 1+randomInt(t, 60, "entries"), 3)
		cut := rapid.IntRange(0, len(log)).Draw(t, "cut")
		whole := replayLog(log[:cut], w.limits)
		data := encodeSnapshot(t, whole)
		restored, err := Restore(bytes.NewReader(data), Config{Epoch: 1, Limits: w.limits})
		require.NoError(t, err)
		require.Equal(t, whole.Digest(), restored.Digest())
		require.True(t, bytes.Equal(data, encodeSnapshot(t, restored)))
		for _, entry := range log[cut:] {
			want, got := whole.Apply(entry), restored.Apply(entry)
			require.Equal(t, want, got)
			require.Equal(t, whole.Digest(), restored.Digest())
		}
		require.NoError(t, restored.CheckInvariants())
	})
}

// formatWithoutPositions formats an outcome without its log positions, which depend on how commands are batched.
func formatWithoutPositions(t require.TestingT, out ApplyResult) (lines []string) {
	for _, r := range out.Results {
		switch r := r.(type) {
		case *Granted:
			c := *r
			c.Position, c.Grant.GrantedPosition = Position{}, Position{}
			lines = append(lines, fmt.Sprintf("%+v", &c))
		case *Rejected:
			c := *r
			c.Position = Position{}
			if c.Holder != nil {
				holder := *c.Holder
				holder.GrantedPosition, c.Holder = Position{}, &holder
			}
			lines = append(lines, fmt.Sprintf("%+v", &c))
		default:
			lines = append(lines, fmt.Sprint(r)) // the string form omits the position
		}
	}
	for _, ev := range out.Events {
		ev.Position = Position{}
		lines = append(lines, ev.String())
	}
	return lines
}

// Results do not depend on how commands are batched, as long as no budget is exhausted.
func TestProp_ResultsIndependentOfBatching(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.DeadlinesPerEntry, limits.CleanupsPerEntry = 1000, 1000
		w := newLogGenerator(limits)
		together, apart := New(Config{Epoch: 1, Limits: limits}), New(Config{Epoch: 1, Limits: limits})
		for range 1 + randomInt(t, 30, "entries") {
			entry := w.randomEntry(t, 1+randomInt(t, 8, "commands"))
			for _, c := range entry.Commands {
				switch c.(type) {
				case *Acquire, *Release, *Cancel, *Convert, *Extend, *SetValue, *SetRules, *EndSession, *Revoke, *AckRevocation:
					if seen := &c.header().EventsSeenThrough; seen.Ordinal == 1<<31 {
						seen.Index = 1 << 60 // positions differ, so acknowledge either everything
					} else {
						*seen = Position{} // or nothing
					}
				}
			}
			w.apply(entry)
			want := together.Apply(entry)
			var got ApplyResult
			for _, c := range entry.Commands {
				one := apart.Apply(Entry{Index: apart.Index() + 1, Term: entry.Term, Batch: Batch{Time: entry.Time, Commands: []Command{c}}})
				got.Results = append(got.Results, one.Results...)
				got.Events = append(got.Events, one.Events...)
			}
			require.Equal(t, formatWithoutPositions(t, want), formatWithoutPositions(t, got))
			require.Equal(t, together.Counts(), apart.Counts())
		}
	})
}

// An immediate retry returns the same response and does not change the state.
func TestProp_RetriesAreIdempotent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.DeadlinesPerEntry, limits.CleanupsPerEntry = 1000, 1000
		w := newLogGenerator(limits)
		e := New(Config{Epoch: 1, Limits: limits})
		for range 1 + randomInt(t, 80, "entries") {
			entry := w.randomEntry(t, 1)
			entry.Index = max(entry.Index, e.Index()+1)
			w.apply(entry)
			first := e.Apply(entry)
			before := snapshotWithoutIndex(e)
			entry.Index++
			w.index++
			again := e.Apply(entry)
			if _, isEnd := entry.Commands[0].(*EndSession); isEnd {
				continue // ended sessions have no cached responses
			}
			switch entry.Commands[0].(type) {
			case *BecomeLeader, *Tick, *Unresponsive, *Alive, *ExpireSession, *RaiseClusterVersion:
				continue // leader commands are never retried
			}
			require.Empty(t, again.Events)
			require.True(t, bytes.Equal(before, snapshotWithoutIndex(e)), "the state has changed")
			r, rejected := first.Results[0].(*Rejected)
			if keys, ok := again.Results[0].(*Keys); ok && rejected && !keys.Changed {
				continue // the receipt only records that nothing changed
			}
			if c, ok := entry.Commands[0].(*ChangeKeys); ok {
				if _, kept := e.receiptStore.findReceipt(c.SecretHash); !kept {
					continue // memory is full
				}
			}
			if rejected && entry.Commands[0].Kind() == KindAcquireLease {
				same := again.Results[0].(*Rejected)
				require.Equal(t, []any{r.Reason, r.Cause}, []any{same.Reason, same.Cause})
				continue // receipts do not store the remaining fields
			}
			require.Equal(t, formatWithoutPositions(t, ApplyResult{Results: first.Results}),
				formatWithoutPositions(t, ApplyResult{Results: again.Results}))
		}
	})
}

func snapshotWithoutIndex(e *Engine) []byte {
	st := e.state
	st.appliedIndex = 0
	var b bytes.Buffer
	_ = (&View{state: st}).WriteSnapshot(&b)
	return b.Bytes()
}

// A view produces the same snapshot whether it is written immediately, later, or concurrently with Apply.
func TestProp_ViewsAreImmutable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newLogGenerator(smallLimits())
		e := New(Config{Epoch: 1, Limits: w.limits})
		type seen struct {
			view  *View
			bytes []byte
			later chan []byte
		}
		var views []seen
		for _, entry := range w.generateLog(t, 1+randomInt(t, 60, "entries"), 3) {
			e.Apply(entry)
			switch rapid.IntRange(0, 3).Draw(t, "look") {
			case 0:
				views = append(views, seen{view: e.View(), bytes: encodeSnapshot(t, e)})
			case 1:
				s := seen{bytes: encodeSnapshot(t, e), later: make(chan []byte, 1)}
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

// randomRoutingCommand generates a routing command. It also transfers busy ranges, because Apply must tolerate
// any log contents.
func (lg *logGenerator) randomRoutingCommand(t *rapid.T) Command {
	header, table, last := lg.randomHeader(t), lg.engine.Routes(), lg.engine.LastToken()
	path := randomElement(t, generatedPaths, "path")
	r := routes.Range{Prefix: randomElement(t, []string{routes.Root, lockpath.Namespace(path)}, "prefix")}
	if table != nil && table.Routes.IsSpread(r.Prefix) {
		r.FirstSlot, r.SlotCount = routes.SlotForPath(path), 1
	}
	switch kind := randomInt(t, 10, "step"); {
	case table == nil:
		return &InitRoutes{Request: header, Federation: "f", Cluster: "here"}
	case len(table.Clusters) == 1:
		return &SetClusters{Request: header, Federation: "f", Clusters: routes.Clusters{{Name: "there"}}}
	case kind < 4:
		return &Drain{Request: header, Range: r, TargetCluster: "there", Timeout: MaxDrainTimeout, Writable: kind < 2}
	case kind < 6:
		return &TransferRange{Request: header, DrainNumber: lg.engine.ActiveDrain().DrainNumber}
	case kind < 7:
		return &SpreadNamespace{Request: header, Path: "/a"}
	case kind < 8:
		value := randomElement(t, []CopiedValue{{Path: path}, {Path: path, Data: "12345", Version: Version(last + 2), Principal: "r"}}, "value")
		return &CopyValues{Request: header, Range: r, FencingNumber: last, Values: []CopiedValue{value}}
	}
	back := *table
	back.Routes = table.Routes.WithRoute(routes.Route{Range: r, Cluster: "here", Version: uint64(last + 5)})
	return &SetRoutes{Request: header, Table: back}
}

// CheckTransferRange validates transfers against a stale view, so an idle range must not change
// once it is read-only.
func TestProp_FrozenIdleRangeIsImmutable(t *testing.T) {
	compared := 0
	rapid.Check(t, func(t *rapid.T) {
		w := newLogGenerator(smallLimits())
		w.routingEnabled = true
		for range 200 {
			before := w.engine.View()
			w.apply(w.randomEntry(t, 1))
			d := before.ActiveDrain()
			if d.DrainNumber == 0 || d.DrainNumber != w.engine.ActiveDrain().DrainNumber || before.SummarizeRange(d.Range).BusyLocks > 0 {
				continue
			}
			after := w.engine.View().SummarizeRange(d.Range)
			require.Zero(t, after.BusyLocks)
			if !d.Writable {
				require.Equal(t, before.SummarizeRange(d.Range).Digest, after.Digest)
				compared++
			}
		}
		restored, err := Restore(bytes.NewReader(encodeSnapshot(t, w.engine)), Config{})
		require.NoError(t, err)
		require.Equal(t, w.engine.Digest(), restored.Digest())
	})
	require.Positive(t, compared)
}
