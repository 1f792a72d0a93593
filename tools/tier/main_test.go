//go:build unix

package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

const testMakefile = `
good: ; @true
bad: ; @false
hung: ; @sleep 600
search: ; @"$$SCRIPTS/hunt.sh" sh -c 'echo "Seed 7 failed: undecided"; exit 15'
unsafe-search: ; @"$$SCRIPTS/hunt.sh" sh -c 'echo "Seed 7 failed: safety"; exit 10'
varying-search: ; @"$$SCRIPTS/hunt.sh" sh -c 'echo "Seed 7 failed: nondeterminism"; exit 13'
broken-search: ; @"$$SCRIPTS/hunt.sh" sh -c 'echo "Seed 7 failed: safety"; exit 66'
bad-search: ; @"$$SCRIPTS/hunt.sh" sh -c 'printf "Seed %d failed\n" 1 2 3 4 5; exit 15'
empty-search: ; @"$$SCRIPTS/hunt.sh" sh -c 'exit 14'
`

func newTierRunner(t *testing.T, out io.Writer) testTierRunner {
	t.Helper()
	scripts, err := filepath.Abs("../scripts")
	require.NoError(t, err)
	t.Setenv("SCRIPTS", scripts)
	t.Setenv("MAKEFLAGS", "")
	t.Setenv("TIER_FINDINGS", "")
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("Makefile", []byte(testMakefile), 0o600))
	require.NoError(t, os.WriteFile("findings.txt", []byte("from an earlier run"), 0o600))
	return testTierRunner{name: "all", makePath: testenv.FindBinaryOrSkip(t, "make"), findingsFile: "findings.txt", out: out}
}

func TestTierReportsTargetStatus(t *testing.T) {
	for _, c := range []struct{ parts, output, err string }{
		{"good:1m", `good .* ok\ntotal .*\n\nmake all passed`, ""},
		{"bad:1m good:1m", `bad .* FAILED\ngood .* ok`, "make bad"},
		{"hung:500ms good:1m", `hung .* TIMED OUT\ngood .* ok`, "make hung"},
		{"search:1m good:1m", `(?s)NEW FINDING\ngood .* ok\n.*Seed 7 failed: undecided.*must be investigated`, ""},
		{"unsafe-search:1m varying-search:1m", `FAILED`, "make unsafe-search varying-search"},
		{"search:1m bad:1m", `(?s)FAILED.*Seed 7 failed`, "make bad"},
		{"broken-search:1m empty-search:1m bad-search:1m", `FAILED`, "make broken-search empty-search bad-search"},
		{"good", `^$`, "expected TARGET:LIMIT"},
	} {
		t.Run(c.parts, func(t *testing.T) {
			var out strings.Builder
			err := newTierRunner(t, &out).run(t.Context(), strings.Fields(c.parts))
			assert.Regexp(t, c.output, out.String())
			if c.err == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, c.err)
			}
		})
	}
}

func TestTierSkipsTargets(t *testing.T) {
	var out strings.Builder
	all := newTierRunner(t, &out)
	all.skipTargets = []string{"bad"}
	require.NoError(t, all.run(t.Context(), []string{"good:1m", "bad:1m"}))
	assert.Contains(t, out.String(), "passed (skipped: bad)")
	require.ErrorContains(t, all.run(t.Context(), []string{"good:1m"}), `cannot skip "bad"`)
}

func TestInterruptedTierFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorContains(t, newTierRunner(t, io.Discard).run(ctx, []string{"good:1m"}), "make good")
}

func TestFindingFailsOutsideATier(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), newTierRunner(t, io.Discard).makePath, "search").CombinedOutput()
	require.Error(t, err)
	assert.Contains(t, string(out), "NEW FINDING: Seed 7 failed")
}
