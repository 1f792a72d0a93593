//go:build unix

package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// testLeaseHandles acquires locks in one process, and renews and releases them in others.
func testLeaseHandles(t *testing.T, c *harness.Cluster) {
	file := filepath.Join(t.TempDir(), "handle")
	code, out := c.RunCLI(t, "acquire", "/cli/handle", "shared:/cli/handle2", "--ttl", "1m", "--file", file)
	require.Equal(t, 0, code, out)
	free := func() bool {
		code, _ := c.RunCLI(t, "lock", "/cli/handle", "--try", "--", "true")
		return code == 0
	}
	assert.False(t, free())
	for range 2 { // the handle is reusable
		code, out = c.RunCLI(t, "renew", "@"+file)
		require.Equal(t, 0, code, out)
	}
	assert.False(t, free())
	code, out = c.RunCLI(t, "release", "@"+file)
	require.Equal(t, 0, code, out)
	assert.True(t, free())
	for _, late := range []string{"renew", "release"} {
		code, out = c.RunCLI(t, late, "@"+file)
		assert.Equal(t, 76, code, "%s: %s", late, out)
		assert.Contains(t, out, "/cli/handle, /cli/handle2 is no longer held")
	}

	code, out = c.RunCLI(t, "acquire", "/cli/short", "--ttl", "3s", "--env")
	require.Equal(t, 0, code, out)
	variables := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		variables[name] = value
	}
	assert.Equal(t, "/cli/short", variables["LOCKSTEP_PATH"])
	assert.NotEmpty(t, variables["LOCKSTEP_TOKEN"])
	code, out = c.RunCLI(t, "lock", "/cli/short", "--wait", "20s", "--", "true")
	assert.Equal(t, 0, code, "the lease was not renewed: %s", out)
	code, out = c.RunCLI(t, "renew", variables["LOCKSTEP_HANDLE"])
	assert.Equal(t, 76, code, out)

	code, out = c.RunCLI(t, "acquire", "/cli/left", "--file", file)
	require.Equal(t, 0, code, out)
	releasing := c.StartCLI(t, "release", "/cli/left", "--force", "--timeout", "1m")
	harness.Eventually(t, "the request to release", func() bool {
		_, out := c.RunCLI(t, "locks", "/cli/left", "-o", "json")
		return strings.Contains(out, `"revocation_number"`)
	})
	releasing.Signal(t, syscall.SIGINT)
	assert.Equal(t, 128+2, releasing.Wait(t))
	code, out = c.RunCLI(t, "release", "/cli/left", "--force", "--timeout", "1s")
	assert.Equal(t, 75, code, "no node is reachable: %s", out)
	assert.Contains(t, out, "lockstep release /cli/left --force --now")
	code, out = c.RunCLI(t, "release", "/cli/left", "--force", "--now")
	assert.Equal(t, 0, code, out)

	for _, badArgs := range [][]string{
		{"renew", "lockstep1.abc"},
		{"release", "@/does/not/exist"},
		{"renew"},
		{"acquire"},
		{"acquire", "/cli/left", "--ttl", "-1ns"}, // the value of client.NoTTL
		{"acquire", "/cli/left", "--file", "/does/not/exist"},
	} {
		code, out = c.RunCLI(t, badArgs...)
		assert.Equal(t, 64, code, "%v: %s", badArgs, out)
	}
}

func TestLeaseHandleRevocationAndQueueing(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	file := filepath.Join(t.TempDir(), "handle")
	t.Run("a revoked lease stays locked until it is released", func(t *testing.T) {
		run := newCLIRunner(t, c)
		run(0, "acquire /revoked --file "+file)
		run(75, "release /revoked --force --timeout 2s")
		assert.Contains(t, run(76, "renew @"+file), "is being revoked")
		run(75, "acquire /revoked --try")
		run(0, "release @"+file)
		run(0, "acquire /revoked --try")
	})
	t.Run("losing one lock fails renew and release", func(t *testing.T) {
		run := newCLIRunner(t, c)
		run(0, "acquire shared:/broken /kept --file "+file)
		run(0, "release /broken --force --now")
		run(76, "renew @"+file)
		run(75, "acquire /kept --shared --try")
		run(76, "release @"+file)
		run(0, "acquire /kept --try")
	})
	t.Run("interrupted and superseded requests leave the queue", func(t *testing.T) {
		run := newCLIRunner(t, c)
		run(0, "acquire /queue --file "+file)
		queue := func(flag string) *harness.Process {
			p := c.StartCLI(t, "acquire", "/queue", flag)
			p.WaitLineWithPrefix(t, "lockstep: waiting for /queue, ")
			return p
		}
		interrupted := queue("--wait=10m")
		interrupted.Signal(t, syscall.SIGINT)
		assert.Equal(t, 128+2, interrupted.Wait(t))
		assert.Contains(t, run(0, "waiters /queue -o json"), `"waiters": []`)
		older := queue("--latest")
		newer := queue("--latest")
		assert.Equal(t, 75, older.Wait(t), older.Output())
		run(0, "release @"+file)
		assert.Zero(t, newer.Wait(t), newer.Output())
	})
}
