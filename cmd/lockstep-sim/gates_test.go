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
	quiet = "plan 2\nseed 7\nset duration=1s\n"
	once  = quiet + "step c1/w1 acquire keep=10ms\n"
	again = quiet + "worker c1/w1\nstep c1/w1 acquire again=1 keep=10ms\n"
)

// gated runs a command with the guest. It returns the exit code, and stderr followed by stdout.
func gated(t *testing.T, args ...string) (int, string) {
	t.Helper()
	var out, errs bytes.Buffer
	code := run(append(args, "--guest", simtest.GuestPath(t)), &out, &errs)
	return code, errs.String() + out.String()
}

// file writes a string to a new file.
func file(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func parsed(t *testing.T, text string) plan.Plan {
	t.Helper()
	p, err := plan.Parse(text)
	require.NoError(t, err)
	return p
}

func TestIdleRunIsVacuous(t *testing.T) {
	code, says := gated(t, "run", "--once", "--plan", file(t, t.TempDir(), "quiet.plan", quiet))
	assert.Equal(t, 14, code, says)
	assert.Contains(t, says, "no client sent a request")
	assert.Contains(t, last(says), "verdict=vacuous")
}

// A linearizability search cannot finish in a single step.
func TestUndecidedRunFails(t *testing.T) {
	code, says := gated(t, "run", "--once", "--no-shrink", "--steps", "1", "--plan", file(t, t.TempDir(), "again.plan", again))
	assert.Equal(t, 15, code, says)
	assert.Contains(t, says, "could not be decided in 1 steps")
	assert.Contains(t, last(says), "verdict=undecided")
}

func TestPlansThatMissTheirExpectationsFail(t *testing.T) {
	dir := t.TempDir()
	const unreached = "engine: an ended session had more grants and waiters than one entry can release"
	for name, text := range map[string]string{
		"right": "# reaches engine: an owner acquired a lock that it already held\n" + again,
		"mark":  "# reaches " + unreached + "\n" + once,
		"quiet": quiet,
	} {
		file(t, dir, name+".plan", text+"set voters=1\n")
	}
	code, says := gated(t, "plans", dir)
	assert.Equal(t, exitFailure, code, says)
	assert.Contains(t, says, "quiet.plan: the verdict is vacuous instead of ok")
	assert.Contains(t, says, "1 of 3 plans")

	code, says = gated(t, "plans", "--claims", dir)
	assert.Equal(t, exitFailure, code, says)
	for _, want := range []string{
		`ok .*right.plan`,
		`mark.plan: "` + unreached + `" was reached in 0 of 16 schedules`,
		`1 of 2 plans`,
	} {
		assert.Regexp(t, want, says)
	}
}

// small holds the flags for a run that finishes in a fraction of a second.
var small = []string{"--again", "0", "--time", "1s", "--clients", "1", "--rate", "5"}

func TestSwarmFailsOnIncompleteCoverage(t *testing.T) {
	code, says := gated(t, append([]string{"swarm", "--seed", "1", "--coverage"}, small...)...)
	assert.Equal(t, 14, code, says)
	assert.Contains(t, says, "too little happened: the fault ")
	assert.Contains(t, says, " marks were not reached in 1 runs: ")
	assert.Contains(t, last(says), "verdict=vacuous")
}

func TestSwarmFailsOnLowActivity(t *testing.T) {
	code, says := swarmWith(t, swarm.Config{Seeds: swarm.ConsecutiveSeeds(1, 10), Workers: 1, RequireMinCoverage: true}, machine(func(*host.RunParams) {}).simulate(t))
	assert.Equal(t, 14, code, says)
	assert.Regexp(t, `10 runs had \d+ operations in total, expected at least 50 per run`, says)
}

// swarmOf runs a swarm of one run with play. It returns the exit code and the output.
func swarmOf(t *testing.T, play swarm.SimulateFunc) (int, string) {
	t.Helper()
	return swarmWith(t, swarm.Config{Seeds: []uint64{1}, Workers: 1, RerunEveryNthSeed: 1}, play)
}

func swarmWith(t *testing.T, cfg swarm.Config, play swarm.SimulateFunc) (int, string) {
	t.Helper()
	var out bytes.Buffer
	a := &app{stdout: &out, stderr: &out}
	cmd := new(cobra.Command)
	cmd.SetContext(t.Context())
	err := a.runSwarm(cmd, cfg, a.deps(play, &out), new(render.Table))
	return report(&out, err), out.String()
}

// machine modifies the host's settings for a guest run.
type machine func(r *host.RunParams)

func (m machine) simulate(t *testing.T) swarm.SimulateFunc {
	t.Helper()
	h := simtest.SharedHost(t)
	return func(ctx context.Context, _ plan.Plan, opts checker.Options) (*checker.Result, error) {
		return checker.Simulate(ctx, changed{h, m}, parsed(t, again), opts)
	}
}

type changed struct {
	checker.Simulator
	by machine
}

func (c changed) Run(ctx context.Context, r host.RunParams) (host.Outcome, error) {
	c.by(&r)
	return c.Simulator.Run(ctx, r)
}

func TestNondeterministicRunFails(t *testing.T) {
	var plays atomic.Uint64
	code, says := swarmOf(t, machine(func(r *host.RunParams) { r.Seed += plays.Add(1) }).simulate(t))
	assert.Equal(t, 13, code, says)
	assert.Contains(t, says, "two runs of the same plan differ: digest")
	assert.Contains(t, last(says), "verdict=nondeterminism")
}

func TestTruncatedRunIsACrash(t *testing.T) {
	for name, c := range map[string]struct {
		by   machine
		says string
	}{
		"the guest rejects": {func(r *host.RunParams) { r.Args = []string{"-mutants=nothing"} }, `no mutant "nothing"`},
		"its plan is cut":   {func(r *host.RunParams) { r.Stdin = strings.NewReader("plan 2\nseed") }, "exit status"},
		"its result is cut": {func(r *host.RunParams) { r.Stdout = &cut{to: r.Stdout} }, "the guest exited without a result"},
	} {
		t.Run(name, func(t *testing.T) {
			code, says := swarmOf(t, c.by.simulate(t))
			assert.Equal(t, 12, code, says)
			assert.Contains(t, says, c.says)
			assert.Contains(t, last(says), "verdict=crash")
		})
	}
}

// cut is a writer that omits the final result from the guest's output.
type cut struct {
	to   io.Writer
	over bool
}

func (c *cut) Write(p []byte) (int, error) {
	head, _, found := bytes.Cut(p, []byte("result {"))
	if !c.over {
		_, _ = c.to.Write(head)
	}
	c.over = c.over || found
	return len(p), nil
}
