package engine

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine/authz"
)

// newTakeCommand returns the nth request to a limiter that allows one permit per second.
func newTakeCommand(n int, path string, wait WaitTimeout) *TakePermits {
	return &TakePermits{
		Principal: "p", RequestHash: testHash(n), Wait: wait, Limits: []RateLimit{{Path: path, Rate: 1, Period: time.Second, Burst: 1, Cost: 1}},
	}
}

func runIDAtMinute(n int) string { return time.Unix(int64(n)*60, 0).UTC().Format(time.RFC3339) }

// recordCommands creates rate limiters, runs and a floor, given an exclusive grant on /a with token 1.
func recordCommands(principal string) []Command {
	commands := []Command{newTakeCommand(1, "/a", NoWait), newTakeCommand(2, "/a", WaitForever)}
	for i := range 4 {
		commands = append(commands,
			&StartRun{Principal: principal, Path: "/a", ID: runIDAtMinute(i), Token: 1, RetentionMs: 60_000},
			&FinishRun{Principal: principal, Path: "/a", ID: runIDAtMinute(i), Outcome: RunFailed})
	}
	return append(commands, &StartRun{Principal: principal, Path: "/a", ID: "name", Token: 1})
}

func newEngineWithRecords() *Engine {
	e := New(Config{Epoch: 1, Limits: smallLimits()})
	commands := []Command{newOpenCommand(1), &Acquire{Request: Request{Session: 1, Sequence: 1}, Owner: 1, Path: "/a", Mode: Exclusive}}
	commands = append(commands, recordCommands("p")...)
	commands = append(commands, // leave a RecordFloor
		&Acquire{Request: Request{Session: 1, Sequence: 2}, Owner: 1, Path: "/b", Mode: Exclusive},
		&StartRun{Principal: "p", Path: "/b", ID: runIDAtMinute(1), Token: 2},
		&FinishRun{Principal: "p", Path: "/b", ID: runIDAtMinute(1), Outcome: RunSucceeded},
		&DeleteRun{Principal: "p", Path: "/b", ID: runIDAtMinute(1), Prune: true})
	e.Apply(Entry{Index: 1, Term: 1, Batch: Batch{Time: 1, Commands: commands}})
	return e
}

func (lg *logGenerator) randomRecordCommand(t *rapid.T) Command {
	path := randomElement(t, generatedPaths, "path")
	id := randomElement(t, []string{runIDAtMinute(2), runIDAtMinute(1), "name", runIDAtMinute(3)}, "run")
	runs := slices.Collect(lg.engine.View().Unfiltered().Runs("/", "", ""))
	grants := slices.DeleteFunc(lg.grants(), func(g Grant) bool { return g.Mode != Exclusive })
	switch kind := randomInt(t, 10, "record command"); {
	case kind < 4 && len(grants) > 0:
		g := randomElement(t, grants, "grant")
		return &StartRun{
			Principal: "p", Path: g.Path, ID: id, Token: g.Token, NonceHash: fmt.Sprint(g.Token),
			Retry: kind == 1, Rerun: kind == 2, RetentionMs: randomElement(t, []uint64{1000, 0, 20_000}, "retention"),
		}
	case kind < 6 && len(runs) > 0:
		r, outcome := randomElement(t, runs, "run"), randomElement(t, []RunState{RunSucceeded, RunFailed}, "outcome")
		return &FinishRun{Principal: "p", Path: r.Path, ID: r.ID, NonceHash: fmt.Sprint(r.Token), Outcome: outcome}
	case kind < 7 && len(runs) > 0:
		r := randomElement(t, runs, "run")
		return &DeleteRun{
			Principal: "p", Path: r.Path, ID: r.ID, Token: r.Token + Token(randomInt(t, 2, "wrong")), Prune: randomInt(t, 3, "prune") == 0,
		}
	case kind == 7:
		return &ResetLimiter{Principal: "q", RequestHash: testHash(len(lg.sentCommands)), Path: path, PeriodMs: 1000}
	}
	c := newTakeCommand(len(lg.sentCommands), path, randomElement(t, []WaitTimeout{WaitForever, NoWait}, "wait"))
	c.Principal = randomElement(t, []string{"p", "q"}, "principal")
	c.Limits[0].Period = 5 * lg.randomDuration(t)
	if randomInt(t, 3, "several") == 0 {
		c.Limits = append(c.Limits, RateLimit{Path: "/c", Key: "k", Rate: 3, Period: time.Minute, Burst: 3, Cost: 2})
	}
	return c
}

func TestLimitRateWaiters(t *testing.T) {
	for locks, slots := range map[uint32]int{1: 8, DefaultLimits().Locks: MaxRateWaiters} {
		tr := newEngineFixture(t, func(l *Limits) { l.Locks = locks })
		tr.apply(newTakeCommand(0, "/a", NoWait))
		for i := range slots + 2 {
			require.True(t, tr.apply(newTakeCommand(i+1, "/a", WaitForever)).(*RateDecision).Queued)
		}
		require.EqualValues(t, slots, tr.Counts().RateWaiters)
		tr.applyAt(MaxPollInterval+PollGracePeriod, &Tick{Term: 1})
		require.Zero(t, tr.Counts().RateWaiters)
	}
}

func TestKeyFloodLeavesCapacityForLimitersWithoutKeys(t *testing.T) {
	for name, c := range map[string]struct {
		quota authz.Quota
		burst uint64
		wait  WaitTimeout
		// The flood uses a new key after this many requests.
		requestsPerKey int
	}{
		"principal quota": {quota: authz.Quota{Principal: "*", Limiters: 10}, burst: 1, requestsPerKey: 1},
		"namespace quota": {quota: authz.Quota{Namespace: "/a", Limiters: 20}, burst: 1, requestsPerKey: 1},
		"limiters":        {burst: 1, requestsPerKey: 1},
		"receipts":        {burst: 1000, requestsPerKey: 1000},
		"waiters":         {burst: 1, requestsPerKey: 1000, wait: WaitForever},
	} {
		t.Run(name, func(t *testing.T) {
			tr := newEngineFixture(t, func(l *Limits) { l.Locks = 400 })
			list := authz.ACL{Rules: []authz.Rule{
				{Principal: "p", Path: "/", Permissions: authz.Admin}, {Principal: "*", Path: "/a", Permissions: authz.Acquire},
			}}
			if !c.quota.IsEmpty() {
				list.Quotas = []authz.Quota{c.quota}
			}
			tr.requireAccepted(tr.apply(&SetACL{Request: tr.nextHeader(1), ACL: list}))
			sent := 0
			// take reports whether a request was allowed or got a place in the queue.
			take := func(principal, path, key string, burst uint64) bool {
				sent++
				request, before := newTakeCommand(sent, path, c.wait), tr.Counts()
				request.Principal, request.Limits[0].Key, request.Limits[0].Burst = principal, key, burst
				tr.Apply(Entry{Index: tr.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{request}}})
				return tr.Counts() != before
			}
			for _, principal := range []string{"a", "b", "p"} {
				for n := 0; take(principal, "/a/login", fmt.Sprint(principal, n/c.requestsPerKey), c.burst); n++ {
					require.Less(t, n, 1000)
				}
			}
			require.True(t, take("a", "/a/mail", "", 1))
			require.Equal(t, c.wait != NoWait, take("a", "/a/mail", "", 1))
			require.NoError(t, tr.CheckInvariants())
		})
	}
}

func TestLimitRateReceipts(t *testing.T) {
	tr := newEngineFixture(t, func(l *Limits) { l.Locks = 1 })
	for i := range int(tr.Limits().MaxRateReceipts()) {
		tr.requireAccepted(tr.apply(&ResetLimiter{Principal: "p", RequestHash: testHash(i + 1), Path: "/a", PeriodMs: 1000}))
	}
	tr.requireLimitRejection(limitRateReceipts, tr.apply(newTakeCommand(0, "/a", NoWait)))
	tr.requireAccepted(tr.apply(newLeaseCommand(1, "/a")))
	tr.requireAccepted(tr.applyAt(ReceiptRetention, newTakeCommand(0, "/a", NoWait)))
}

func TestScheduledRunHistorySize(t *testing.T) {
	require.Equal(t, 10_000, DefaultLimits().scheduledRunsToKeep(500_000))
	require.Equal(t, 1_000, DefaultLimits().scheduledRunsToKeep(500_001))
}

func TestScheduledRunsLeaveQuotaForNamedRuns(t *testing.T) {
	for _, quota := range []authz.Quota{{Principal: "a", Runs: 160}, {Namespace: "/a", Runs: 160}} {
		tr := newEngineFixture(t, nil)
		list := authz.ACL{Rules: []authz.Rule{
			{Principal: "p", Path: "/", Permissions: authz.Admin}, {Principal: "a", Path: "/a", Permissions: authz.Admin},
		}}
		list.Quotas = []authz.Quota{quota}
		tr.requireAccepted(tr.apply(&SetACL{Request: tr.nextHeader(1), ACL: list}))
		tr.requireAccepted(tr.apply(&Acquire{Request: tr.nextHeader(tr.openSessionAs("a")), Owner: 1, Path: "/a", Mode: Exclusive}))
		run := func(id string) Reason {
			if rejection, ok := tr.apply(&StartRun{Principal: "a", Path: "/a", ID: id, Token: 1}).(*Rejected); ok {
				return rejection.Reason
			}
			tr.requireAccepted(tr.apply(&FinishRun{Principal: "a", Path: "/a", ID: id, Outcome: RunSucceeded}))
			return 0
		}
		for i := range 200 {
			require.Zero(t, run(runIDAtMinute(i)), "minute %d", i)
		}
		for i := range 40 {
			require.Zero(t, run(fmt.Sprint("name", i)))
		}
		for i := 200; i < 220; i++ { // named runs use the capacity freed by eviction
			run(fmt.Sprint("name", i))
			run(fmt.Sprint("other", i))
			require.Zero(t, run(runIDAtMinute(i)), "minute %d", i)
		}
		require.Equal(t, ReasonQuota, run("new"))
		require.Equal(t, ReasonAlreadyRun, run("name0"))
		require.Equal(t, ReasonAlreadyRun, run(runIDAtMinute(120)))
		require.Equal(t, ReasonRunTooOld, run(runIDAtMinute(119)))
	}
}

func TestRecordFormatIsPinned(t *testing.T) {
	requireGoldenSnapshot(t, "testdata/snapshot_records", newEngineWithRecords())
}

func TestStartEpochKeepsRecordsAndDropsRateWaiters(t *testing.T) {
	e := newEngineWithRecords()
	want := e.Counts()
	require.EqualValues(t, 1, want.RateWaiters)
	want.RateWaiters = 0
	view, err := e.StartEpoch(2, 0, time.Time{})
	require.NoError(t, err)
	var data bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&data))
	e, err = Restore(&data, Config{})
	require.NoError(t, err)
	require.Equal(t, want, e.Counts())

	tr := &engineFixture{T: t, Engine: e}
	require.False(t, tr.apply(newTakeCommand(3, "/a", NoWait)).(*RateDecision).Allowed)
	tr.apply(&BecomeLeader{Node: "n1", Term: 1})
	tr.apply(&ExpireSession{Term: 1, Session: 1})
	require.Equal(t, RunUnfinished, e.View().Unfiltered().Run("/a", "name").State)
}
