//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// TestShardingGuideCommandsRun runs all commands of docs/operate/sharding.md in one shell.
func TestShardingGuideCommandsRun(t *testing.T) {
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	page, err := os.ReadFile("../docs/operate/sharding.md")
	require.NoError(t, err)
	script := "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n"
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		script += block[1]
	}
	shell := harness.StartProcess(t, harness.Command{
		Path: testenv.FindBinaryOrSkip(t, "bash"),
		Args: []string{"-exc", strings.ReplaceAll(script, tutorialAddressPrefix, freeAddressPrefix(t))}, Dir: t.TempDir(),
		Env: []string{"PATH=" + filepath.Dir(harness.BinaryPath(t, "lockstep")) + string(os.PathListSeparator) + os.Getenv("PATH")},
	})
	code := shell.Wait(t)
	output := shell.Output()
	t.Log(output)
	require.Zero(t, code)
	var tokens []uint64
	for _, found := range regexp.MustCompile(`(?m)^token (\d+)$`).FindAllStringSubmatch(output, -1) {
		token, err := strconv.ParseUint(found[1], 10, 64)
		require.NoError(t, err)
		tokens = append(tokens, token)
	}
	require.Len(t, tokens, 3)
	require.IsIncreasing(t, tokens)
	require.Equal(t, 2, strings.Count(output, "lockstep get /orders/42\npaid"))
	for _, text := range []string{"copied from a to b: permissions", "has 3 clusters (", "will not serve any paths until you activate"} {
		require.Contains(t, output, text)
	}
}
