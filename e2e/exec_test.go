//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// runWithCleanEnv runs a shell script with only the given environment and the cluster's connection settings.
func runWithCleanEnv(t *testing.T, c *harness.Cluster, script string, env ...string) (code int, out string) {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", script, harness.BinaryPath(t, "lockstep"))
	cmd.Dir, cmd.Env = "/", append(env, "LOCKSTEP_DATA="+c.DataDir)
	text, err := cmd.CombinedOutput()
	if err != nil {
		require.IsType(t, &exec.ExitError{}, err)
	}
	return cmd.ProcessState.ExitCode(), string(text)
}

// testExecMatchesStandardTools checks that lockstep executes commands the same way as env(1),
// flock, nohup and sudo.
func testExecMatchesStandardTools(t *testing.T, c *harness.Cluster) {
	script := filepath.Join(t.TempDir(), "script")
	harness.WriteExecutable(t, script, "echo \"$1 of $#\"; exit 3\n")
	for name, x := range map[string]struct {
		command string
		env     []string
	}{
		"script without #!":                {"'" + script + "' one 'a b'", nil},
		"script without #!, with sockets":  {"'" + script + "' one 'a b'", []string{"LISTEN_FDS=0"}},
		"a command when PATH is not set":   {"uname -s", nil},
		"a command when PATH is set":       {"uname -s", []string{"PATH=" + os.Getenv("PATH")}},
		"a missing command without a PATH": {"no-such-command 2>/dev/null", nil},
	} {
		t.Run(name, func(t *testing.T) {
			before := ""
			if len(x.env) > 0 && strings.HasPrefix(x.env[0], "LISTEN") {
				before = "export LISTEN_PID=$$; exec "
			}
			wantCode, want := runWithCleanEnv(t, c, before+"/usr/bin/env "+x.command, x.env...)
			code, out := runWithCleanEnv(t, c, before+`"$0" lock /launched -- `+x.command, x.env...)
			assert.Equal(t, wantCode, code, out)
			assert.Equal(t, want, out)
		})
	}
}

func testReportsExecErrors(t *testing.T, c *harness.Cluster) {
	script := filepath.Join(t.TempDir(), "script")
	harness.WriteExecutable(t, script, "#!/no/such/interpreter\n")
	code, out := c.RunCLI(t, "lock", "/launched", "--", script)
	assert.Equal(t, 126, code, out)
	assert.Contains(t, out, "needs an interpreter that does not exist")
	code, out = c.RunCLI(t, "lock", "/launched", "--", t.TempDir())
	assert.Equal(t, 126, code, out)
	assert.Contains(t, out, "is a directory")
}

// testAddsOnlyLockstepEnv compares the command's environment with its parent's.
func testAddsOnlyLockstepEnv(t *testing.T, c *harness.Cluster) {
	given := []string{"PATH=" + os.Getenv("PATH"), "A=a b", "EMPTY="}
	_, want := runWithCleanEnv(t, c, "env", given...)
	code, out := runWithCleanEnv(t, c, `"$0" lock /launched -- env`, given...)
	require.Equal(t, 0, code, out)
	without := func(env string) []string {
		lines := slices.DeleteFunc(strings.Split(env, "\n"), func(v string) bool {
			return strings.HasPrefix(v, "LOCKSTEP_") || strings.HasPrefix(v, "_=") // the shell sets _
		})
		slices.Sort(lines)
		return lines
	}
	assert.Equal(t, without(want), without(out))
}

func testLowFileDescriptorLimit(t *testing.T, c *harness.Cluster) {
	for _, limit := range []string{"256", "64"} {
		code, out := runWithCleanEnv(t, c, "ulimit -n "+limit+`; "$0" lock /launched -- sh -c 'ulimit -n'`, "PATH="+os.Getenv("PATH"))
		assert.Equal(t, 0, code, out)
		assert.Equal(t, limit+"\n", out)
	}
	for _, limit := range []string{"4", "5", "6", "7", "8"} {
		code, out := runWithCleanEnv(t, c, "ulimit -n "+limit+`; exec "$0" lock /launched -- true`, "PATH="+os.Getenv("PATH"))
		assert.Equal(t, 71, code, out)
	}
}

// testOrphanCleanupWithoutProcfs runs a command that leaves an orphan when /proc is missing or belongs to another
// PID namespace.
func testOrphanCleanupWithoutProcfs(t *testing.T, c *harness.Cluster) {
	for name, hide := range map[string]string{"no /proc": "mount -t tmpfs none /proc", "of another namespace": "true"} {
		t.Run(name, func(t *testing.T) {
			inside := "exec unshare --user --map-root-user --mount --pid --fork --kill-child sh -c '" + hide + ` && "$0" "$@"' `
			if code, out := runWithCleanEnv(t, c, inside+"true", "PATH="+os.Getenv("PATH")); code != 0 {
				t.Skipf("needs unshare and user namespaces: %s", out)
			}
			code, out := runWithCleanEnv(t, c, inside+`sh -c '
left=$("$0" lock /launched/left --yield 100ms -- sh -c "sleep 600 >/dev/null & echo \$!")
[ -n "$left" ] || exit 1
for i in 1 2 3 4 5 6 7 8 9 10; do kill -0 $left 2>/dev/null || exit 0; sleep 0.1; done # process 1 may have to reap it
exit 2' "$0"`, "PATH="+os.Getenv("PATH"))
			assert.Zero(t, code, "the process that was left behind still runs: %s", out)

			for command, want := range map[string]int{"lock --kill-daemons": 64, "elect --kill-daemons": 64, "elect": 0} {
				code, out := runWithCleanEnv(t, c, inside+`"$0" `+command+" /launched/left -- true", "PATH="+os.Getenv("PATH"))
				assert.Equal(t, want, code, "%s: %s", command, out)
			}
		})
	}
}

// testClosedOutputPipe closes lockstep's output pipe. The command must still get time to shut down.
func testClosedOutputPipe(t *testing.T, c *harness.Cluster) {
	saved := filepath.Join(t.TempDir(), "saved")
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	cmd := exec.Command(harness.BinaryPath(t, "lockstep"), "lock", "/launched/unread", "--yield", "1m", "--ttl", "2m", "--",
		"sh", "-c", `trap 'sleep 0.5; echo once >"$0"; exit' TERM; echo begun >&2; exec 2>/dev/null; while :; do sleep 0.05; done`, saved)
	cmd.Env, cmd.Stderr = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir), writer
	require.NoError(t, cmd.Start())
	require.NoError(t, writer.Close())
	_, err = reader.Read(make([]byte, 100))
	require.NoError(t, err)
	require.NoError(t, reader.Close())
	code, out := c.RunCLI(t, "release", "/launched/unread", "--force")
	assert.Equal(t, 0, code, out)
	_ = cmd.Wait()
	assert.Equal(t, 76, cmd.ProcessState.ExitCode(), "%v", cmd.ProcessState)
	assert.FileExists(t, saved)
}

// testUnwritableHandleReleasesLock checks that a lock is released if its handle cannot be written to the output.
func testUnwritableHandleReleasesLock(t *testing.T, c *harness.Cluster) {
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	require.NoError(t, reader.Close())
	defer writer.Close()
	cmd := exec.Command(harness.BinaryPath(t, "lockstep"), "acquire", "/launched/handle")
	cmd.Env, cmd.Stdout = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir), writer
	var exit *exec.ExitError
	require.ErrorAs(t, cmd.Run(), &exit)
	ws, ok := exit.Sys().(syscall.WaitStatus)
	require.True(t, ok)
	assert.Equal(t, 1, ws.ExitStatus())
	code, out := c.RunCLI(t, "lock", "/launched/handle", "--try", "--", "true")
	assert.Equal(t, 0, code, out)
}
