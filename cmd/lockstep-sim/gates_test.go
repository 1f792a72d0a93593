package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/cmd/internal/render"
	"lockstep/sim/checker"
	"lockstep/sim/host"
	"lockstep/sim/simtest"
	"lockstep/sim/swarm"
)

// These tests trigger each failure verdict with a real guest, because a handcrafted result might not
// be realistic.

const (
	idlePlan             = "plan 2\nseed 7\nset duration=1s\n"
	singleAcquirePlan    = idlePlan + "step c1/w1 acquire keep=10ms\n"
	reentrantAcquirePlan = idlePlan + "worker c1/w1\nstep c1/w1 acquire again=1 keep=10ms\n"
)

// runWithGuest runs a command with the guest. It returns the exit code, and stderr followed by stdout.
func runWithGuest(t *testing.T, args ...string) (int, string) {
	t.Helper()
	var out, errs bytes.Buffer
	code := runCommandLine(append(args, "--guest", simtest.GuestPath(t)), &out, &errs)
	return code, errs.String() + out.String()
}

func writeTestFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func mustParsePlan(t *testing.T, text string) plan.Plan {
	t.Helper()
	p, err := plan.Parse(text)
	require.NoError(t, err)
	return p
}

func TestIdleRunIsVacuous(t *testing.T) {
	code, output := runWithGuest(t, "run", "--once", "--plan", writeTestFile(t, t.TempDir(), "quiet.plan", idlePlan))
	assert.Equal(t, 14, code, output)
	assert.Contains(t, output, "no client sent a request")
	assert.Contains(t, lastLine(output), "verdict=vacuous")
}

// A linearizability search cannot finish in a single step.
func TestUndecidedRunFails(t *testing.T) {
	code, output := runWithGuest(t, "run", "--once", "--no-shrink", "--steps", "1", "--plan",
		writeTestFile(t, t.TempDir(), "again.plan", reentrantAcquirePlan))
	assert.Equal(t, 15, code, output)
	assert.Contains(t, output, "could not be decided in 1 steps")
	assert.Contains(t, lastLine(output), "verdict=undecided")
}

func TestPlansThatMissTheirExpectationsFail(t *testing.T) {
	dir := t.TempDir()
	const unreached = "engine: an ended session had more grants and waiters than one entry can release"
	for name, text := range map[string]string{
		"right": "# reaches engine: an owner acquired a lock that it already held\n" + reentrantAcquirePlan,
		"mark":  "# reaches " + unreached + "\n" + singleAcquirePlan,
		"quiet": idlePlan,
	} {
		writeTestFile(t, dir, name+".plan", text+"set voters=1\n")
	}
	code, output := runWithGuest(t, "plans", dir)
	assert.Equal(t, exitFailure, code, output)
	assert.Contains(t, output, "quiet.plan: the verdict is vacuous instead of ok")
	assert.Contains(t, output, "1 of 3 plans")

	code, output = runWithGuest(t, "plans", "--claims", dir)
	assert.Equal(t, exitFailure, code, output)
	for _, want := range []string{
		`ok .*right.plan`,
		`mark.plan: "` + unreached + `" was reached in 0 of 16 schedules`,
		`1 of 2 plans`,
	} {
		assert.Regexp(t, want, output)
	}
}

// shortRunFlags holds the flags for a run that finishes in a fraction of a second.
var shortRunFlags = []string{"--again", "0", "--time", "1s", "--clients", "1", "--rate", "5"}

func TestSwarmFailsOnIncompleteCoverage(t *testing.T) {
	code, output := runWithGuest(t, append([]string{"swarm", "--seed", "1", "--coverage"}, shortRunFlags...)...)
	assert.Equal(t, 14, code, output)
	assert.Contains(t, output, "too little happened: the fault ")
	assert.Contains(t, output, " marks were not reached in 1 runs: ")
	assert.Contains(t, lastLine(output), "verdict=vacuous")
}

func TestSwarmFailsOnLowActivity(t *testing.T) {
	code, output := runSwarmWithConfig(t, swarm.Config{Seeds: swarm.ConsecutiveSeeds(1, 10), Workers: 1, RequireMinCoverage: true},
		runModifier(func(*host.RunParams) {}).newPlanRunner(t))
	assert.Equal(t, 14, code, output)
	assert.Regexp(t, `10 runs had \d+ operations in total, expected at least 50 per run`, output)
}

func runSingleSeedSwarm(t *testing.T, simulate swarm.SimulateFunc) (int, string) {
	t.Helper()
	return runSwarmWithConfig(t, swarm.Config{Seeds: []uint64{1}, Workers: 1, RerunEveryNthSeed: 1}, simulate)
}

func runSwarmWithConfig(t *testing.T, cfg swarm.Config, simulate swarm.SimulateFunc) (int, string) {
	t.Helper()
	var out bytes.Buffer
	a := &app{stdout: &out, stderr: &out}
	cmd := new(cobra.Command)
	cmd.SetContext(t.Context())
	err := a.runSwarm(cmd, cfg, a.newSwarmDeps(simulate, &out), new(render.FormatTable))
	return reportError(&out, err), out.String()
}

type runModifier func(r *host.RunParams)

func (m runModifier) newPlanRunner(t *testing.T) swarm.SimulateFunc {
	t.Helper()
	h := simtest.SharedHost(t)
	return func(ctx context.Context, _ plan.Plan, opts checker.Options) (*checker.Result, error) {
		return checker.Simulate(ctx, modifiedMachine{h, m}, mustParsePlan(t, reentrantAcquirePlan), opts)
	}
}

type modifiedMachine struct {
	checker.Simulator
	modify runModifier
}

func (m modifiedMachine) Run(ctx context.Context, r host.RunParams) (host.Outcome, error) {
	m.modify(&r)
	return m.Simulator.Run(ctx, r)
}

func TestNondeterministicRunFails(t *testing.T) {
	var runCount atomic.Uint64
	code, output := runSingleSeedSwarm(t, runModifier(func(r *host.RunParams) { r.Seed += runCount.Add(1) }).newPlanRunner(t))
	assert.Equal(t, 13, code, output)
	assert.Contains(t, output, "two runs of the same plan differ: digest")
	assert.Contains(t, lastLine(output), "verdict=nondeterminism")
}

func TestTruncatedRunIsACrash(t *testing.T) {
	for name, c := range map[string]struct {
		modify     runModifier
		wantOutput string
	}{
		"the guest rejects": {func(r *host.RunParams) { r.Args = []string{"-mutants=nothing"} }, `no mutant "nothing"`},
		"its plan is cut":   {func(r *host.RunParams) { r.Stdin = strings.NewReader("plan 2\nseed") }, "exit status"},
		"its result is cut": {func(r *host.RunParams) { r.Stdout = &truncatingWriter{w: r.Stdout} }, "the guest exited without a result"},
	} {
		t.Run(name, func(t *testing.T) {
			code, wantOutput := runSingleSeedSwarm(t, c.modify.newPlanRunner(t))
			assert.Equal(t, 12, code, wantOutput)
			assert.Contains(t, wantOutput, c.wantOutput)
			assert.Contains(t, lastLine(wantOutput), "verdict=crash")
		})
	}
}

// truncatingWriter is a writer that omits the final result from the guest's output.
type truncatingWriter struct {
	w         io.Writer
	truncated bool
}

func (w *truncatingWriter) Write(p []byte) (int, error) {
	head, _, found := bytes.Cut(p, []byte("result {"))
	if !w.truncated {
		_, _ = w.w.Write(head)
	}
	w.truncated = w.truncated || found
	return len(p), nil
}
