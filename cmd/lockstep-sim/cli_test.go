package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
	"lockstep/sim/swarm"
)

func TestUsageErrors(t *testing.T) {
	for _, c := range []struct{ name, args, want string }{
		{"typo in a command", "swarn", `unknown command "swarn" (did you mean "swarm"?)`},
		{"typo in a flag", "swarm --seds 3", `unknown flag: --seds (did you mean "--seeds"?)`},
		{"typo in a scene", "generate --seed 1 --scene lood", `did you mean "load"?`},
		{"typo in a kind", "generate --seed 1 --kinds zombi", `did you mean "zombie"?`},
		{"unknown bug", "generate --seed 1 --with-mutant M99", `unknown name "M99"`},
		{"bad shard", "mutants --shard 8/7", "must be K/N"},
		{"unknown oracle", "generate --seed 1 --disable-oracles watch", `did you mean "watches"?`},
		{"no source", "run", "specify a --seed or a --plan"},
		{"two sources", "run --seed 1 --plan x", "choose one of --seed and --plan"},
		{"two kinds of seeds", "swarm --from 1 --seeds-of x", "choose one of --from and --seeds-of"},
		{"generate what", "generate", "specify a --seed"},
		{"no seeds", "swarm --seeds 0", "--seeds 0: must be at least 1"},
		{"no time", "generate --seed 1 --time 0", "--time 0s: must be greater than 0"},
		{"less than no time", "swarm --time -5s", "--time -5s: must be greater than 0"},
		{"no clients", "generate --seed 1 --clients 0", "--clients 0: must be greater than 0"},
		{"no attempts", "mutants --seeds 0", "--seeds 0: must be at least 1"},
		{"schedule without a plan", "run --seed 1 --schedule 2", "choose one of --seed and --schedule"},
		{"no bug left", "mutants --run Q", `no mutant matches "Q"`},
		{"no regular expression", "mutants --run (", "--run: "},
		{"typo in a format", "kinds -o jsn", `did you mean "json"?`},
		{"argument too many", "swarm now", `unexpected argument "now"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out, errs bytes.Buffer
			assert.Equal(t, exitUsage, runCommandLine(strings.Fields(c.args), &out, &errs), errs.String())
			assert.Contains(t, errs.String(), c.want)
			assert.True(t, strings.HasPrefix(errs.String(), "lockstep-sim"), errs.String())
			assert.Empty(t, out.String())
		})
	}
}

func TestDemoPlanIsValid(t *testing.T) {
	require.NoError(t, mustParsePlan(t, demoPlanText).Validate())
}

func TestMissingGuestHint(t *testing.T) {
	t.Setenv(wasmPathEnvVar, filepath.Join(t.TempDir(), "nothing.wasm"))
	var out, errs bytes.Buffer
	assert.Equal(t, exitFileNotFound, runCommandLine([]string{"swarm"}, &out, &errs))
	assert.Contains(t, errs.String(), "nothing.wasm; run `make guest`, or set its path with --guest or LOCKSTEP_GUEST")
}

func TestExitCodes(t *testing.T) {
	for _, c := range []struct {
		name string
		err  error
		want int
	}{
		{"nothing", nil, 0},
		{"ok", verdictToError(checker.OK), 0},
		{"safety", verdictToError(checker.SafetyViolation), 10},
		{"liveness", verdictToError(checker.LivenessViolation), 11},
		{"crash", verdictToError(checker.Crash), 12},
		{"nondeterminism", verdictToError(checker.Nondeterminism), 13},
		{"vacuous", verdictToError(checker.Vacuous), 14},
		{"usage", usageErrorf("x"), 64},
		{"bad plan", fmt.Errorf("f: %w", plan.ErrInvalid), 64},
		{"no file", &fs.PathError{Err: fs.ErrNotExist}, 66},
		{"interrupted", context.Canceled, 130},
		{"a mutant lives", fmt.Errorf("%w: readers-pass-writer", errUnexpectedResult), 1},
		{"anything else", errors.New("?"), 1},
	} {
		t.Run(c.name, func(t *testing.T) { assert.Equal(t, c.want, reportError(&bytes.Buffer{}, c.err)) })
	}
}

// A swarm must fail if it times out before starting any runs.
func TestSwarmWithNoRunsFails(t *testing.T) {
	var out bytes.Buffer
	assert.Equal(t, 14, reportError(&out, checkSwarmReport(t.Context(), &swarm.Report{PlannedRuns: 3}, &out)))
	assert.Contains(t, out.String(), "VACUOUS: the time limit expired before any run started")
}

func TestGeneratePrintsPlan(t *testing.T) {
	var out, errs bytes.Buffer
	require.Zero(t, runCommandLine([]string{"generate", "--seed", "7", "--kinds", "zombie"}, &out, &errs), errs.String())
	p, err := plan.Parse(out.String())
	require.NoError(t, err)
	require.NotEmpty(t, p.Faults)
	for _, f := range p.Faults {
		assert.Equal(t, "zombie", f.KindName())
	}
	assert.Contains(t, out.String(), "# bin/lockstep-sim run --seed 7 --kinds zombie\n")
}

// tla/record.mjs selects faults using the names printed by "kinds".
func TestKindsFlagAcceptsFullFaultNames(t *testing.T) {
	var out, errs bytes.Buffer
	require.Zero(t, runCommandLine([]string{"generate", "--seed", "7", "--kinds", "partition shape=split"}, &out, &errs), errs.String())
	p, err := plan.Parse(out.String())
	require.NoError(t, err)
	require.NotEmpty(t, p.Faults)
	for _, f := range p.Faults {
		assert.Equal(t, "partition shape=split", f.KindName())
	}
	assert.Contains(t, out.String(), `--kinds partition\ shape=split`)
}

func TestInvalidPlanErrorNamesFileAndLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "bad.plan")
	require.NoError(t, os.WriteFile(file, []byte("plan 2\nseed 7\nset voter=3\n"), 0o600))
	var out, errs bytes.Buffer
	assert.Equal(t, exitUsage, runCommandLine([]string{"run", "--plan", file}, &out, &errs))
	assert.Contains(t, errs.String(), "line 3")
	assert.Contains(t, errs.String(), file)
	assert.Equal(t, exitFileNotFound, runCommandLine([]string{"run", "--plan", file + ".not"}, &out, &errs))
}

func TestListCommandsPrintTableAndJSON(t *testing.T) {
	for command, want := range map[string]string{"kinds": "zombie", "mutants list": "readers-pass-writer", "marks": "engine: "} {
		for _, format := range []string{"table", "json"} {
			t.Run(command+" "+format, func(t *testing.T) {
				var out, errs bytes.Buffer
				require.Zero(t, runCommandLine(append(strings.Fields(command), "-o", format), &out, &errs), errs.String())
				assert.Contains(t, out.String(), want)
				assert.Greater(t, strings.Count(out.String(), "\n"), 30)
			})
		}
	}
}

// Every command must have a description and examples.
func TestHelpText(t *testing.T) {
	a := &app{stdout: &bytes.Buffer{}, stderr: &bytes.Buffer{}}
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			visit(c)
		}
		assert.NotEmpty(t, cmd.Short, cmd.CommandPath())
		assert.NotEmpty(t, cmd.Long, cmd.CommandPath())
		if cmd.Name() != "version" {
			assert.Contains(t, cmd.Example, "lockstep-sim", cmd.CommandPath())
		}
		for line := range strings.SplitSeq(cmd.Long, "\n") {
			assert.LessOrEqual(t, len(line), 100, "%s: %s", cmd.CommandPath(), line)
		}
	}
	visit(a.rootCommand())
}
