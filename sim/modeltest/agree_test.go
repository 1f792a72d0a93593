package modeltest

import (
	"bytes"
	"encoding"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/sim/historyconv"
)

func TestProp_ModelMatchesEngine(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	coverage := make(map[string]int)
	for seed := range uint64(400) {
		checkModelMatchesEngine(t, seed, commandMix{}, coverage)
	}
	checkModelMatchesEngine(t, 1977, commandMix{}, coverage) // has a wait cycle through a namespace without deadlock detection
	// Kind values are not contiguous, so skip the unnamed ones.
	for k := history.ChangeLeadershipBegan; k != 0; k++ {
		elsewhere := k == history.ChangeACLSet || k == history.ChangeRoutesSet
		require.True(t, isUnnamedEnumValue(k) || elsewhere || coverage[k.String()] > 0, "no %v in all the worlds", k)
	}
	for r := history.ReasonSessionUnknown; r != 0; r++ {
		require.True(t, isUnnamedEnumValue(r) || r >= history.ReasonForbidden || coverage[r.String()] > 0, "nothing was rejected for %v", r)
	}
	for r := history.ReasonDeadlock; r <= history.ReasonNamespaceOnlyRule; r++ {
		require.Positive(t, coverage[r.String()], "nothing was rejected for %v", r)
	}
	require.Positive(t, coverage[history.ChangeRulesSet.String()])
	require.Positive(t, coverage["epoch"])
	require.Positive(t, coverage["revoking for wounded"], "no older owner wounded a younger one")
	require.Positive(t, coverage["wait-ended for wounded"], "no younger owner lost its place")
	for o := history.CancelNeverExecuted; o <= history.CancelWasLost; o++ {
		require.Positive(t, coverage[o.String()], "no cancellation came out as %v", o)
	}
}

func isUnnamedEnumValue(v encoding.TextMarshaler) bool {
	_, err := v.MarshalText()
	return err != nil
}

func randomLimits(rng *rand.Rand) (engine.Limits, history.Limits) {
	l := engine.DefaultLimits()
	if rng.IntN(2) == 0 {
		l = engine.Limits{
			Sessions: 1 + rng.Uint32N(6), Locks: 1 + rng.Uint32N(6), RequestsPerLock: 1 + rng.Uint32N(6),
			LocksPerSession: 1 + rng.Uint32N(6), WaitsPerSession: 1 + rng.Uint32N(4),
			DeadlinesPerEntry: 1 + rng.Uint32N(3), CleanupsPerEntry: 1 + rng.Uint32N(3), ValueBytes: 1 + rng.Uint32N(12),
		}
	}
	if rng.IntN(2) == 0 {
		l.WorkPerEntry = 8 + rng.Uint32N(24)
	}
	return l, toHistoryLimits(l)
}

func toHistoryLimits(l engine.Limits) history.Limits {
	return history.Limits{
		Sessions: l.Sessions, Locks: l.Locks, RequestsPerLock: l.RequestsPerLock,
		LocksPerSession: l.LocksPerSession, WaitsPerSession: l.WaitsPerSession,
		DeadlinesPerEntry: l.DeadlinesPerEntry, CleanupsPerEntry: l.CleanupsPerEntry, ValueBytes: l.ValueBytes, WorkPerEntry: l.WorkPerEntry,
		DeferDeadlockSearch: l.DeferDeadlockSearch,
	}
}

// commandMix controls how often optional commands are generated. A value of n means one in n, and 0
// disables that kind.
type commandMix struct {
	aclOneIn, leaseOneIn, keyOneIn, rangeMoveOneIn int
	// recordOneIn controls how often rate limit and run-once commands are generated.
	recordOneIn int
	// lowMemory makes clients hoard locks under a memory limit that one principal can exhaust.
	lowMemory bool
	// onlyDrainCommands restricts range moves to the commands that drainCommand generates, so that
	// wait queues can build up.
	onlyDrainCommands bool
}

// checkModelMatchesEngine applies a random log to both the engine and the model, and checks that
// they behave the same.
func checkModelMatchesEngine(t *testing.T, seed uint64, mix commandMix, coverage map[string]int) {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 1))
	limits, modelLimits := randomLimits(rng)
	limits.DeferDeadlockSearch, modelLimits.DeferDeadlockSearch = seed%3 == 0, seed%3 == 0
	e := engine.New(engine.Config{Limits: limits, Epoch: 1})
	m := model.New(modelLimits)
	g := newLogGenerator(rng)
	epochRNG := rand.New(rand.NewPCG(seed, 2)) // a separate stream keeps the generated logs stable
	g.aclOneIn, g.leaseOneIn, g.exhaustResources = mix.aclOneIn, mix.leaseOneIn, mix.lowMemory || mix.aclOneIn > 0 && seed%5 == 2
	if g.exhaustResources {
		limits.Sessions, limits.Locks, limits.RequestsPerLock, limits.LocksPerSession, limits.WaitsPerSession = 16, 32, 64, 64, 64
		limits.ValueBytes = 128
		if mix.lowMemory {
			limits.Locks = 16 // this also lowers the memory limit
		}
		modelLimits = toHistoryLimits(limits)
		e, m = engine.New(engine.Config{Limits: limits, Epoch: 1}), model.New(modelLimits)
	}
	g.keyOneIn, g.keyState = mix.keyOneIn, m.KeyState
	g.recordOneIn, g.currentEngine = mix.recordOneIn, func() *engine.Engine { return e }
	if mix.rangeMoveOneIn > 0 {
		g.enableFederation(mix.rangeMoveOneIn)
		g.onlyDrainCommands = mix.onlyDrainCommands
	}
	for index := uint64(1); index < 400; index++ {
		entry := g.nextEntry(index)
		out := e.Apply(entry)
		modelEntry := history.Entry{Index: entry.Index, Term: entry.Term, Time: time.Duration(entry.Time)}
		for _, c := range entry.Commands {
			modelEntry.Commands = append(modelEntry.Commands, historyconv.Convert[history.Command](c))
		}
		results, changes := m.Apply(modelEntry)
		where := func(what string, i int) string {
			s := fmt.Sprintf("seed %d entry %d %s %d", seed, index, what, i)
			if what == "answer" {
				s += fmt.Sprintf("\ncommand %+v\nlimits %+v", modelEntry.Commands[i], limits)
			}
			return s
		}
		for i, r := range out.Results {
			want := historyconv.Convert[history.Result](r)
			want.Detail = "" // the model does not produce error messages
			want.Links, results[i].Links = history.DeadlockVictim(want.Links), history.DeadlockVictim(results[i].Links)
			if want != results[i] {
				require.Equal(t, want, results[i], where("answer", i))
			}
			coverage[modelEntry.Commands[i].Kind.String()+" "+want.Kind.String()]++
			if results[i].Reason != 0 {
				coverage[modelEntry.Commands[i].Kind.String()+" "+want.Reason.String()]++
				coverage[results[i].Reason.String()]++
				coverage["limit "+want.Limit]++
				coverage[fmt.Sprintf("quota %d %s", want.Quota, want.Limit)]++
				coverage["permission "+want.Permission+" at "+want.Path]++
				coverage["lease ended for "+want.EndReason.String()]++
			}
			if results[i].Outcome != 0 {
				coverage[results[i].Outcome.String()]++
			}
		}
		for i := range max(len(out.Events), len(changes)) {
			if i >= len(out.Events) || i >= len(changes) || historyconv.Convert[history.Change](out.Events[i]) != changes[i] {
				require.Equal(t, historyconv.Convert[[]history.Change](out.Events), changes, where("change", i))
			}
			coverage[changes[i].Kind.String()]++
			coverage[changes[i].Kind.String()+" for "+changes[i].Reason.String()]++
		}
		g.recordResults(entry.Commands, out.Results)
		g.recordEvents(out.Events)
		requireSameRoutes(t, where("table", 0), e, m)
		if mix.keyOneIn > 0 {
			requireSameDryRun(t, where("foresight", 0), g.changeKeys(pickOne(g, g.clients...)), e, m)
		}
		if rng.IntN(40) == 0 {
			e = roundTripSnapshot(t, e, limits)
		}
		if epochRNG.IntN(100) == 0 {
			epoch := max(e.Epoch(), engine.EpochOf(e.LastToken())) + 1 + epochRNG.Uint64N(3)
			restoredAtMs := g.randomRestoreTime(epochRNG)
			e = startNewEpoch(t, e, limits, epoch, time.UnixMilli(int64(restoredAtMs)))
			m.StartEpoch(history.Epoch{
				Number: epoch, FirstToken: uint64(engine.FirstToken(epoch)), MinLeaseHold: time.Second, RestoredAtMs: restoredAtMs,
			})
			requireSameReads(t, fmt.Sprintf("seed %d epoch %d", seed, epoch), epochRNG, e, m)
			coverage["epoch"]++
		}
		if rng.IntN(10) == 0 {
			require.NoError(t, e.CheckInvariants(), where("entry", 0))
			requireSameReads(t, fmt.Sprintf("seed %d entry %d", seed, index), rng, e, m)
		}
	}
}

// startNewEpoch returns the initial engine for a new epoch.
func startNewEpoch(t *testing.T, e *engine.Engine, limits engine.Limits, number uint64, restoredAt time.Time) *engine.Engine {
	t.Helper()
	_, err := e.StartEpoch(number, time.Second, restoredAt)
	require.NoError(t, err)
	return roundTripSnapshot(t, e, limits)
}

func roundTripSnapshot(t *testing.T, e *engine.Engine, limits engine.Limits) *engine.Engine {
	t.Helper()
	var snapshot bytes.Buffer
	require.NoError(t, e.View().WriteSnapshot(&snapshot))
	restored, err := engine.Restore(&snapshot, engine.Config{Limits: limits, Epoch: e.Epoch()})
	require.NoError(t, err)
	return restored
}

func requireSameReads(t *testing.T, where string, rng *rand.Rand, e *engine.Engine, m *model.Service) {
	t.Helper()
	v := e.View()
	requireSameFilteredViews(t, where, rng, v, m)
	prefixes := []string{"/", "/a", "/a/b", "/b", "/c"}
	prefix, after := prefixes[rng.IntN(len(prefixes))], prefixes[rng.IntN(len(prefixes))]
	if after == "/" {
		after = ""
	}
	var locks []history.Lock
	for l := range v.Locks(prefix, after) {
		locks = append(locks, historyconv.Convert[history.Lock](l))
	}
	modelLocks, _ := m.Locks(prefix, after, 0)
	require.Equal(t, locks, modelLocks, where)

	afterWaiter := uint64(rng.IntN(20))
	if after < prefix {
		afterWaiter = 0 // a waiter cursor requires a path cursor within the prefix
	}
	var waiters []history.Waiter
	for x := range v.Waiters(prefix, after, engine.WaiterID(afterWaiter)) {
		waiters = append(waiters, historyconv.Convert[history.Waiter](x))
	}
	modelWaiters, _ := m.Waiters(prefix, after, afterWaiter, 0)
	require.Equal(t, waiters, modelWaiters, where)

	var sessions []history.SessionInfo
	for s := range v.Sessions(0) {
		sessions = append(sessions, historyconv.Convert[history.SessionInfo](s))
		info, grants, waits, ended, found := m.Session(uint64(s.ID))
		require.True(t, found)
		require.Equal(t, historyconv.Convert[history.SessionInfo](s), info, where)
		require.Equal(t, historyconv.Convert[[]history.Grant](e.SessionGrants(s.ID)), grants, where)
		require.Equal(t, historyconv.Convert[[]history.Waiter](e.SessionWaiters(s.ID)), waits, where)
		require.Equal(t, historyconv.Convert[[]history.WaitOutcome](e.SessionWaitOutcomes(s.ID)),
			append([]history.WaitOutcome(nil), ended...), where)
	}
	modelSessions, _ := m.Sessions(0, 0)
	require.Equal(t, sessions, modelSessions, where)
	deadlocks, modelDeadlocks := historyconv.Convert[[]history.Deadlock](v.Deadlocks()), slices.Clone(m.Deadlocks())
	for _, all := range [][]history.Deadlock{deadlocks, modelDeadlocks} {
		for i := range all {
			all[i].Links = history.DeadlockVictim(all[i].Links)
		}
	}
	require.Equal(t, deadlocks, modelDeadlocks, where)
	for _, u := range e.Usages() {
		require.Equal(t, model.Usage{
			Sessions: int(u.Sessions), Waiters: int(u.Waiters), Locks: int(u.Grants + u.RequestedLocks + u.OrphanedLocks), Rules: int(u.Rules),
			MemoryBytes: u.MemoryBytes, ValueBytes: u.ValueBytes, Leases: int(u.Leases), Limiters: int(u.Limiters), Runs: int(u.Runs),
		}, m.Usage(u.Principal), "%s: %v", where, u)
	}
	c := e.Counts()
	require.Equal(t, []int{int(c.Sessions), int(c.Leases), int(c.LockRecords), int(c.Grants), int(c.Waiters)},
		[]int{m.Counts().Sessions, m.Counts().Leases, m.Counts().Locks, m.Counts().Grants, m.Counts().Waiters}, where)
}
