package catalog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const testPatchHeader = "It counts one too few.\nNeeds: anything\nCaught by: reference-model\n\n"

func TestWeavePutsTheChangedBodyBehindASwitch(t *testing.T) {
	root, out := t.TempDir(), t.TempDir()
	source := "package a\n\nfunc (c *counter) add(n int) {\n\tc.sum += n\n\tc.calls++\n}\n\nfunc one() int {\n\treturn 1\n}\n"
	require.NoError(t, os.WriteFile(filepath.Join(root, "a.go"), []byte(source), 0o600))
	m, err := parsePatch("too-few",
		testPatchHeader+"--- a.go counter.add\n-\tc.sum += n\n+\tc.sum += n - 1\n\n--- a.go one\n-\treturn 1\n+\treturn zero()\n\n"+
			"+++ b.go\n+package a\n+\n+func zero() int { return 0 }\n")
	require.NoError(t, err)
	overlay, err := Weave(root, out, []Mutant{m})
	require.NoError(t, err)
	woven, err := os.ReadFile(overlay.Replace[filepath.Join(root, "a.go")])
	require.NoError(t, err)
	assert.Equal(t, `package a; import "lockstep/internal/testprobe"

func (c *counter) add(n int) {
if testprobe.IsMutantActive("too-few") {
	c.sum += n - 1
	c.calls++
	return
}
//line a.go:3

	c.sum += n
	c.calls++
}

func one() int {
if testprobe.IsMutantActive("too-few") {
	return zero()
}
//line a.go:8

	return 1
}
`, string(woven))
	added, err := os.ReadFile(overlay.Replace[filepath.Join(root, "b.go")])
	require.NoError(t, err)
	assert.Equal(t, "package a\n\nfunc zero() int { return 0 }\n", string(added))

	for text, want := range map[string]string{
		"--- c.go one\n-\treturn 1\n":                  "c.go",
		"--- a.go two\n-\treturn 1\n":                  "no function two",
		"--- a.go one\n-\treturn 2\n":                  "0 times",
		"--- a.go one\n \treturn 1\n":                  "changes nothing",
		"--- a.go one\n-func one() int {\n+func() {\n": "signature",
	} {
		m, err := parsePatch("wrong", testPatchHeader+text)
		require.NoError(t, err)
		_, err = Weave(root, out, []Mutant{m})
		require.ErrorContains(t, err, want, text)
	}
}

func TestInvalidPatchesAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"It is wrong.\n": "empty line",
		"It is wrong.\nNeeds: x\n\n--- a.go f\n-x\n": "a Caught by line",
		"It is wrong.\nNeed: x\n\n--- a.go f\n-x\n":  "line 2",
		testPatchHeader:                         "changes nothing",
		testPatchHeader + "-x\n":                "before the first function",
		testPatchHeader + "--- a.go f\nx\n":     "must begin with a space",
		testPatchHeader + "+++ a.go\npackage\n": "does not begin with +",
	} {
		_, err := parsePatch("wrong", text)
		require.ErrorContains(t, err, want, text)
		require.True(t, strings.HasPrefix(err.Error(), "wrong.patch: "))
	}
}

func TestWeaveKeepsNamedResultsInScope(t *testing.T) {
	m, err := parsePatch("other", testPatchHeader+"--- a.go f\n-\tn, err := g()\n+\tn, err := h()\n")
	require.NoError(t, err)
	root := t.TempDir()
	source := "package a\n\nfunc f() (err error) {\n\tn, err := g()\n\treturn\n}\n"
	require.NoError(t, os.WriteFile(filepath.Join(root, "a.go"), []byte(source), 0o600))
	overlay, err := Weave(root, t.TempDir(), []Mutant{m})
	require.NoError(t, err)
	woven, err := os.ReadFile(overlay.Replace[filepath.Join(root, "a.go")])
	require.NoError(t, err)
	assert.Contains(t, string(woven), "return func() (err error) {\n\tn, err := h()\n\treturn\n}()")
}
