package repotest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestClientCasesDocMatchesConformanceSuite(t *testing.T) {
	chdirToRoot(t)
	page, err := os.ReadFile("docs/internals/client-cases.md")
	require.NoError(t, err)
	for _, link := range regexp.MustCompile(`\[([\w ]+)\]\(\.\./\.\./([^)]+\.(?:go|py|ts))\)`).FindAllStringSubmatch(string(page), -1) {
		source, err := os.ReadFile(link[2])
		require.NoError(t, err)
		assert.True(t, regexp.MustCompile(`(func |def |test\(")`+link[1]+`[("]`).Match(source), "there is no test %s", link[0])
	}

	files, err := filepath.Glob("e2e/conformance/*_test.go")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, test := range regexp.MustCompile(`func (Test\w+)\(t `).FindAllStringSubmatch(string(source), -1) {
			assert.True(t, strings.Contains(string(page), "["+test[1]+"]"), "docs/internals/client-cases.md has no row for %s", test[1])
		}
	}
}

func TestClientMutantsApply(t *testing.T) {
	chdirToRoot(t)
	patches, err := filepath.Glob("e2e/conformance/testdata/mutants/*.patch")
	require.NoError(t, err)
	require.NotEmpty(t, patches)
	for _, patch := range patches {
		output, err := exec.CommandContext(t.Context(), "git", "apply", "--check", patch).CombinedOutput()
		assert.NoError(t, err, "%s: %s", patch, output)
	}
}
