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
)

// fakeVariable is set if the fake native program prints a result.
const fakeVariable = "LOCKSTEP_FAKE_NATIVE"

// TestMain doubles as the fake native simulator for TestHuntFallsBackToGuest.
func TestMain(m *testing.M) {
	if _, is := os.LookupEnv(host.NativeArgsEnvVar); !is {
		os.Exit(m.Run())
	}
	if os.Getenv(fakeVariable) != "" {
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
	for name, c := range map[string]struct {
		program string
		works   string
		says    string
	}{
		"it was not built": {program: filepath.Join(dir, "missing"), says: "native simulator not found"},
		"it is no program": {program: file(t, dir, "text", "text"), says: "unrecognized file format"},
		"another Go version": {
			program: file(t, dir, "other", string(bytes.ReplaceAll(code, []byte(version), []byte(other)))), says: "was built by " + other,
		},
		"it may not be executed":   {program: file(t, dir, "copy", string(code)), says: "permission denied"},
		"it ends without a result": {program: self, says: "does not work: the guest exited without a result"},
		"it works":                 {program: self, works: "yes"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(fakeVariable, c.works)
			var out bytes.Buffer
			a := &app{native: c.program}
			deps, err := a.huntingDeps(t.Context(), simtest.NewSimulateFunc(t), &out)
			require.NoError(t, err)
			if c.works != "" {
				assert.NotNil(t, deps.SimulateDeterministic)
				assert.Empty(t, out.String())
				return
			}
			assert.Nil(t, deps.SimulateDeterministic)
			assert.Contains(t, out.String(), "running in the guest: ")
			assert.Contains(t, out.String(), c.says)
			j, err := deps.Simulate(t.Context(), parsed(t, once), checker.Options{AllowPartialWorkload: true})
			require.NoError(t, err)
			assert.Equal(t, checker.OK, j.Verdict, "%v", j.Findings)
			assert.NotZero(t, j.OutputDigest, "only runs in the guest have a digest")
		})
	}
}
