package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/sim/checker"
	"lockstep/sim/host"
	"lockstep/sim/runner"
	"lockstep/sim/simtest"
	"lockstep/sim/swarm"
)

// workingFakeName is the file name under which the fake native simulator prints a result.
const workingFakeName = "working"

// TestMain doubles as the fake native simulator for TestHuntFallsBackToGuest.
func TestMain(m *testing.M) {
	if _, ok := os.LookupEnv(host.NativeArgsEnvVar); !ok {
		os.Exit(m.Run())
	}
	if filepath.Base(os.Args[0]) == workingFakeName {
		fmt.Fprint(os.Stdout, runner.ResultLinePrefix, " {}")
	}
}

// If the native simulator is unusable, hunt prints a notice and falls back to the guest.
func TestHuntFallsBackToGuest(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	code, err := os.ReadFile(self)
	require.NoError(t, err)
	dir, version := t.TempDir(), runtime.Version()
	other := version[:len(version)-1] + "x"
	working := filepath.Join(dir, workingFakeName)
	require.NoError(t, os.Symlink(self, working))
	for name, c := range map[string]struct {
		program    string
		wantOutput string
	}{
		"it was not built": {program: filepath.Join(dir, "missing"), wantOutput: "native simulator not found"},
		"it is no program": {program: writeTestFile(t, dir, "text", "text"), wantOutput: "unrecognized file format"},
		"another Go version": {
			program:    writeTestFile(t, dir, "other", string(bytes.ReplaceAll(code, []byte(version), []byte(other)))),
			wantOutput: "was built by " + other,
		},
		"it may not be executed":   {program: writeTestFile(t, dir, "copy", string(code)), wantOutput: "permission denied"},
		"it ends without a result": {program: self, wantOutput: "does not work: the guest exited without a result"},
		"it works":                 {program: working},
	} {
		t.Run(name, func(t *testing.T) {
			var cfg swarm.Config
			var out bytes.Buffer
			a := &app{nativeBinaryPath: c.program}
			deps, err := a.newBugHuntDeps(t.Context(), &cfg, simtest.NewSimulateFunc(t), &out)
			require.NoError(t, err)
			if c.program == working {
				assert.Equal(t, working, cfg.NativeBinary)
				assert.NotNil(t, deps.SimulateInWasm)
				assert.Empty(t, out.String())
				return
			}
			assert.Nil(t, deps.SimulateInWasm)
			assert.Contains(t, out.String(), "running in the guest: ")
			assert.Contains(t, out.String(), c.wantOutput)
			result, err := deps.Simulate(t.Context(), mustParsePlan(t, singleAcquirePlan), checker.Options{AllowPartialWorkload: true})
			require.NoError(t, err)
			assert.Equal(t, checker.OK, result.Verdict, "%v", result.Findings)
			assert.Empty(t, result.NativeBinary+cfg.NativeBinary)
		})
	}
}
