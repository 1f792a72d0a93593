//go:build unix

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// testElectRunsOneLeader starts two candidates and kills the winner. The other must only start its command after
// the first command and its child have exited. All clients must see the current leader.
func testElectRunsOneLeader(t *testing.T, c *harness.Cluster) {
	const command = `trap '' TERM; sh -c "trap '' TERM; while :; do sleep 0.05; done" & echo leading $$,$!; wait; wait`
	first := c.StartCLI(t, "elect", "e2e", "--as", "first", "--ttl", "3s", "--", "sh", "-c", command)
	pids := strings.TrimSpace(first.WaitLineWithPrefix(t, "leading "))
	leader := func() string {
		_, out := c.RunCLI(t, "get", "/elections/e2e")
		return strings.TrimSpace(out)
	}
	assert.Equal(t, "first", leader())
	second := c.StartCLI(t, "elect", "e2e", "--as", "second", "--", "sh", "-c", noneRunningScript+"; echo leading; sleep 600", "sh", pids)
	harness.Eventually(t, "a second candidate", func() bool {
		_, out := c.RunCLI(t, "waiters", "/elections")
		return containsAll(out, "/elections/e2e")
	})
	assert.Equal(t, "first", leader())
	first.Signal(t, syscall.SIGKILL)
	second.WaitLineWithPrefix(t, "leading")
	assert.Equal(t, "second", leader())
	second.Signal(t, syscall.SIGTERM)
	assert.Equal(t, 128+15, second.Wait(t), second.Output())
	code, out := c.RunCLI(t, "get", "/elections/e2e")
	require.Equal(t, 1, code, out)
	assert.Contains(t, out, "has no value")
}
