//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// A daemon started under a lock, such as a restarted CI runner, inherits the environment but not the
// lock. Its requests must be treated as neither reentrant nor self-deadlocking.
func testDaemonsDoNotInheritLock(t *testing.T, c *harness.Cluster) {
	testenv.FindBinaryOrSkip(t, "setsid")
	lockstep, dir := harness.BinaryPath(t, "lockstep"), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	read := func(name string) string {
		text, err := os.ReadFile(file(name))
		if !os.IsNotExist(err) {
			require.NoError(t, err)
		}
		return string(text)
	}
	require.NoError(t, os.WriteFile(file("daemon"), []byte(`
touch started
until [ -e during ]; do sleep 0.05; done
"$0" lock /cli/daemon --reentrant --try -- true 2>&1; echo "during $?"
"$0" lock /cli/daemon --reentrant -- sh -c 'until [ -e after ]; do sleep 0.05; done'
"$0" set /cli/daemon ours >/dev/null; echo "then $?"
touch done
`), 0o600))
	deploys := c.StartCLI(t, "lock", "/cli/daemon", "--", "sh", "-c",
		`cd "$1"; (setsid sh -c ". ./daemon" "$2" >said 2>&1 &) ; until [ -e started ]; `+
			`do sleep 0.05; done; echo running; until [ -e over ]; do sleep 0.05; done`, "sh", dir, lockstep)
	deploys.WaitLineWithPrefix(t, "running")
	require.NoError(t, os.WriteFile(file("during"), nil, 0o600))
	harness.Eventually(t, "a rejection", func() bool { return containsAll(read("said"), "during") })
	assert.Contains(t, read("said"), "during 75\n")
	require.NoError(t, os.WriteFile(file("over"), nil, 0o600))
	assert.Zero(t, deploys.Wait(t), deploys.Output())
	harness.Eventually(t, "the daemon to hold the lock", func() bool {
		code, out := c.RunCLI(t, "lock", "/cli/daemon", "--try", "--", "true")
		return code == 75 && containsAll(out, "has been held")
	})
	require.NoError(t, os.WriteFile(file("after"), nil, 0o600))
	harness.Eventually(t, "the end of the daemon", func() bool { return containsAll(read("said"), "then") })
	assert.Contains(t, read("said"), "then 0\n")
}

// A command exits and leaves a daemon behind. The next holder checks whether it is still running.
func testKillDaemonsFlag(t *testing.T, c *harness.Cluster) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for command, survives := range map[string]bool{
		"elect": false, "elect --kill-daemons=false": true, "lock": true, "lock --kill-daemons": false,
	} {
		args := append(strings.Fields(command), "/cli/server", "--", "sh", "-c", `setsid sh -c 'sleep 600 >&- 2>&- & echo daemon $!'; exit`)
		server := c.StartCLI(t, args...)
		daemon, err := strconv.Atoi(strings.TrimSpace(server.WaitLineWithPrefix(t, "daemon ")))
		require.NoError(t, err)
		require.Zero(t, server.Wait(t), server.Output())
		code, out := c.RunCLI(t, "lock", "/cli/server", "--", "sh", "-c", noneRunningScript, "sh", strconv.Itoa(daemon))
		assert.Equal(t, survives, code != 0, "%s: %s", command, out)
		if code != 0 {
			require.NoError(t, syscall.Kill(daemon, syscall.SIGKILL))
		}
	}
}

// A script requests a lock that its caller already holds.
func testReentrantLockDoesNotWait(t *testing.T, c *harness.Cluster) {
	lockstep := harness.BinaryPath(t, "lockstep")
	for _, x := range []struct {
		name         string
		outer, inner []string
		want         int
	}{
		{"the same", []string{"/cli/re"}, []string{"/cli/re"}, 7},
		{"below it", []string{"/cli/re"}, []string{"/cli/re/below", "/cli/re"}, 7},
		{"a weaker mode", []string{"/cli/re"}, []string{"/cli/re", "--shared"}, 7},
		{"a stronger mode", []string{"/cli/re", "--shared"}, []string{"/cli/re"}, 64},
		{"killing daemons", []string{"/cli/re"}, []string{"/cli/re", "--kill-daemons"}, 64},
		{"one of two", []string{"/cli/re"}, []string{"/cli/re", "/cli/other"}, 7},
		{"none", []string{"/cli/re"}, []string{"/cli/other"}, 7},
		{"permits", []string{"/cli/re", "--permits", "2/3"}, []string{"/cli/re", "--permits", "2/3"}, 7},
		{"a part of the permits", []string{"/cli/re", "--permits", "2/3"}, []string{"/cli/re", "--permits", "1/3"}, 64},
	} {
		t.Run(x.name, func(t *testing.T) {
			args := append(append([]string{"lock"}, x.outer...), "--", lockstep, "lock", "/cli/between", "--", lockstep, "lock", "--reentrant")
			code, out := c.RunCLI(t, append(append(args, x.inner...), "--", "sh", "-c", "exit 7")...)
			assert.Equal(t, x.want, code, out)
		})
	}
}

// testLatestSupersedesOlderWaiter checks that other clients can see the lock holder's note, and that the newest
// queued deployment runs next.
func testLatestSupersedesOlderWaiter(t *testing.T, c *harness.Cluster) {
	held := c.StartCLI(t, "lock", "/cli/latest", "--note", "release 4.2, ask in #ops", "--", "sh", "-c", "echo holding; sleep 600")
	held.WaitLineWithPrefix(t, "holding")
	older := c.StartCLI(t, "lock", "/cli/latest", "--latest", "--", "echo", "older")
	older.WaitLineWithPrefix(t, "lockstep: waiting for /cli/latest, which ")
	assert.Contains(t, older.Output(), "(release 4.2, ask in #ops)")
	newer := c.StartCLI(t, "lock", "/cli/latest", "--latest", "--note", "release 4.3", "--", "echo", "newer")
	assert.Equal(t, 75, older.Wait(t))
	assert.Contains(t, older.Output(), "(release 4.3)")
	other := c.StartCLI(t, "lock", "/cli/latest", "--", "echo", "other")
	other.WaitLineWithPrefix(t, "lockstep: waiting for /cli/latest, which ")
	held.Signal(t, syscall.SIGTERM)
	held.Wait(t)
	assert.Zero(t, newer.Wait(t), "a request without --latest replaces nothing")
	assert.Zero(t, other.Wait(t))
}

// A job is only skipped silently if another host is running it.
func testSkipOnlySkipsRunningJobs(t *testing.T, c *harness.Cluster) {
	code, out := c.RunCLI(t, "lock", "/cli/stuck", "--persistent", "--", "false")
	require.Equal(t, 1, code, out)
	for _, args := range [][]string{{"--skip"}, {"--skip", "--wait", "100ms"}, {"--try", "--conflict-exit-code", "9"}} {
		code, out = c.RunCLI(t, append(append([]string{"lock", "/cli/stuck"}, args...), "--", "true")...)
		assert.Equal(t, 75, code, "%v: %s", args, out)
		assert.Contains(t, out, "lockstep release /cli/stuck --force", args)
	}
	code, out = c.RunCLI(t, "release", "/cli/stuck", "--force")
	require.Zero(t, code, out)
	held := c.StartCLI(t, "lock", "/cli/stuck", "--", "sh", "-c", "echo holding; sleep 600")
	held.WaitLineWithPrefix(t, "holding")
	for _, args := range [][]string{{"--try"}, {"--wait", "100ms"}} {
		code, out = c.RunCLI(t, append(append([]string{"lock", "/cli/stuck", "--conflict-exit-code", "9"}, args...), "--", "true")...)
		assert.Equal(t, 9, code, "%v: %s", args, out)
	}
	held.Signal(t, syscall.SIGTERM)
	held.Wait(t)
}

// Image tags and Redis keys can have suffixes that look like lock modes.
func testPathsParseConsistently(t *testing.T, c *harness.Cluster) {
	for _, path := range []string{"/cli/app:s", "/cli/app:2of5"} {
		held := c.StartCLI(t, "lock", path, "--", "sh", "-c", `echo "holding $LOCKSTEP_PATH"; sleep 600`)
		assert.Equal(t, path, held.WaitLineWithPrefix(t, "holding "))
		assert.Contains(t, held.Output(), "lockstep: treating "+path+" as a literal path")
		code, out := c.RunCLI(t, "lock", path, "--try", "--", "true")
		assert.Equal(t, 75, code, out)
		code, out = c.RunCLI(t, "lock", "X:"+path+"/below", "--try", "--", "true")
		assert.Equal(t, 75, code, out)
		held.Signal(t, syscall.SIGTERM)
		held.Wait(t)
	}
}

// Each job in a pool gets a distinct permit number, for example to select a device.
func testPermitNumbersAreDistinct(t *testing.T, c *harness.Cluster) {
	job := func(permits string) *harness.Process {
		return c.StartCLI(t, "lock", "/cli/phones", "--permits", permits, "--", "sh", "-c", `echo "phone $LOCKSTEP_PERMIT."; sleep 600`)
	}
	one, two := job("1/4"), job("2/4")
	first, others := one.WaitLineWithPrefix(t, "phone "), two.WaitLineWithPrefix(t, "phone ")
	assert.Contains(t, []string{"1. 2 3.", "3. 1 2.", "2. 1 3."}, first+" "+others)
	one.Signal(t, syscall.SIGTERM)
	one.Wait(t)
	again := job("1/4")
	assert.Equal(t, first, again.WaitLineWithPrefix(t, "phone "))
	for _, p := range []*harness.Process{two, again} {
		p.Signal(t, syscall.SIGTERM)
		p.Wait(t)
	}
}

// A command succeeds under a persistent lock, but lockstep is suspended until its session expires.
func testLateSuccessReleasesPersistentLock(t *testing.T, c *harness.Cluster) {
	p := c.StartCLI(t, "lock", "/cli/late", "--ttl", "3s", "--persistent", "--", "sh", "-c", "echo begun; kill -STOP $PPID")
	p.WaitLineWithPrefix(t, "begun")
	p.Signal(t, syscall.SIGSTOP)
	harness.Eventually(t, "the end of the session", func() bool {
		_, out := c.RunCLI(t, "locks", "/cli/late")
		return containsAll(out, "an ended session")
	})
	for _, pid := range append(childPIDs(t, p.Pid()), p.Pid()) {
		_ = syscall.Kill(pid, syscall.SIGCONT) // the guard resumes lockstep, which may then reap the deputy and exit
	}
	assert.Zero(t, p.Wait(t), p.Output())
	code, out := c.RunCLI(t, "lock", "/cli/late", "--try", "--", "true")
	assert.Zero(t, code, out)
}

// `timeout -s KILL` sends its signal to lockstep's whole process group, which the daemon has left.
func TestDaemonDiesWithTheProcessGroup(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "waits for sessions to expire")
	testenv.FindBinaryOrSkip(t, "setsid")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		server := c.StartCLI(t, "elect", "/server", "--ttl", "4s", "--", "sh", "-c",
			`setsid sh -c 'sleep 600 >&- 2>&- & echo daemon $!'; echo first $$; sleep 600`)
		daemon := strings.TrimSpace(server.WaitLineWithPrefix(t, "daemon "))
		first, err := strconv.Atoi(strings.TrimSpace(server.WaitLineWithPrefix(t, "first ")))
		require.NoError(t, err)
		group, err := syscall.Getpgid(first)
		require.NoError(t, err)
		require.NotEqual(t, syscall.Getpgrp(), group)
		require.NoError(t, syscall.Kill(-group, sig))
		code, out := c.RunCLI(t, "lock", "/server", "--", "sh", "-c", noneRunningScript, "sh", daemon)
		assert.Zero(t, code, "%v: %s", sig, out)
		_ = syscall.Kill(-group, syscall.SIGKILL)
	}
}
