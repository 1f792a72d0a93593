//go:build unix

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

// TestCommandLine tests the command line on one cluster. Each subtest uses its own paths.
func TestCommandLine(t *testing.T) {
	testenv.SkipIfShort(t, "runs dozens of commands")
	c := harness.StartCluster(t, harness.Options{})
	for _, part := range []struct {
		name string
		run  func(*testing.T, *harness.Cluster)
	}{
		{"exit codes", testExitCodes},
		{"environment of the command", testCommandEnvironment},
		{"environment under nested locks", testNestedLockEnvironment},
		{"listings", testListingCommands},
		{"watch resumes", testWatchResumesFromPosition},
		{"stopped past its TTL it kills the command", testSuspendedCLIKillsCommand},
		{"killed with -9 its command dies too", testKilledCLIKillsCommand},
		{"hold ends before the command", testHoldExpiryStopsCommand},
		{"held on after the command", testMinHoldKeepsLock},
		{"locks without a command", testLeaseHandles},
		{"says what it waits for", testReportsWaitReason},
		{"waits for no lock of its own", testNestedLockDeadlockDetection},
		{"daemons run under no lock", testDaemonsDoNotInheritLock},
		{"daemons end with an election", testKillDaemonsFlag},
		{"runs at once under its lock", testReentrantLockDoesNotWait},
		{"latest deployment", testLatestSupersedesOlderWaiter},
		{"skips only what others run", testSkipOnlySkipsRunningJobs},
		{"frees after a late success", testLateSuccessReleasesPersistentLock},
		{"paths mean the same everywhere", testPathsParseConsistently},
		{"permits have numbers", testPermitNumbersAreDistinct},
		{"interrupted while waiting", testInterruptWhileWaiting},
		{"one of two candidates leads", testElectRunsOneLeader},
		{"stranger", testUntrustedCertRejected},
		{"with a configuration file alone", testConfigFileOnly},
		{"reached by name", testEndpointByHostname},
		{"endpoint is an HTTP port", testHTTPEndpointIsExplained},
		{"timeout limits the wait", testTimeoutLimitsWait},
		{"expired certificate", testExpiredCertRejected},
		{"certificate that expires soon", testExpiringCertWarning},
		{"bench", testBenchCommand},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, c) })
	}
}

func testExitCodes(t *testing.T, c *harness.Cluster) {
	for _, x := range []struct {
		name string
		args string
		want int
	}{
		{"success", "lock /cli/codes -- true", 0},
		{"command's own", "lock /cli/codes -- sh -c exit\\ 42", 42},
		{"signal", "lock /cli/codes -- sh -c kill\\ -9\\ $$", 137},
		{"empty segment", "lock /cli//codes -- true", 64},
		{"dots", "lock /cli/../codes -- true", 64},
		{"no path", "lock cli -- true", 64},
		{"only the root", "lock / -- true", 64},
		{"not UTF-8", "lock /cli/caf\xe9 -- true", 64},
		{"not UTF-8, listed", "locks /cli/caf\xe9", 64},
		{"control character", "lock /cli/a\tb -- true", 64},
		{"path too long", "lock /" + strings.Repeat("x", 600) + " -- true", 64},
		{"too many segments", "lock " + strings.Repeat("/x", 40) + " -- true", 64},
		{"wait of no length", "lock /cli/codes --wait -1s -- true", 64},
		{"hold of no length", "lock /cli/codes --hold 0 -- true", 64},
		{"hold too short", "lock /cli/codes --hold 1ns -- true", 64},
		{"delay too long", "lock /cli/codes --delay 99h -- true", 64},
		{"TTL too short", "lock /cli/codes --ttl 1s -- true", 64},
		{"TTL too long", "lock /cli/codes --ttl 100h -- true", 64},
		{"hold absurdly long", "lock /cli/codes --hold 999999h -- true", 64},
		{"shared", "lock /cli/codes --shared -- true", 0},
		{"other cluster", "lock /cli/codes --cluster other -- true", 77},
	} {
		t.Run(x.name, func(t *testing.T) {
			var args []string
			for _, a := range strings.Split(strings.ReplaceAll(x.args, "\\ ", "\x00"), " ") {
				args = append(args, strings.ReplaceAll(a, "\x00", " "))
			}
			code, out := c.RunCLI(t, args...)
			assert.Equal(t, x.want, code, out)
			if x.want == 64 || x.want == 77 {
				assert.Regexp(t, "^lockstep( locks?)?: ", out, "it says why")
			}
		})
	}
	t.Run("held", func(t *testing.T) {
		held := c.StartCLI(t, "lock", "/cli/held", "--", "sh", "-c", "echo holding; sleep 600")
		held.WaitLineWithPrefix(t, "holding")
		code, out := c.RunCLI(t, "lock", "/cli/held", "--try", "--", "true")
		assert.Equal(t, 75, code, out)
		assert.Regexp(t, `/cli/held has been held for .* by .*@.*\[\d+\] sh`, out)
		code, out = c.RunCLI(t, "lock", "/cli/held/below", "--wait", "100ms", "--", "true")
		assert.Equal(t, 75, code, out)
		code, out = c.RunCLI(t, "lock", "/cli/held", "--shared", "--try", "--", "true")
		assert.Equal(t, 75, code, out)
		held.Signal(t, syscall.SIGTERM)
		assert.Equal(t, 128+15, held.Wait(t))
		code, out = c.RunCLI(t, "lock", "/cli/held", "--try", "--", "true")
		assert.Equal(t, 0, code, out)
	})
}

func testCommandEnvironment(t *testing.T, c *harness.Cluster) {
	code, out := c.RunCLI(t, "lock", "/cli/env", "--", "env")
	require.Equal(t, 0, code, out)
	env := map[string]string{}
	for line := range strings.SplitSeq(out, "\n") {
		if key, value, ok := strings.Cut(line, "="); ok {
			env[key] = value
		}
	}
	first, err := strconv.ParseUint(env["LOCKSTEP_TOKEN"], 10, 64)
	require.NoError(t, err)
	floor, err := strconv.ParseUint(env["LOCKSTEP_FLOOR"], 10, 64)
	require.NoError(t, err)
	assert.Less(t, floor, first)
	assert.Equal(t, "/cli/env", env["LOCKSTEP_PATH"])
	assert.NotEmpty(t, env["LOCKSTEP_SESSION"])
	assert.NotContains(t, strings.ToLower(out), "secret")

	_, out = c.RunCLI(t, "lock", "/cli/env", "--", "sh", "-c", "echo $LOCKSTEP_TOKEN $LOCKSTEP_FLOOR")
	fields := strings.Fields(out)
	require.Len(t, fields, 2)
	second, err := strconv.ParseUint(fields[0], 10, 64)
	require.NoError(t, err)
	assert.Greater(t, second, first)
	assert.Equal(t, env["LOCKSTEP_TOKEN"], fields[1], "the floor is the last exclusive grant's token")
}

func testListingCommands(t *testing.T, c *harness.Cluster) {
	code, out := c.RunCLI(t, "locks", "/cli/none")
	require.Equal(t, 0, code, out)
	assert.Contains(t, out, "lockstep lock /cli/none -- ", "an empty listing teaches")

	held := c.StartCLI(t, "lock", "/cli/list/a", "--", "sh", "-c", "echo holding; sleep 600")
	held.WaitLineWithPrefix(t, "holding")
	waiting := c.StartCLI(t, "lock", "/cli/list/a", "--", "true")
	harness.Eventually(t, "a waiter", func() bool {
		_, out := c.RunCLI(t, "waiters", "/cli/list")
		return containsAll(out, "/cli/list/a")
	})
	code, out = c.RunCLI(t, "locks", "/cli/list", "-o", "json")
	require.Equal(t, 0, code, out)
	var response struct {
		Locks []struct {
			Path, State string
			Waiters     int
			Holders     []struct {
				Token string
				Mode  string
			}
		}
		ReadInfo struct{ Linearizable bool } `json:"read_info"`
	}
	require.NoError(t, json.Unmarshal([]byte(out), &response), out)
	require.Len(t, response.Locks, 1)
	assert.Equal(t, "/cli/list/a", response.Locks[0].Path)
	assert.Equal(t, "HELD", response.Locks[0].State)
	assert.Equal(t, 1, response.Locks[0].Waiters)
	assert.Equal(t, "exclusive", response.Locks[0].Holders[0].Mode)
	assert.True(t, response.ReadInfo.Linearizable)

	_, out = c.RunCLI(t, "sessions", "/cli/list", "-o", "yaml")
	assert.Equal(t, 2, strings.Count(out, "- session:"), out)
	code, out = c.RunCLI(t, "locks", "/cli/list", "--stale", "5s")
	require.Equal(t, 0, code, out)
	assert.Contains(t, out, "/cli/list/a")
	code, out = c.RunCLI(t, "__complete", "lock", "/cli/li")
	require.Equal(t, 0, code, out)
	assert.Contains(t, out, "/cli/list/a", "TAB completes paths")

	held.Signal(t, syscall.SIGTERM)
	held.Wait(t)
	assert.Equal(t, 0, waiting.Wait(t))
}

func testWatchResumesFromPosition(t *testing.T, c *harness.Cluster) {
	w := c.StartCLI(t, "watch", "/cli/watch", "-o", "json", "--listing")
	w.WaitLineWithPrefix(t, `{"position"`) // the initial snapshot confirms that the watch has started
	for range 3 {
		code, out := c.RunCLI(t, "lock", "/cli/watch/a", "--", "true")
		require.Equal(t, 0, code, out)
	}
	type event struct{ Position, Kind, Path, Token string }
	parse := func(p *harness.Process) (events []event) {
		for _, line := range p.Lines() {
			var e event
			require.NoError(t, json.Unmarshal([]byte(line), &e), line)
			if e.Kind == "granted" || e.Kind == "grant ended" {
				events = append(events, e)
			}
		}
		return events
	}
	harness.Eventually(t, "six events", func() bool { return len(parse(w)) == 6 })
	all := parse(w)
	again := c.StartCLI(t, "watch", "/cli/watch", "-o", "json", "--from", all[1].Position)
	harness.Eventually(t, "the rest of the events", func() bool { return len(parse(again)) == 4 })
	assert.Equal(t, all[2:], parse(again), "no gap, no duplicate")
	w.Signal(t, syscall.SIGINT)
	assert.Equal(t, 128+2, w.Wait(t))
	// The watch must exit when its reader does, even if there are no more events to write.
	term := c.StartTerminal(t, "sh", "-c",
		harness.BinaryPath(t, "lockstep")+" watch /cli/watch --from "+all[1].Position+" | head -1; echo over")
	term.WaitText(t, "over")
}

// testSuspendedCLIKillsCommand suspends lockstep until its grant expires. The command and its child ignore
// SIGTERM, but must be dead before another client acquires the lock. lockstep then resumes
// automatically and exits with code 76.
func testSuspendedCLIKillsCommand(t *testing.T, c *harness.Cluster) {
	p, pids := holdLockWithChildProcess(t, c, "/cli/stopped")
	p.Signal(t, syscall.SIGSTOP)
	code, out := c.RunCLI(t, "lock", "/cli/stopped", "--wait", "20s", "--", "sh", "-c", noneRunningScript, "sh", pids)
	assert.Equal(t, 0, code, "none of %s runs when the next one is granted the lock: %s", pids, out)
	assert.Equal(t, 76, p.Wait(t), p.Output())
}

// noneRunningScript is a script that fails if any of the processes is running. It ignores zombies.
const noneRunningScript = `for pid in $(echo $1 | tr , ' '); do
  state=$(cut -d ' ' -f 3 /proc/$pid/stat 2>/dev/null)
  case "$state" in ''|Z) ;; *) echo "$pid runs: $state"; exit 1 ;; esac
done`

func testKilledCLIKillsCommand(t *testing.T, c *harness.Cluster) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	p, pids := holdLockWithChildProcess(t, c, "/cli/killed")
	left := func() []os.DirEntry {
		entries, err := os.ReadDir(tmp)
		require.NoError(t, err)
		return entries
	}
	assert.Len(t, left(), 1, "the control socket")
	p.Signal(t, syscall.SIGKILL)
	harness.Eventually(t, "the death of the command and its child", func() bool { return !isAnyProcessRunning(t, pids) })
	harness.Eventually(t, "an empty temporary directory", func() bool { return len(left()) == 0 })
}

// holdLockWithChildProcess holds the lock with a command that has a child. Both ignore signals. It returns
// their process IDs.
func holdLockWithChildProcess(t *testing.T, c *harness.Cluster, path string) (p *harness.Process, pids string) {
	t.Helper()
	p = c.StartCLI(t, "lock", path, "--ttl", "3s", "--", "sh", "-c",
		`trap '' TERM; sh -c "trap '' TERM; while :; do sleep 0.05; done" & echo holding $$,$!; wait; wait`)
	return p, strings.TrimSpace(p.WaitLineWithPrefix(t, "holding "))
}

func isAnyProcessRunning(t *testing.T, pids string) bool {
	t.Helper()
	for field := range strings.SplitSeq(pids, ",") {
		pid, err := strconv.Atoi(field)
		require.NoError(t, err)
		if isProcessRunning(pid) {
			return true
		}
	}
	return false
}

func testHoldExpiryStopsCommand(t *testing.T, c *harness.Cluster) {
	stalls, began := harness.StartCPUStallMeter(t), time.Now()
	code, out := c.RunCLI(t, "lock", "/cli/hold", "--hold", "4s", "--", "sh", "-c",
		"trap 'echo told to stop; exit 0' TERM; while :; do sleep 0.02; done")
	assert.Equal(t, 76, code, out)
	assert.Contains(t, out, "told to stop")
	assert.Contains(t, out, "because --hold is about to expire")
	assert.Less(t, time.Since(began), 10*time.Second+2*stalls.TotalStall())
	code, out = c.RunCLI(t, "lock", "/cli/hold", "--wait", "10s", "--", "true")
	assert.Equal(t, 0, code, out)

	// A lock delay gives the command's last writes time to settle.
	code, out = c.RunCLI(t, "lock", "/cli/settles", "--hold", "1s", "--delay", "10m", "--", "sleep", "600")
	assert.Equal(t, 76, code, out)
	harness.Eventually(t, "the lock delay", func() bool {
		_, out := c.RunCLI(t, "locks", "/cli/settles")
		return containsAll(out, "DELAYED")
	})
	code, out = c.RunCLI(t, "lock", "/cli/settles", "--try", "--", "true")
	assert.Equal(t, 75, code, out)
}

func testInterruptWhileWaiting(t *testing.T, c *harness.Cluster) {
	held := c.StartCLI(t, "lock", "/cli/int", "--", "sh", "-c", "echo holding; sleep 600")
	held.WaitLineWithPrefix(t, "holding")
	waiting := c.StartCLI(t, "lock", "/cli/int", "--", "true")
	harness.Eventually(t, "a waiter", func() bool {
		_, out := c.RunCLI(t, "waiters", "/cli/int")
		return containsAll(out, "/cli/int ")
	})
	waiting.Signal(t, syscall.SIGINT)
	assert.Equal(t, 128+2, waiting.Wait(t), waiting.Output())
	harness.Eventually(t, "the waiter to be gone", func() bool {
		_, out := c.RunCLI(t, "waiters", "/cli/int")
		return containsAll(out, "No requests are waiting")
	})
	held.Signal(t, syscall.SIGINT)
	held.Wait(t)
}

func testUntrustedCertRejected(t *testing.T, c *harness.Cluster) {
	dir := t.TempDir()
	valid := certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}
	require.NoError(t, pki.InitCA(filepath.Join(dir, "pki"), "dev", valid))
	a, err := pki.ReadCA(filepath.Join(dir, "pki"))
	require.NoError(t, err)
	require.NoError(t, pki.IssueClient(a, dir, "mallory", valid))
	// The client has the real CA's certificate, so it accepts the nodes.
	ca := filepath.Join(c.DataDir, "client", "ca.pem")
	code, out := c.RunCLI(t, "lock", "/cli/stranger", "--timeout", "5s", "--ca", ca,
		"--cert", filepath.Join(dir, "client.pem"), "--key", filepath.Join(dir, "client-key.pem"), "--", "true")
	assert.Equal(t, 77, code, out)
	code, out = c.RunCLI(t, "lock", "/cli/stranger", "--timeout", "5s", "--ca", filepath.Join(dir, "ca.pem"),
		"--cert", filepath.Join(dir, "client.pem"), "--key", filepath.Join(dir, "client-key.pem"), "--", "true")
	assert.Equal(t, 77, code, out)
	assert.Contains(t, out, "the endpoints and certificates belong to the same cluster")
}

func testExpiringCertWarning(t *testing.T, c *harness.Cluster) {
	a, err := pki.ReadCA(filepath.Join(c.DataDir, "pki"))
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, pki.IssueClient(a, dir, "cron", certs.Validity{IssuedAt: time.Now(), Lifetime: 5*time.Hour + time.Minute}))
	code, out := c.RunCLI(t, "lock", "/cli/expiring", "--ca", filepath.Join(dir, "ca.pem"),
		"--cert", filepath.Join(dir, "client.pem"), "--key", filepath.Join(dir, "client-key.pem"), "--", "true")
	assert.Zero(t, code, out)
	assert.Contains(t, out, "client.pem (cron) expires in 5 hours")
}

// testConfigFileOnly runs lockstep like cron does, in a different directory and with a minimal environment.
func testConfigFileOnly(t *testing.T, c *harness.Cluster) {
	home := t.TempDir()
	run := func(args ...string) (int, string) {
		lockstep := harness.BinaryPath(t, "lockstep")
		p := harness.StartProcess(t,
			harness.Command{Path: "/usr/bin/env", Args: append([]string{"-i", "HOME=" + home, lockstep}, args...), Dir: home})
		return p.Wait(t), p.Output()
	}
	code, out := run("lock", "/cli/cron", "--cluster", "dev", "--", "/bin/true")
	require.Equal(t, 64, code, "nothing says yet where the cluster is: %s", out)
	file := filepath.Join(home, ".config", "lockstep", "client.yaml")
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	write := func(cluster string) {
		// A system-wide configuration file may set a different default.
		require.NoError(t, os.WriteFile(file, fmt.Appendf(nil,
			"default: %[1]s\nclusters:\n  %[1]s:\n    endpoints: [%[2]s]\n"+
				"    ca: %[3]s/ca.pem\n    cert: %[3]s/client.pem\n    key: %[3]s/client-key.pem\n",
			cluster, c.Nodes[0].Address, filepath.Join(c.DataDir, "client")), 0o600))
	}
	write("dev")
	code, out = run("lock", "/cli/cron", "--", "/bin/sh", "-c", "echo holds $LOCKSTEP_PATH")
	require.Equal(t, 0, code, out)
	assert.Contains(t, out, "holds /cli/cron")
	code, out = run("config")
	require.Equal(t, 0, code, out)
	assert.Contains(t, out, file+":3")

	write("orders")
	code, out = run("lock", "/cli/cron", "--", "/bin/true")
	assert.Equal(t, 77, code, "the nodes do not belong to the cluster that the file names: %s", out)
}

func isProcessRunning(pid int) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(after, "Z")
}

func testMinHoldKeepsLock(t *testing.T, c *harness.Cluster) {
	lockstep := harness.BinaryPath(t, "lockstep")
	term := c.StartTerminal(t, "sh", "-c", lockstep+" lock /cli/cron --min-hold 10m -- true; echo code-$?")
	term.WaitText(t, "lockstep: command exited; holding the lock for another ")
	code, out := c.RunCLI(t, "lock", "/cli/cron", "--try", "--", "true")
	assert.Equal(t, 75, code, "the other host comes a little later: %s", out)
	for _, args := range [][]string{{"--skip"}, {"--skip", "--wait", "1500ms"}} { // long enough for the waiting message
		code, out = c.RunCLI(t, append(append([]string{"lock", "/cli/cron"}, args...), "--", "echo", "again")...)
		assert.Equal(t, 0, code, "%v", args)
		assert.Empty(t, out, "%v: cron mails what is printed", args)
	}
	code, out = c.RunCLI(t, "release", "/cli/cron", "--force")
	assert.Equal(t, 0, code, out)
	term.WaitText(t, "code-0")
	code, out = c.RunCLI(t, "lock", "/cli/cron", "--min-hold", "1s", "--", "true")
	assert.Equal(t, 0, code)
	assert.Empty(t, out, "cron mails what is printed")
	term = c.StartTerminal(t, "sh", "-c", "trap : INT; "+lockstep+" lock /cli/cron --min-hold 10m -- true; echo code-$?")
	term.WaitText(t, "holding the lock for another ")
	term.SendKeys(t, "\x03")
	term.WaitText(t, "code-130") // this breaks a bash loop
	p := c.StartCLI(t, "lock", "/cli/cron", "--min-hold", "10m", "--", "echo", "ran")
	p.WaitLineWithPrefix(t, "ran")
	p.Signal(t, syscall.SIGTERM)
	assert.Equal(t, 0, p.Wait(t), "the command's own exit code")
	code, out = c.RunCLI(t, "lock", "/cli/cron", "--min-hold", "1ms", "--wait", "10s", "--", "true")
	assert.Equal(t, 0, code, out)
}

func testTimeoutLimitsWait(t *testing.T, c *harness.Cluster) {
	holder := c.StartCLI(t, "lock", "/cli/timeout", "--", "sh", "-c", "echo holding; sleep 600")
	holder.WaitLineWithPrefix(t, "holding")
	for _, args := range [][]string{
		{"lock", "/cli/timeout", "--timeout", "2s", "--", "true"},
		{"acquire", "/cli/timeout", "--ttl", "1m", "--timeout", "2s"},
	} {
		code, out := c.RunCLI(t, args...)
		assert.Equal(t, 75, code, out)
		assert.Contains(t, out, "--wait")
	}
}

func testReportsWaitReason(t *testing.T, c *harness.Cluster) {
	held := c.StartCLI(t, "lock", "/cli/busy", "--", "sh", "-c", "echo holding; sleep 600")
	held.WaitLineWithPrefix(t, "holding")
	waits := c.StartCLI(t, "lock", "/cli/busy", "--", "true")
	output := waits.WaitLineWithPrefix(t, "lockstep: waiting for /cli/busy, which ")
	assert.Regexp(t, `@.+\[\d+\] sh has held for \d`, output)
	held.Signal(t, syscall.SIGTERM)
	held.Wait(t)
	assert.Equal(t, 0, waits.Wait(t))
}
