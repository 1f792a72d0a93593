package checker_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
	"lockstep/sim/checker"
	"lockstep/sim/host"
	"lockstep/sim/runner"
	"lockstep/sim/simtest"
)

const shortPlanHeader = "plan 2\nseed 7\nset duration=1s\n"

func TestSavedHistoryGivesSameVerdict(t *testing.T) {
	for _, c := range []struct {
		name, steps string
		opts        checker.Options
		want        checker.Verdict
	}{
		{"a grant", "step c1/w1 acquire keep=10ms\n", checker.Options{}, checker.OK},
		{"nothing", "", checker.Options{AllowPartialWorkload: true}, checker.Vacuous},
		{"no oracles", "step c1/w1 acquire keep=10ms\n", checker.Options{
			AllowPartialWorkload: true, DisabledOracles: history.OracleNames(),
		}, checker.Vacuous},
		{"an idle session", "step c1/w1 open\n", checker.Options{}, checker.OK},
		{"no lock is granted", "step c1/w1 open\nstep c1/w1 think=5s acquire\n", checker.Options{}, checker.Vacuous},
		{"no lock need be granted", "step c1/w1 open\nstep c1/w1 think=5s acquire\n", checker.Options{AllowPartialWorkload: true}, checker.OK},
		{"no fault occurs", "step c1/w1 acquire keep=10ms\nfault 1 at=20s for=1s crash\n", checker.Options{}, checker.Vacuous},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, err := plan.Parse(shortPlanHeader + c.steps)
			require.NoError(t, err)
			simulated, err := simtest.NewSimulateFunc(t)(t.Context(), p, c.opts)
			require.NoError(t, err)
			assert.Equal(t, c.want, simulated.Verdict, "%v", simulated.Findings)
			recorded := checker.Check(simulated.History, p, simulated.RunnerResult, c.opts)
			assert.Equal(t, c.want, recorded.Verdict, "%v", recorded.Findings)
			assert.Equal(t, simulated.Findings, recorded.Findings)
		})
	}
}

// fakeSimulator produces a history that is too expensive to search exhaustively. It has many concurrent
// validations, followed by one more after the lock has changed hands.
type fakeSimulator struct{}

func (fakeSimulator) Run(_ context.Context, r host.RunParams) (host.Outcome, error) {
	now := time.Duration(0)
	rec := history.NewSequencingRecorder(func() time.Duration { now += time.Millisecond; return now }, history.NewWriter(r.Stdout))
	rec.Record(history.Header{Version: history.FormatVersion, Target: history.TargetSim, Nodes: []string{"n1"}, MaxDriftPercent: 1})
	const ttl, grace = 10 * time.Second, 4 * time.Second
	op := uint64(0)
	call := func(c history.Call) uint64 {
		op++
		c.Op, c.Client, c.Worker = op, "c1", "c1/w1"
		rec.Record(c)
		return op
	}
	for session := range uint64(2) {
		opening := call(history.Call{Operation: history.OpOpenSession, TTL: ttl, Grace: grace})
		rec.Record(history.HeartbeatAck{
			Client: "c1", Session: session + 1, Source: history.HeartbeatOpenSession, SentAt: now, TTL: ttl, Grace: grace,
		})
		rec.Record(history.Return{Op: opening, Outcome: history.OutcomeOK, Session: session + 1})
	}
	granted := func(session, owner, token uint64) {
		acquire := call(history.Call{Operation: history.OpTryAcquire, Session: session, Owner: owner, Path: "/p", Mode: history.Exclusive})
		rec.Record(history.Return{Op: acquire, Outcome: history.OutcomeOK, Session: session, Token: token, Floor: token - 1})
	}
	granted(1, 1, 1)
	validate := history.Call{Operation: history.OpValidate, Session: 1, Owner: 1, Path: "/p", Token: 1}
	for range 40 {
		call(validate)
	}
	for i := range uint64(40) {
		rec.Record(history.Return{Op: op - i, Outcome: history.OutcomeOK})
	}
	granted(2, 2, 50)
	rec.Record(history.Return{Op: call(validate), Outcome: history.OutcomeOK})
	_, err := fmt.Fprintln(r.Stdout, runner.ResultLinePrefix, "{}")
	return host.Outcome{}, errors.Join(rec.Err(), err)
}

// Cancellation must not wait for a slow linearizability search.
func TestCancelDoesNotWaitForSlowOracle(t *testing.T) {
	p, err := plan.Parse(shortPlanHeader)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = checker.Simulate(ctx, fakeSimulator{}, p, checker.Options{})
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// Porcupine only needs calls and returns, but a run with a plan must record more.
func TestHistoryWithoutLogEntries(t *testing.T) {
	withKinds := func(kinds ...history.Kind) *history.Log {
		var log history.Log
		for _, l := range loadSampleHistory(t).Lines {
			if k := l.Kind(); k == history.KindHeader || k == history.KindPhase || slices.Contains(kinds, k) {
				l.Seq = uint64(len(log.Lines)) + 1
				log.Lines = append(log.Lines, l)
			}
		}
		return &log
	}
	calls := withKinds(history.KindCall, history.KindReturn)
	res := checkHistoryOnly(calls)
	assert.Equal(t, checker.OK, res.Verdict, "%v", res.Findings)
	assert.NotZero(t, res.Assessments[history.OracleLinearizability].Checks)

	p, err := plan.Parse(shortPlanHeader + "step c1/w1 open\n")
	require.NoError(t, err)
	assert.Equal(t, checker.Vacuous, checker.Check(calls, p, runner.RunResult{}, checker.Options{AllowPartialWorkload: true}).Verdict)

	lost := withKinds(history.KindCall, history.KindReturn, history.KindRequest, history.KindResponse)
	assert.Equal(t, checker.SafetyViolation, checkHistoryOnly(lost).Verdict, "acknowledged requests are missing from the log")
}

func TestSeverityOrder(t *testing.T) {
	verdicts := checker.Verdicts()
	slices.Reverse(verdicts)
	slices.SortFunc(verdicts, checker.CompareSeverity)
	assert.Equal(t, checker.Verdicts(), verdicts)
	assert.Equal(t, checker.SafetyViolation, verdicts[0])
	assert.Equal(t, checker.OK, verdicts[len(verdicts)-1])
	assert.Negative(t, checker.CompareSeverity(0, checker.SafetyViolation), "a run without a verdict never passes for a better one")
	exits := map[int]bool{}
	for _, v := range verdicts {
		exits[v.ExitCode()] = true
		assert.NotContains(t, v.String(), "(")
	}
	assert.Len(t, exits, len(verdicts))
}

func loadSampleHistory(t testing.TB) *history.Log {
	t.Helper()
	file, err := os.Open("testdata/leader_crashes_while_clients_wait.jsonl")
	require.NoError(t, err)
	defer file.Close()
	log, err := history.ReadAll(file)
	require.NoError(t, err)
	return log
}

func TestProcessRunWithoutHTTPLeaseIsVacuous(t *testing.T) {
	log, p := loadSampleHistory(t), plan.Plan{Workers: []plan.Worker{{Steps: []plan.Step{{Action: &plan.AcquireLease{UseHTTP: true}}}}}}
	require.Equal(t, checker.OK, checker.Check(log, p, runner.RunResult{}, checker.Options{}).Verdict, "the simulator has no HTTP")
	mutateEvent(log, func(h *history.Header) bool { h.Target = history.TargetProcess; return true })
	res := checker.Check(log, p, runner.RunResult{}, checker.Options{})
	require.Equal(t, checker.Vacuous, res.Verdict)
	assert.Contains(t, res.Findings[0].Message, "over HTTP")
}

func TestProcessRunWithoutRedisKeyIsVacuous(t *testing.T) {
	log, p := loadSampleHistory(t), plan.Plan{Workers: []plan.Worker{{Steps: []plan.Step{{Action: new(plan.AcquireRedisKeys)}}}}}
	mutateEvent(log, func(h *history.Header) bool { h.Target = history.TargetProcess; return true })
	res := checker.Check(log, p, runner.RunResult{}, checker.Options{})
	require.Equal(t, checker.Vacuous, res.Verdict)
	assert.Contains(t, res.Findings[0].Message, "on a Redis port")
}

func checkHistoryOnly(log *history.Log) *checker.Result {
	return checker.Check(log, plan.Plan{}, runner.RunResult{}, checker.Options{})
}

// mutateEvent calls change on each event of type E until it returns true, and saves that modification.
func mutateEvent[E history.Event](log *history.Log, change func(*E) bool) {
	for i, l := range log.Lines {
		if e, ok := l.Event.(E); ok && change(&e) {
			log.Lines[i].Event = e
			return
		}
	}
	panic("there is nothing to spoil")
}

// historyMutations holds functions that each introduce one violation into a valid history.
var historyMutations = map[string]func(log *history.Log){
	"nothing": func(*history.Log) {},
	"a lock that two hold": func(log *history.Log) {
		mutateEvent(log, func(e *history.Return) bool {
			matched := e.Error == "ErrHeld"
			if matched {
				*e = history.Return{Op: e.Op, Outcome: history.OutcomeOK, Session: 3, Token: 2, Floor: 1}
			}
			return matched
		})
	},
	"validity after the end": func(log *history.Log) {
		mutateEvent(log, func(e *history.ValidityCheck) bool {
			matched := e.Token == 1 && !e.Held
			e.Held = matched
			return matched
		})
		for i, l := range log.Lines { // false claim after the grant has ended in the log
			if e, ok := l.Event.(history.ValidityCheck); ok && e.Token == 2 {
				e.Client, e.Session, e.Owner, e.Token = "c1", 1, 1<<32, 1
				log.Lines[i].Event = e
				return
			}
		}
	},
	"a fence that lets the past in": func(log *history.Log) {
		past := history.ResourceWrite{
			Client: "c1", Worker: "c1/w1", Session: 1, Owner: 1 << 32, Path: "/jobs/1", Mode: history.Exclusive, Token: 1, Accepted: true,
		}
		seen := false
		mutateEvent(log, func(e *history.ResourceWrite) bool {
			if e.Token == 2 && seen {
				*e = past
				return true
			}
			seen = seen || e.Token == 2
			return false
		})
	},
	"states that differ": func(log *history.Log) {
		digest := "a"
		for i, l := range log.Lines {
			if e, ok := l.Event.(history.Applied); ok {
				digest += "b"
				e.Index, e.Digest = 30, digest
				log.Lines[i].Event = e
			}
		}
	},
	"a client that never ends": func(log *history.Log) {
		core := history.Phase{Name: history.PhaseHealed, Nodes: []string{"n1"}, Clients: []string{"c1"}}
		log.Lines[len(log.Lines)-3].Event = core
		log.Lines[len(log.Lines)-2].Event = history.Phase{Name: history.PhaseSettled, Clients: core.Clients}
	},
	"an end that is missing": func(log *history.Log) { log.Lines = log.Lines[:200] },
	"nothing but a header":   func(log *history.Log) { log.Lines = log.Lines[:1] },
	"everything is missing":  func(log *history.Log) { log.Lines = nil },
	"nobody is told of a lock": func(log *history.Log) {
		kept := log.Lines[:0]
		for _, l := range log.Lines {
			call, calls := l.Event.(history.Call)
			switch l.Event.(type) {
			case history.Header, history.Process, history.Entry, history.Phase, history.Call:
				if !calls || call.Operation == history.OpOpenSession {
					l.Seq = uint64(len(kept)) + 1
					kept = append(kept, l)
				}
			}
		}
		log.Lines = kept
	},
}

var tookDurationRegexp = regexp.MustCompile(`, took \S+`)

func TestTextReports(t *testing.T) {
	datadriven.RunTest(t, "testdata/reports.txt", func(t *testing.T, d *datadriven.TestData) string {
		name := strings.TrimSpace(d.Input)
		mutation := historyMutations[name]
		require.NotNil(t, mutation, "%s: no such spoiler: %q", d.Pos, name)
		log := loadSampleHistory(t)
		mutation(log)
		var b bytes.Buffer
		require.NoError(t, checkHistoryOnly(log).Report().WriteText(&b, "run.jsonl"))
		text := tookDurationRegexp.ReplaceAllString(b.String(), ", took 1ms")
		if d.Cmd == "conclusion" { // only findings and conclusions
			var lines []string
			for line := range strings.Lines(text) {
				if strings.Contains(line, " broken, took") || strings.HasPrefix(line, "        ") && !strings.HasPrefix(line, "          ") {
					lines = append(lines, line)
				}
			}
			all := strings.Split(strings.TrimSpace(text), "\n")
			text = strings.Join(lines, "") + all[len(all)-1] + "\n"
		}
		return text
	})
}

func TestStoredHistoryVerdictMatchesRun(t *testing.T) {
	for mutation, want := range map[string]checker.Verdict{
		"nothing":                  checker.OK,
		"a lock that two hold":     checker.SafetyViolation,
		"validity after the end":   checker.SafetyViolation,
		"states that differ":       checker.SafetyViolation,
		"a client that never ends": checker.LivenessViolation,
		"an end that is missing":   checker.Vacuous,
		"nothing but a header":     checker.Vacuous,
		"everything is missing":    checker.Vacuous,
		"nobody is told of a lock": checker.Vacuous,
	} {
		t.Run(mutation, func(t *testing.T) {
			log := loadSampleHistory(t)
			historyMutations[mutation](log)
			res := checkHistoryOnly(log)
			assert.Equal(t, want, res.Verdict, "%v", res.Findings)
			assert.Equal(t, want == checker.OK, len(res.Report().Reasons) == 0)
		})
	}
}

func TestIncompleteHistoryStillReportsViolation(t *testing.T) {
	log := loadSampleHistory(t)
	historyMutations["a lock that two hold"](log)
	log.Lines = log.Lines[:200]
	res := checkHistoryOnly(log)
	assert.Equal(t, checker.SafetyViolation, res.Verdict)
	assert.False(t, res.Report().Run.Complete)
}

// Truncating a valid history must not produce findings.
func TestPartialHistoriesHaveNoViolations(t *testing.T) {
	log := loadSampleHistory(t)
	whole := log.Lines
	for n := range whole {
		log.Lines = whole[:n]
		res := checkHistoryOnly(log)
		require.Equal(t, checker.Vacuous, res.Verdict, "the first %d events: %+v", n, res.Findings)
	}
}

func TestReportAsJSON(t *testing.T) {
	log := loadSampleHistory(t)
	historyMutations["validity after the end"](log)
	text, err := json.Marshal(checkHistoryOnly(log).Report())
	require.NoError(t, err)
	var decoded struct {
		Outcome string
		Reasons []string
		Run     struct {
			Seed               string
			Events, Operations int
		}
		Oracles []struct {
			Oracle, Outcome, Guarantee string
			Findings                   []struct{ Message string }
		}
		NotChecked []struct{ Oracle, Reason string } `json:"not_checked"`
	}
	require.NoError(t, json.Unmarshal(text, &decoded))
	assert.Equal(t, "safety", decoded.Outcome)
	assert.Equal(t, len(log.Lines), decoded.Run.Events)
	assert.Equal(t, 39, decoded.Run.Operations)
	require.Len(t, decoded.Oracles, len(oracle.All())-4, "the run has no recovery phase, permissions, rate limits or jobs")
	for _, o := range decoded.Oracles {
		assert.Equal(t, o.Outcome == "safety", len(o.Findings) > 0, o.Oracle)
		assert.NotEmpty(t, o.Guarantee)
	}
	assert.Len(t, decoded.NotChecked, 7)
}

func TestDocsQuoteEveryOracleGuarantee(t *testing.T) {
	text, err := os.ReadFile("../../docs/internals/verification.md")
	require.NoError(t, err)
	page := strings.ReplaceAll(string(text), "\n> ", " ")
	for _, o := range oracle.All() {
		assert.Contains(t, page, "### "+o.Name+"\n")
		assert.Contains(t, page, o.Guarantee, o.Name)
	}
}
