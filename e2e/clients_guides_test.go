//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// leaderPreludes define what the guides' election and shutdown examples leave to the application.
var leaderPreludes = map[string]string{
	"python": `import signal, threading
def schedule_jobs(): print("leading")
`,
	"typescript": `import { setTimeout as sleep } from "node:timers/promises";
async function scheduleJobs(signal) {
  console.log("leading");
  await sleep(1e6, undefined, { signal });
}
`,
}

// testGuideLeaderStepsDown combines the guide's election example with its shutdown example, and sends it SIGTERM.
func (i installedClient) testGuideLeaderStepsDown(t *testing.T, c *harness.Cluster) {
	t.Helper()
	guide, err := os.ReadFile("../client/" + i.language + "/README.md")
	require.NoError(t, err)
	program := leaderPreludes[i.language]
	for _, heading := range []string{"## Graceful shutdown\n", "## Leader election\n"} {
		_, section, _ := strings.Cut(string(guide), heading)
		_, code, _ := strings.Cut(strings.Split(section, "```")[1], "\n")
		program += code
	}
	require.NoError(t, os.WriteFile(filepath.Join(i.dir, "leader"+i.fileExtension), []byte(program), 0o600))

	leader := i.startProgram(t, c.DataDir, nil, "leader")
	leader.WaitLineWithPrefix(t, "leading")
	leader.Signal(t, syscall.SIGTERM)
	require.Contains(t, []int{0, 128 + int(syscall.SIGTERM)}, leader.Wait(t), leader.Output())
	successor, err := c.NewClient(t).Acquire(t.Context(), "/elections/scheduler", client.WithWait(5*time.Second))
	require.NoError(t, err, "the leader exited without releasing its lock")
	require.NoError(t, successor.Release(t.Context()))
}
