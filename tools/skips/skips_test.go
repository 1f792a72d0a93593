package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

const tinyPackagePath = "lockstep/tools/skips/testdata/tiny"

// Each case checks the output of the go command for a package in testdata.
func TestCheckTestRunResults(t *testing.T) {
	testenv.SkipIfShort(t, "runs other tests")
	const both = tinyPackagePath + " TestNeedsATool no tool\n" + tinyPackagePath + " TestHasParts/one no part\n"
	for name, c := range map[string]struct {
		dir       string // subdirectory of testdata
		arguments []string
		tiny      string // controls TestFailsWhenAsked
		skips     string
		lenient   bool
		fails     string // expected error, or empty for success
		prints    []string
	}{
		"explained skips": {dir: "tiny", skips: both},
		"a missing program in a strict run": {
			dir: "tiny", skips: tinyPackagePath + " TestHasParts/one no part\n", fails: "unexpected skips",
			prints: []string{"skipped: " + tinyPackagePath + " TestNeedsATool: tiny_test.go:11: needs hammer"},
		},
		"tests skipped by -short": {dir: "tiny", skips: both, arguments: []string{"-short"}, prints: []string{"1  more time"}},
		"a missing program": {
			dir: "tiny", skips: tinyPackagePath + " TestHasParts/one no part\n",
			lenient: true, prints: []string{"1  hammer  ", "  TestNeedsATool\n"},
		},
		"a skip that names no remedy": {dir: "tiny", lenient: true, fails: "unexpected skips", prints: []string{"not here"}},
		"a reason without a skip": {
			dir: "tiny", skips: both + tinyPackagePath + " TestPasses no need\n", fails: "unexpected skips",
			prints: []string{"no longer skipped: " + tinyPackagePath + " TestPasses"},
		},
		"a condition without a skip": {dir: "tiny", skips: both + tinyPackagePath + " TestPasses if there is no tool\n"},
		"a failure":                  {dir: "tiny", tiny: "fail", skips: both, fails: "tests failed"},
		"a panic":                    {dir: "tiny", tiny: "panic", skips: both, fails: "tests failed"},
		"an exit":                    {dir: "tiny", tiny: "exit", skips: both, fails: "tests failed"},
		"a compile error":            {dir: "broken", fails: "tests failed"},
		"a filter with no matches":   {dir: "tiny", arguments: []string{"-run", "Nobody"}, fails: "no test ran"},
	} {
		t.Run(name, func(t *testing.T) {
			allowed, err := parseSkips(c.skips)
			require.NoError(t, err)
			var out bytes.Buffer
			err = checkTestRun(bytes.NewReader(runGoTestJSON(t, c.tiny, append(c.arguments, "./testdata/"+c.dir)...)), &out, allowed, !c.lenient)
			if c.fails == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.fails)
			}
			for _, text := range c.prints {
				assert.Contains(t, out.String(), text)
			}
			assert.NotContains(t, out.String(), "=== RUN")
		})
	}
}

// runGoTestJSON returns the output of the go command, whether the tests pass or fail.
func runGoTestJSON(t *testing.T, tiny string, arguments ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"test", "-json"}, arguments...)...)
	cmd.Env = append(os.Environ(), "TINY="+tiny)
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit)
	}
	return out
}

func TestEachAllowedSkipNamesExistingTest(t *testing.T) {
	allowed, err := parseSkips(allowedSkipsText)
	require.NoError(t, err)
	require.NotEmpty(t, allowed)
	for skipped := range allowed {
		name, _, _ := strings.Cut(skipped.Test, "/")
		files, err := filepath.Glob(filepath.Join("..", "..", strings.TrimPrefix(skipped.Package, "lockstep"), "*_test.go"))
		require.NoError(t, err)
		found := false
		for _, file := range files {
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			found = found || bytes.Contains(source, []byte("func "+name+"("))
		}
		assert.True(t, found, "skips.txt names %v, which does not exist", skipped)
	}
}

func TestSkipsNeedReasons(t *testing.T) {
	_, err := parseSkips("lockstep/engine TestApply\n")
	require.ErrorContains(t, err, "needs a package, a test and a reason")
}

func TestStrictRunAllowsOnlyShortModeSkips(t *testing.T) {
	skipped := map[testID]string{
		{"p", "TestNesting/java"}: "a_test.go:1: not with -short: outlasts a TTL",
		{"p", "TestLock/java"}:    "a_test.go:2: needs mvn",
	}
	problems := allowedSkips{}.findMismatches(skipped, nil, true /* strict */)
	require.Len(t, problems, 1)
	require.Contains(t, problems[0], "needs mvn")
}
