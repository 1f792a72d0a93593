//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestJoinRejoinsUnlessNameIsTakenOrRevoked(t *testing.T) {
	testenv.SkipIfShort(t, "waits for sessions to expire")
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	join := func(name, ttl string) *harness.Process {
		p := c.StartCLI(t, "join", "/web", name, "--ttl", ttl, "--", "sh", "-c", "echo token=${LOCKSTEP_TOKEN-none}; exec sleep 600")
		assert.Equal(t, "none", p.WaitLineWithPrefix(t, "token="))
		return p
	}
	observer := c.NewClient(t)
	awaitListed := func(name string, want bool) {
		harness.Eventually(t, "the listing of "+name, func() bool {
			value, err := observer.Value(t.Context(), "/web/"+name)
			return err == nil && (value.GrantToken != 0) == want
		})
	}
	survivor, replaced := join("a", "5s"), join("b", "5s")
	survivor.Signal(t, syscall.SIGSTOP)
	replaced.Signal(t, syscall.SIGSTOP)
	successor := join("b", "1m")
	awaitListed("a", false)
	survivor.Signal(t, syscall.SIGCONT)
	replaced.Signal(t, syscall.SIGCONT)

	awaitListed("a", true)
	assert.Equal(t, 76, replaced.Wait(t), replaced.Output())
	assert.Contains(t, replaced.Output(), "the name is in use by another process")
	assertCLIExit(t, c, 0, "", "release", "/web/b", "--force")
	assert.Equal(t, 76, successor.Wait(t), successor.Output())

	c.Nodes[0].Kill(t)
	survivor.Signal(t, syscall.SIGTERM)
	survivor.Wait(t)
	assert.Contains(t, survivor.Output(), "may still be listed")
}

func TestJoinStartsDuringAnOutage(t *testing.T) {
	testenv.SkipIfShort(t, "waits for a name that is in use")
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	join := func(name string, flags ...string) *harness.Process {
		const script = "trap '' HUP; echo working; exec sleep 600"
		return c.StartCLI(t, slices.Concat([]string{"join", "/web", name, "--as", "address"}, flags, []string{"--", "sh", "-c", script})...)
	}
	join("taken", "--ttl=5m").WaitLineWithPrefix(t, "working")
	c.Nodes[0].Kill(t)
	const timeout = "--timeout=2s"
	late, stopped, duplicate := join("a", timeout), join("b", timeout), join("taken", timeout, "--ttl=5s")
	strict := join("c", timeout, "--strict")
	for _, p := range []*harness.Process{late, stopped, duplicate} {
		p.WaitLineWithPrefix(t, "working")
	}
	assert.Equal(t, 69, strict.Wait(t), strict.Output())
	late.Signal(t, syscall.SIGHUP)
	stopped.Signal(t, syscall.SIGTERM)
	stopped.Wait(t)

	c.Nodes[0].Start(t)
	late.WaitLineWithPrefix(t, "lockstep: /web/a has joined")
	assertCLIExit(t, c, 0, "^address$", "get", "/web/a")
	assert.Equal(t, 76, duplicate.Wait(t), duplicate.Output())
	assertCLIExit(t, c, 0, "", "release", "/web/a", "--force")
	assert.Equal(t, 76, late.Wait(t), late.Output())
}

func TestJoinDeregistersBeforeCommandDrains(t *testing.T) {
	t.Parallel()
	const script = `trap 'echo "reload: $("$0" get /web/a)."' HUP
		trap 'echo "drain: $("$0" get /web/a 2>/dev/null)."' TERM QUIT
		echo working; until [ -e "$1" ]; do sleep 0.1; done`
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for flag, stop := range map[string]syscall.Signal{
		"--strict=false": syscall.SIGTERM, "--strict": syscall.SIGTERM, "--ttl=1m": syscall.SIGQUIT,
	} {
		drained := filepath.Join(t.TempDir(), "drained")
		p := c.StartCLI(t, "join", "/web", "a", flag, "--as", "address", "--", "sh", "-c", script, harness.BinaryPath(t, "lockstep"), drained)
		p.WaitLineWithPrefix(t, "working")
		p.Signal(t, syscall.SIGHUP)
		assert.Equal(t, "address.", p.WaitLineWithPrefix(t, "reload: "), flag)
		p.Signal(t, stop)
		assert.Equal(t, ".", p.WaitLineWithPrefix(t, "drain: "), flag)
		assertCLIExit(t, c, 75, "the name is in use by another process", "join", "/web", "a", "--wait", "0s", "--", "true")
		require.NoError(t, os.WriteFile(drained, nil, 0o600))
		assert.Zero(t, p.Wait(t), p.Output())
	}
}
