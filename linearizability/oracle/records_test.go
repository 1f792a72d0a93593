package oracle_test

import (
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/linearizability/oracle"
)

// oracleScenario is a single-client history and the expected finding, if any.
type oracleScenario struct {
	name, wantFinding string
	recordEvents      func(p *testClient)
}

func checkScenarios(t *testing.T, o oracle.Oracle, setUp func(p *testClient), scenarios []oracleScenario) {
	t.Helper()
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			p := newHistoryBuilder(t).startClient("c1")
			setUp(p)
			s.recordEvents(p)
			if s.wantFinding == "" {
				p.requirePasses(o)
			} else {
				p.requireViolation(o, s.wantFinding)
			}
		})
	}
}

func (tc *testClient) recordSuccess(op uint64) {
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
}

func (tc *testClient) recordRejection(op uint64) {
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeRejected})
}

// callLimiters starts a call that requests each key's entire burst. The burst refills in two seconds.
func (tc *testClient) callLimiters(operation history.Operation, keys ...string) uint64 {
	var limits []history.RateLimit
	for _, key := range keys {
		limits = append(limits, history.RateLimit{Path: "/r", Key: key, Rate: 1, Period: time.Second, Burst: 2, Cost: 2})
	}
	return tc.recordCall(history.Call{Operation: operation, Limits: history.ListOf(limits...)})
}

func TestRateLimitDetectsViolations(t *testing.T) {
	take := func(p *testClient) { p.recordSuccess(p.callLimiters(history.OpTakePermits, "a")) }
	reset := func(p *testClient) uint64 { return p.callLimiters(history.OpResetLimiter, "a") }
	checkScenarios(t, oracle.RateLimit, take, []oracleScenario{
		{"refilled on a fast clock", "", func(p *testClient) { p.advanceTime(1985 * time.Millisecond); take(p) }},
		{"too early", "allows 4 permits", func(p *testClient) { p.advanceTime(1970 * time.Millisecond); take(p) }},
		{"idle time adds no burst", "allows 4 permits", func(p *testClient) { p.advanceTime(time.Hour); take(p); take(p) }},
		{"denied", "", func(p *testClient) { p.recordRejection(p.callLimiters(history.OpTakePermits, "a")) }},
		{"another key", "", func(p *testClient) { p.recordSuccess(p.callLimiters(history.OpTakePermits, "b")) }},
		{"a faster limit on the key", "allows 4 permits", func(p *testClient) {
			fast := history.RateLimit{Path: "/r", Key: "a", Rate: 1000, Period: time.Millisecond, Burst: 1000, Cost: 1}
			p.recordSuccess(p.recordCall(history.Call{Operation: history.OpTakePermits, Limits: history.ListOf(fast)}))
			take(p)
		}},
		{"second limit", `key "a"`, func(p *testClient) { p.recordSuccess(p.callLimiters(history.OpTakePermits, "b", "a")) }},
		{"reset", "", func(p *testClient) { p.recordSuccess(reset(p)); take(p) }},
		{"rejected reset", "allows 4 permits", func(p *testClient) { p.recordRejection(reset(p)); take(p) }},
		{"earlier reset", "allows 4 permits", func(p *testClient) { p.recordSuccess(reset(p)); p.advanceTime(time.Hour); take(p); take(p) }},
		{"data loss", "", func(p *testClient) { p.record(history.DataLoss{}); take(p) }},
		{"restore without loss", "allows 4 permits", func(p *testClient) { p.record(history.Epoch{}); take(p) }},
		{"slow response", "", func(p *testClient) {
			op := p.callLimiters(history.OpTakePermits, "a")
			p.advanceTime(4 * time.Second)
			take(p)
			p.recordSuccess(op)
		}},
		{"retry with a new ID", "new request ID", func(p *testClient) {
			p.sendRequest(history.Command{RequestID: "1"})
			p.sendRequest(history.Command{RequestID: "2"})
		}},
	})
}

func (tc *testClient) callRunOp(operation history.Operation, c history.Call) uint64 {
	c.Operation, c.Path = operation, "/job"
	return tc.recordCall(c)
}

// runJob records a call that runs its job, and returns the job's token.
func (tc *testClient) runJob(c history.Call, endJob, endCall func(op uint64)) uint64 {
	op := tc.callRunOp(history.OpRunOnce, c)
	endJob(tc.callRunOp(history.OpExecuteJob, history.Call{Token: op}))
	endCall(op)
	return op
}

func TestRunOnceDetectsViolations(t *testing.T) {
	type call = history.Call
	done, failed := call{Data: "done", TTL: time.Minute}, call{Data: "failed"}
	scheduled := call{Data: "2027-01-01T00:00:00Z", TTL: time.Minute}
	do := func(p *testClient, c call) uint64 { return p.runJob(c, p.recordSuccess, p.recordSuccess) }
	setUp := func(p *testClient) {
		do(p, done)
		do(p, scheduled)
		p.runJob(failed, p.recordRejection, p.recordRejection)
	}
	restoreAt := func(p *testClient, afterScheduled time.Duration) {
		p.record(history.DataLoss{})
		p.record(history.Epoch{RestoredAtMs: uint64(model.ParseScheduledTime(scheduled.Data).Add(afterScheduled).UnixMilli())})
	}
	checkScenarios(t, oracle.RunOnce, setUp, []oracleScenario{
		{"again", "runs twice", func(p *testClient) { do(p, done) }},
		{"again after a failure", "runs twice", func(p *testClient) { do(p, failed) }},
		{"retry", "", func(p *testClient) { do(p, call{Data: "failed", Retry: true}) }},
		{"retry of a success", "runs twice", func(p *testClient) { do(p, call{Data: "done", Retry: true}) }},
		{"rerun", "", func(p *testClient) { do(p, call{Data: "done", Rerun: true}) }},
		{"retry of a crashed rerun", "", func(p *testClient) {
			p.callRunOp(history.OpRunOnce, call{Data: "done", Rerun: true})
			do(p, call{Data: "done", Retry: true})
		}},
		{"deleted", "", func(p *testClient) { p.recordSuccess(p.callRunOp(history.OpDeleteRun, done)); do(p, done) }},
		{"deleted earlier", "runs twice", func(p *testClient) {
			p.recordSuccess(p.callRunOp(history.OpDeleteRun, done))
			do(p, done)
			do(p, done)
		}},
		{"rejected deletion", "runs twice", func(p *testClient) { p.recordRejection(p.callRunOp(history.OpDeleteRun, done)); do(p, done) }},
		{"expired", "", func(p *testClient) { p.advanceTime(time.Minute); do(p, done) }},
		{"expired scheduled time", "runs twice", func(p *testClient) { p.advanceTime(time.Hour); do(p, scheduled) }},
		{"data loss", "", func(p *testClient) { p.record(history.DataLoss{}); do(p, done) }},
		{"scheduled time after a wipe", "", func(p *testClient) { p.record(history.DataLoss{}); do(p, scheduled) }},
		{"named run after a restore", "", func(p *testClient) { restoreAt(p, 0); do(p, done) }},
		{"scheduled time after a restore", "runs twice", func(p *testClient) { restoreAt(p, -time.Minute); do(p, scheduled) }},
		{"retry after a restore", "", func(p *testClient) { restoreAt(p, 0); do(p, call{Data: scheduled.Data, Retry: true}) }},
		{"restore with a slow clock", "", func(p *testClient) { restoreAt(p, -2*time.Minute); do(p, scheduled) }},
		{"restore without loss", "runs twice", func(p *testClient) { p.record(history.Epoch{}); do(p, done) }},
		{"skip", "", func(p *testClient) { p.recordSuccess(p.callRunOp(history.OpRunOnce, done)) }},
		{"skip of a failure", "the job did not succeed", func(p *testClient) { p.recordSuccess(p.callRunOp(history.OpRunOnce, failed)) }},
		{"interrupted job succeeds", "the job did not succeed", func(p *testClient) {
			p.runJob(call{Data: "a"}, p.recordRejection, p.recordSuccess)
		}},
		{"overlap", "runs a and b of /job overlap", func(p *testClient) {
			token := do(p, call{Data: "a"})
			do(p, call{Data: "b"})
			p.record(history.ValidityCheck{Path: "/job", Token: token, Held: true})
		}},
	})
}
