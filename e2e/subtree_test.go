//go:build unix

package e2e

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

func TestRecursiveReleaseAndSetOnCommandLine(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	run := func(want int, args ...string) string {
		t.Helper()
		code, out := c.RunCLI(t, args...)
		require.Equal(t, want, code, out)
		return out
	}
	for _, path := range []string{"/a", "/a/job", "/ab"} {
		run(0, "set", path, "x")
	}
	run(1, "lock", "/a/failed", "/ab", "--persistent", "--", "false")
	job := c.StartCLI(t, "lock", "/a/job", "--", "sh", "-c", "echo running; exec sleep 600")
	job.WaitLineWithPrefix(t, "running")

	assert.Contains(t, run(0, "release", "/", "--recursive", "--dry-run"), "grants at and below /: 3; nothing was changed")
	assert.Contains(t, run(0, "set", "/a", "", "--recursive", "--dry-run", "-o", "json"), `"outcome": "untouched"`)
	assert.Contains(t, run(75, "set", "/a/job", "", "--recursive"), "1 rejected")
	assert.Contains(t, run(0, "release", "/a", "--force", "--recursive", "--reason", "tidying up"), ": 2 ended")
	assert.Equal(t, 76, job.Wait(t))
	assert.Contains(t, job.Output(), "tidying up")
	assert.Contains(t, run(0, "set", "/a", "", "-r"), ": 2 cleared")
	assert.Contains(t, run(0, "set", "/a", "", "-r", "-o", "json"), `"values": []`)

	run(0, "acquire", "/pipeline", "--ttl", "10m")
	assert.Contains(t, run(0, "release", "/", "--force", "--now", "-r", "--yes"), ": 2 ended")
	assert.Contains(t, run(0, "set", "/", "", "-r", "--yes"), ": 1 cleared")
}
