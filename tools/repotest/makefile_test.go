package repotest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Verify that the Makefile's own checks can fail.
func TestMakefileChecksCanFail(t *testing.T) {
	chdirToRoot(t)
	if testing.Short() {
		t.Skip("not with -short: runs other tests")
	}
	tidy, untidy := newTempModule(t, ""), newTempModule(t, "require github.com/stretchr/testify v1.12.1\n")
	for name, c := range map[string]struct {
		args       []string
		wantOutput string
	}{
		"nothing is wrong":                  {[]string{"tidy-check", "MODULES=" + tidy}, ""},
		"a module is required and not used": {[]string{"tidy-check", "MODULES=" + untidy}, "is not tidy: run make tidy"},
		"no fuzzer matches":                 {[]string{"fuzz", "RUN=Missing"}, "no fuzzer matches"},
		"a build fails":                     {[]string{"service", "GO_BUILD=go build -bad"}, "flag provided but not defined"},
		"the engine's tests are gone": {
			[]string{"cover", "COVERED=./engine/logtime", "RUN=^$", "BIN=" + t.TempDir()}, "engine coverage: 0.0 %",
		},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := exec.CommandContext(t.Context(), "make", c.args...).CombinedOutput()
			assert.Equal(t, c.wantOutput == "", err == nil, "%s", out)
			assert.Contains(t, string(out), c.wantOutput)
		})
	}
}

// CI must fail with an explanation for every kind of test failure.
func TestMakeReportsEveryKindOfTestFailure(t *testing.T) {
	chdirToRoot(t)
	if testing.Short() {
		t.Skip("not with -short: runs other tests")
	}
	for name, c := range map[string]struct {
		dir, setting string
		wantOutput   []string
	}{
		"a skip without a reason": {
			"tiny", "TINY=", []string{"TestHasParts/one: tiny_test.go:21: not here", "unexpected skips"},
		},
		"a failure and its order":  {"tiny", "TINY=fail", []string{"it was asked to fail", "-test.shuffle 1", "1 failure"}},
		"a panic":                  {"tiny", "TINY=panic", []string{"it was asked to panic"}},
		"an exit":                  {"tiny", "TINY=exit", []string{"about to exit"}},
		"a filter with no matches": {"tiny", "RUN=Nobody", []string{"no test ran"}},
		"a compile error":          {"broken", "TINY=", []string{"undefined: missing"}},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "make", "unit-short", "CI=true", "RUN=", "BIN="+t.TempDir(), c.setting,
				"PRODUCT_PACKAGES=./tools/skips/testdata/"+c.dir)
			out, err := cmd.CombinedOutput()
			require.Error(t, err, "%s", out)
			for _, text := range c.wantOutput {
				assert.Contains(t, string(out), text)
			}
		})
	}
}

// A stale mutant patch must not break the everyday targets.
func TestOnlyMutantTargetsApplyPatches(t *testing.T) {
	chdirToRoot(t)
	for targets, want := range map[string]bool{"sim sim-ci wasip1 plans hunt chaos tla-trace": false, "mutant-guest": true} {
		out, err := exec.CommandContext(t.Context(), "make", strings.Fields("--dry-run "+targets)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.Equal(t, want, strings.Contains(string(out), "--mutants"), targets)
	}
}

// `make hunt` falls back to the guest if the native build fails. The test uses echo in place of the simulator.
func TestHuntRunsWithoutNativeBinary(t *testing.T) {
	chdirToRoot(t)
	out, err := exec.CommandContext(t.Context(), "make", "hunt", "-o", "simulator", "-o", "guest",
		"TIME=3m", "GO=false", "SIM=echo", "BIN="+t.TempDir()).CombinedOutput()
	require.NoError(t, err, "%s", out)
	assert.Contains(t, string(out), "the native build failed; searching in WebAssembly, which is slower\nhunt --time 3m\n")
}

// newTempModule creates a module with no imports.
func newTempModule(t *testing.T, requires string) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module m\n\ngo 1.26.0\n\n"+requires), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "m.go"), []byte("package m\n"), 0o600))
	return dir
}
