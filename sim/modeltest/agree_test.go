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
	happened := make(map[string]int)
	for seed := range uint64(400) {
		agree(t, seed, mix{}, happened)
	}
	agree(t, 1977, mix{}, happened) // has a wait cycle through a namespace without deadlock detection
	// Kind values are not contiguous, so skip the unnamed ones.
	for k := history.ChangeLeadershipBegan; k != 0; k++ {
		elsewhere := k == history.ChangeACLSet || k == history.ChangeRoutesSet
		require.True(t, unnamed(k) || elsewhere || happened[k.String()] > 0, "no %v in all the worlds", k)
	}
	for r := history.ReasonSessionUnknown; r != 0; r++ {
		require.True(t, unnamed(r) || r >= history.ReasonForbidden || happened[r.String()] > 0, "nothing was rejected for %v", r)
	}
	for r := history.ReasonDeadlock; r <= history.ReasonNamespaceOnlyRule; r++ {
		require.Positive(t, happened[r.String()], "nothing was rejected for %v", r)
	}
	require.Positive(t, happened[history.ChangeRulesSet.String()])
	require.Positive(t, happened["epoch"])
	require.Positive(t, happened["revoking for wounded"], "no older owner wounded a younger one")
	require.Positive(t, happened["wait-ended for wounded"], "no younger owner lost its place")
	for o := history.CancelNeverExecuted; o <= history.CancelWasLost; o++ {
		require.Positive(t, happened[o.String()], "no cancellation came out as %v", o)
	}
}

func unnamed(v encoding.TextMarshaler) bool {
	_, err := v.MarshalText()
	return err != nil
}

func limitsOf(rng *rand.Rand) (engine.Limits, history.Limits) {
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
	return l, historyLimits(l)
}

func historyLimits(l engine.Limits) history.Limits {
	return history.Limits{
		Sessions: l.Sessions, Locks: l.Locks, RequestsPerLock: l.RequestsPerLock,
		LocksPerSession: l.LocksPerSession, WaitsPerSession: l.WaitsPerSession,
		DeadlinesPerEntry: l.DeadlinesPerEntry, CleanupsPerEntry: l.CleanupsPerEntry, ValueBytes: l.ValueBytes, WorkPerEntry: l.WorkPerEntry,
		DeferDeadlockSearch: l.DeferDeadlockSearch,
	}
}

// mix controls how often optional commands are generated. A value of n means one in n, and 0 disables that kind.
type mix struct {
	acls, leases, keys, moves int
	// records controls how often rate limit and run-once commands are generated.
	records int
	// lowMemory makes clients hoard locks under a memory limit that one principal can exhaust.
	lowMemory bool
	// onlyDrains restricts range moves to the commands that drainStep generates, so that wait queues can build up.
	onlyDrains bool
}

// agree applies a random log to both the engine and the model, and checks that they behave the same.
func agree(t *testing.T, seed uint64, with mix, happened map[string]int) {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 1))
	limits, same := limitsOf(rng)
	limits.DeferDeadlockSearch, same.DeferDeadlockSearch = seed%3 == 0, seed%3 == 0
	e := engine.New(engine.Config{Limits: limits, Epoch: 1})
	m := model.New(same)
	w := newWorld(rng)
	renewals := rand.New(rand.NewPCG(seed, 2)) // a separate stream keeps the generated logs stable
	w.acls, w.leases, w.hoards = with.acls, with.leases, with.lowMemory || with.acls > 0 && seed%5 == 2
	if w.hoards {
		limits.Sessions, limits.Locks, limits.RequestsPerLock, limits.LocksPerSession, limits.WaitsPerSession = 16, 32, 64, 64, 64
		limits.ValueBytes = 128
		if with.lowMemory {
			limits.Locks = 16 // this also lowers the memory limit
		}
		same = historyLimits(limits)
		e, m = engine.New(engine.Config{Limits: limits, Epoch: 1}), model.New(same)
	}
	w.keys, w.key = with.keys, m.Key
	w.records, w.engine = with.records, func() *engine.Engine { return e }
	if with.moves > 0 {
		w.federate(with.moves)
		w.onlyDrains = with.onlyDrains
	}
	for index := uint64(1); index < 400; index++ {
		entry := w.entry(index)
		out := e.Apply(entry)
		n := history.Entry{Index: entry.Index, Term: entry.Term, Time: time.Duration(entry.Time)}
		for _, c := range entry.Commands {
			n.Commands = append(n.Commands, historyconv.To[history.Command](c))
		}
		results, changes := m.Apply(n)
		where := func(what string, i int) string {
			s := fmt.Sprintf("seed %d entry %d %s %d", seed, index, what, i)
			if what == "answer" {
				s += fmt.Sprintf("\ncommand %+v\nlimits %+v", n.Commands[i], limits)
			}
			return s
		}
		for i, r := range out.Results {
			want := historyconv.To[history.Result](r)
			want.Detail = "" // the model does not produce error messages
			want.Links, results[i].Links = history.DeadlockVictim(want.Links), history.DeadlockVictim(results[i].Links)
			if want != results[i] {
				require.Equal(t, want, results[i], where("answer", i))
			}
			happened[n.Commands[i].Kind.String()+" "+want.Kind.String()]++
			if results[i].Reason != 0 {
				happened[n.Commands[i].Kind.String()+" "+want.Reason.String()]++
				happened[results[i].Reason.String()]++
				happened["limit "+want.Limit]++
				happened[fmt.Sprintf("quota %d %s", want.Quota, want.Limit)]++
				happened["permission "+want.Permission+" at "+want.Path]++
				happened["lease ended for "+want.EndReason.String()]++
			}
			if results[i].Outcome != 0 {
				happened[results[i].Outcome.String()]++
			}
		}
		for i := range max(len(out.Events), len(changes)) {
			if i >= len(out.Events) || i >= len(changes) || historyconv.To[history.Change](out.Events[i]) != changes[i] {
				require.Equal(t, historyconv.To[[]history.Change](out.Events), changes, where("change", i))
			}
			happened[changes[i].Kind.String()]++
			happened[changes[i].Kind.String()+" for "+changes[i].Reason.String()]++
		}
		w.note(entry.Commands, out.Results)
		w.recordEvents(out.Events)
		routesAgree(t, where("table", 0), e, m)
		if with.keys > 0 {
			dryRunAgrees(t, where("foresight", 0), w.changeKeys(pick(w, w.people...)), e, m)
		}
		if rng.IntN(40) == 0 {
			e = restored(t, e, limits)
		}
		if renewals.IntN(100) == 0 {
			number := max(e.Epoch(), engine.EpochOf(e.LastToken())) + 1 + renewals.Uint64N(3)
			e = renewed(t, e, limits, number)
			m.Renew(history.Epoch{Number: number, FirstToken: uint64(engine.FirstToken(number)), MinLeaseHold: time.Second})
			readsAgree(t, fmt.Sprintf("seed %d epoch %d", seed, number), renewals, e, m)
			happened["epoch"]++
		}
		if rng.IntN(10) == 0 {
			require.NoError(t, e.CheckInvariants(), where("entry", 0))
			readsAgree(t, fmt.Sprintf("seed %d entry %d", seed, index), rng, e, m)
		}
	}
}

// renewed returns the initial engine for a new epoch.
func renewed(t *testing.T, e *engine.Engine, limits engine.Limits, number uint64) *engine.Engine {
	t.Helper()
	_, err := e.StartEpoch(number, time.Second)
	require.NoError(t, err)
	return restored(t, e, limits)
}

// restored round-trips the engine through a snapshot.
func restored(t *testing.T, e *engine.Engine, limits engine.Limits) *engine.Engine {
	t.Helper()
	var snapshot bytes.Buffer
	require.NoError(t, e.View().WriteSnapshot(&snapshot))
	again, err := engine.Restore(&snapshot, engine.Config{Limits: limits, Epoch: e.Epoch()})
	require.NoError(t, err)
	return again
}

func readsAgree(t *testing.T, where string, rng *rand.Rand, e *engine.Engine, m *model.Service) {
	t.Helper()
	v := e.View()
	filteredViewsAgree(t, where, rng, v, m)
	prefixes := []string{"/", "/a", "/a/b", "/b", "/c"}
	prefix, after := prefixes[rng.IntN(len(prefixes))], prefixes[rng.IntN(len(prefixes))]
	if after == "/" {
		after = ""
	}
	var locks []history.Lock
	for l := range v.Locks(prefix, after) {
		locks = append(locks, historyconv.To[history.Lock](l))
	}
	seen, _ := m.Locks(prefix, after, 0)
	require.Equal(t, locks, seen, where)

	afterWaiter := uint64(rng.IntN(20))
	if after < prefix {
		afterWaiter = 0 // a waiter cursor requires a path cursor within the prefix
	}
	var waiters []history.Waiter
	for x := range v.Waiters(prefix, after, engine.WaiterID(afterWaiter)) {
		waiters = append(waiters, historyconv.To[history.Waiter](x))
	}
	seenWaiters, _ := m.Waiters(prefix, after, afterWaiter, 0)
	require.Equal(t, waiters, seenWaiters, where)

	var sessions []history.SessionInfo
	for s := range v.Sessions(0) {
		sessions = append(sessions, historyconv.To[history.SessionInfo](s))
		info, grants, waits, ended, found := m.Session(uint64(s.ID))
		require.True(t, found)
		require.Equal(t, historyconv.To[history.SessionInfo](s), info, where)
		require.Equal(t, historyconv.To[[]history.Grant](e.SessionGrants(s.ID)), grants, where)
		require.Equal(t, historyconv.To[[]history.Waiter](e.SessionWaiters(s.ID)), waits, where)
		require.Equal(t, historyconv.To[[]history.WaitOutcome](e.SessionWaitOutcomes(s.ID)), append([]history.WaitOutcome(nil), ended...), where)
	}
	seenSessions, _ := m.Sessions(0, 0)
	require.Equal(t, sessions, seenSessions, where)
	deadlocks, seenDeadlocks := historyconv.To[[]history.Deadlock](v.Deadlocks()), slices.Clone(m.Deadlocks())
	for _, all := range [][]history.Deadlock{deadlocks, seenDeadlocks} {
		for i := range all {
			all[i].Links = history.DeadlockVictim(all[i].Links)
		}
	}
	require.Equal(t, deadlocks, seenDeadlocks, where)
	for _, u := range e.Usages() {
		require.Equal(t, model.Usage{
			Sessions: int(u.Sessions), Waiters: int(u.Waiters), Locks: int(u.Grants + u.RequestedLocks + u.OrphanedLocks), Rules: int(u.Rules),
			Memory: u.MemoryBytes, Values: u.ValueBytes, Leases: int(u.Leases), Limiters: int(u.Limiters), Runs: int(u.Runs),
		}, m.Usage(u.Principal), "%s: %v", where, u)
	}
	c := e.Counts()
	require.Equal(t, []int{int(c.Sessions), int(c.Leases), int(c.LockRecords), int(c.Grants), int(c.Waiters)},
		[]int{m.Counts().Sessions, m.Counts().Leases, m.Counts().Locks, m.Counts().Grants, m.Counts().Waiters}, where)
}
