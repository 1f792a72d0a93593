package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// TestRedisMigrationGuide follows the migration guide on the cluster from the Linux guide. Each
// node has a network namespace, so no address or port has to change.
func TestRedisMigrationGuide(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "follows two pages of the documentation")
	for _, program := range []string{"/usr/sbin/haproxy", "redis-cli", "ip", "unshare"} {
		testenv.FindBinaryOrSkip(t, program)
	}
	if os.Geteuid() != 0 || exec.Command("unshare", "--net", "python3", "-c", "import redis").Run() != nil {
		t.Skip("needs root, network namespaces and redis-py")
	}
	dir := t.TempDir()
	saveInstallDocExamples(t, dir)
	require.Equal(t, 7, saveMigrationSteps(t, dir), "the script must use each block")
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	shell := harness.StartProcess(t, harness.Command{
		Path: testenv.FindBinaryOrSkip(t, "unshare"), Dir: dir,
		Args: []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", root + "/e2e/testdata/redis_move.sh", root},
		Env:  []string{"PATH=" + filepath.Dir(harness.BinaryPath(t, "lockstep")) + ":/usr/sbin:" + os.Getenv("PATH")},
	})
	t.Cleanup(func() { t.Log(shell.Output()) })
	for _, stage := range []string{"installed", "moved", "balanced", "failed over"} {
		shell.WaitLineWithPrefix(t, "done: "+stage)
	}
	require.Zero(t, shell.Wait(t))
}

// saveMigrationSteps writes the guide's code blocks to files such as redis-2.sh and returns the count.
func saveMigrationSteps(t *testing.T, dir string) int {
	t.Helper()
	_, section, _ := strings.Cut(readGuide(t, "migrate-from-redis"), "\n## Migrate an application\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks, count := regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(section, -1), map[string]int{}
	for _, block := range blocks {
		language := block[1]
		count[language]++
		require.NoError(t, os.WriteFile(fmt.Sprintf("%s/redis-%d.%s", dir, count[language], language), []byte(block[2]), 0o600))
	}
	return len(blocks)
}
