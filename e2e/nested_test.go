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

func testNestedLockDeadlockDetection(t *testing.T, c *harness.Cluster) {
	lockstep := harness.BinaryPath(t, "lockstep")
	for _, inner := range []string{"/cli/self", "/cli/self/below", "/cli", "/cli/self --skip"} {
		args := append([]string{"lock", "/cli/self", "--", lockstep, "lock"}, strings.Fields(inner)...)
		code, out := c.RunCLI(t, append(args, "--", "true")...)
		assert.Equal(t, 64, code, out)
		assert.Contains(t, out, "this command is running under /cli/self and would wait for itself", inner)
	}
	code, out := c.RunCLI(t, "lock", "/cli/self", "--shared", "--", lockstep, "lock", "/cli/self", "--shared", "--", "true")
	assert.Equal(t, 0, code, out)

	t.Run("behind a request that waits for its own lock", func(t *testing.T) {
		for _, inner := range []string{"/cli/reads", "/cli/reads/below"} {
			outer := c.StartCLI(t, "lock", inner, "--shared", "--", "sh", "-c",
				`echo holding; until "$0" waiters /cli/reads | grep -q true; do :; done; "$0" lock "$1" --shared -- true`, lockstep, inner)
			outer.WaitLineWithPrefix(t, "holding")
			writer := c.StartCLI(t, "lock", "/cli/reads", "--", "true")
			assert.Equal(t, 75, outer.Wait(t), outer.Output()) // without the writer, it would have been granted
			assert.Contains(t, outer.Output(), "deadlock")
			assert.Zero(t, writer.Wait(t), writer.Output())
		}
	})
	t.Run("two jobs in opposite order", func(t *testing.T) {
		const script = `echo holding; read go; "$0" lock "$1" -- true`
		one := c.StartCLI(t, "lock", "/cli/one", "--", "sh", "-c", script, lockstep, "/cli/other/below")
		other := c.StartCLI(t, "lock", "/cli/other", "--", "sh", "-c", script, lockstep, "/cli/one")
		one.WaitLineWithPrefix(t, "holding")
		other.WaitLineWithPrefix(t, "holding")
		one.SendLine("")
		other.SendLine("")
		assert.ElementsMatch(t, []int{0, 75}, []int{one.Wait(t), other.Wait(t)}, one.Output()+other.Output())
	})
	t.Run("permits released by others", func(t *testing.T) {
		other := c.StartCLI(t, "lock", "/cli/permits", "--permits", "1/2", "--", "sh", "-c", "echo holding; sleep 600")
		other.WaitLineWithPrefix(t, "holding")
		outer := c.StartCLI(t, "lock", "/cli/permits", "--permits", "1/2", "--", lockstep, "lock",
			"/cli/permits", "--permits", "1/2", "--", "true")
		outer.WaitLineWithPrefix(t, "lockstep: waiting for /cli/permits, which ")
		other.Signal(t, syscall.SIGTERM)
		other.Wait(t)
		assert.Zero(t, outer.Wait(t), outer.Output())
		code, out := c.RunCLI(t, "lock", "/cli/permits", "--permits", "1/2", "--",
			lockstep, "lock", "/cli/permits", "--permits", "2/2", "--", "true")
		assert.Equal(t, 64, code, out)
	})
	t.Run("a handle", func(t *testing.T) {
		code, out := c.RunCLI(t, "acquire", "/cli/step", "--ttl", "10m")
		require.Zero(t, code, out)
		t.Setenv("LOCKSTEP_HANDLE", strings.Fields(out)[0])
		daemon := c.StartCLI(t, "lock", "/cli/step", "--", "true") // indistinguishable from a pipeline step
		assert.Contains(t, daemon.WaitLineWithPrefix(t, "lockstep: waiting for /cli/step"), "LOCKSTEP_HANDLE already holds")
		code, out = c.RunCLI(t, "lock", "/cli/step", "--reentrant", "--skip", "--", "false")
		assert.Zero(t, code, out)
		assert.Contains(t, out, "LOCKSTEP_HANDLE already holds")
		code, out = c.RunCLI(t, "release")
		assert.Zero(t, code, out)
		assert.Zero(t, daemon.Wait(t), daemon.Output())
	})
}
