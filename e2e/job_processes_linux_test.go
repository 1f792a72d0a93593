package e2e

import (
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
)

// TestJobProcesses checks that the lock covers every process of a job, and that a job whose processes were
// stopped does not succeed.
func TestJobProcesses(t *testing.T) {
	t.Parallel()
	testenv.FindBinaryOrSkip(t, "setsid")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for _, part := range []struct {
		name string
		run  func(*testing.T, *harness.Cluster)
	}{
		{"leftovers finish under the lock", testLeftoversFinishUnderLock},
		{"slow leftovers fail the job", testSlowLeftoversFailJob},
		{"interrupted leftovers fail the job", testInterruptedLeftoversFailJob},
		{"only earlier orphans survive a kill", testOnlyEarlierOrphansSurviveKill},
		{"another user's step keeps the lock", testOtherUserStepKeepsLock},
		{"stop signal", testStopSignalReplacesSIGTERM},
	} {
		t.Run(part.name, func(t *testing.T) {
			t.Parallel()
			part.run(t, c)
		})
	}
}

func waitForPID(t *testing.T, p *harness.Process, prefix string) int {
	t.Helper()
	pid, err := strconv.Atoi(strings.TrimSpace(p.WaitLineWithPrefix(t, prefix+" ")))
	require.NoError(t, err)
	return pid
}

func testLeftoversFinishUnderLock(t *testing.T, c *harness.Cluster) {
	assertJobExits(t, c, `
cat >job <<'END'
(while kill -0 $$ 2>/dev/null; do sleep 0.05; done; sleep 0.3; lockstep lock /finish --try -- true 2>/dev/null; echo "tried $?" >result) &
END
lockstep lock /finish --yield 1m -- sh job && cat result`, 0, "tried 75")
}

func testSlowLeftoversFailJob(t *testing.T, c *harness.Cluster) {
	const job = ` -- sh -c 'sleep 600 & until [ "$(cat /proc/$!/comm)" = sleep ]; do :; done; exit %d'`
	succeeds, fails := fmt.Sprintf(job, 0), fmt.Sprintf(job, 3)
	assertJobExits(t, c, "lockstep lock /slow --yield 100ms --once monday"+succeeds, 1, "had to be stopped: sleep (PID ")
	assertJobExits(t, c, "lockstep lock /slow --yield 100ms"+succeeds, 1, "--kill-daemons")
	assertJobExits(t, c, "lockstep lock /slow --once monday -- true", 65, "failed")
	failed := startJob(t, c, "lockstep lock /slow --yield 100ms"+fails)
	assert.Equal(t, 3, failed.Wait(t))
	assert.Contains(t, failed.Output(), "had to be stopped: sleep (PID ")
	assert.NotContains(t, failed.Output(), "--kill-daemons", "the flag would not make this job succeed")
	assertJobExits(t, c, "mkfifo up; lockstep lock /slow --yield 100ms -- "+
		`sh -c 'lockstep lock /slow-inner -- sh -c "echo >up; sleep 600" & read x <up'`, 1, "lockstep-deputy (PID ")
	assertJobExits(t, c, "lockstep lock /slow -- lockstep lock /slow --reentrant --yield 100ms"+succeeds, 1, "sleep (PID ")
	assertJobExits(t, c, "lockstep lock /slow --yield 100ms -- sh -c 'while :; do (true &); done &'", 1, "sh (PID ")
	assertJobExits(t, c, "lockstep lock /slow --yield 1h --hold 4s"+succeeds, 76, "sleep (PID ")
	for _, command := range []string{"lock /slow --kill-daemons", "elect /slow", "elect /slow -- lockstep lock /slow --reentrant"} {
		assertJobExits(t, c, "lockstep "+command+" --yield 1h"+succeeds, 0, "")
	}
}

func testInterruptedLeftoversFailJob(t *testing.T, c *harness.Cluster) {
	for name, x := range map[string]struct {
		interrupt func(*harness.Process)
		want      int
	}{
		"revocation":         {func(*harness.Process) { c.MustRunCLI(t, "release", "/interrupted", "--force") }, 76},
		"signal to lockstep": {func(p *harness.Process) { p.Signal(t, syscall.SIGTERM) }, 143},
		"signal to all":      {func(p *harness.Process) { require.NoError(t, syscall.Kill(-p.Pid(), syscall.SIGTERM)) }, 143},
	} {
		p := c.StartCLI(t, "lock", "/interrupted", "--yield", "1h", "--", "sh", "-c",
			"(while kill -0 $$ 2>/dev/null; do sleep 0.05; done; sleep 1; echo working; exec sleep 600) &")
		p.WaitLineWithPrefix(t, "working")
		x.interrupt(p)
		assert.Equal(t, x.want, p.Wait(t), "%s: %s", name, p.Output())
	}
}

// A deployment starts a server, and then runs workers in their own sessions and a step in its own process group.
func testOnlyEarlierOrphansSurviveKill(t *testing.T, c *harness.Cluster) {
	testenv.FindBinaryOrSkip(t, "timeout")
	const script = `echo server $(setsid sh -c 'sleep 600 >&- 2>&- & echo $!'); echo main $$; echo guard $PPID; sleep 1
setsid sh -c 'echo helper $$; exec sleep 600' &
sh -c 'setsid sh -c "echo worker \$\$; exec sleep 600" & timeout 600 sh -c "echo step \$\$; exec sleep 600" & echo parent $$; wait'; exit`
	for name, x := range map[string]struct {
		target string
		signal syscall.Signal
	}{
		"command killed": {"main", syscall.SIGKILL}, "worker's parent killed": {"parent", syscall.SIGKILL},
		"guard killed": {"guard", syscall.SIGKILL}, "group killed": {"group", syscall.SIGKILL},
		"group terminated": {"group", syscall.SIGTERM}, "group suspended": {"group", syscall.SIGSTOP},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if x.target == "group" && x.signal != syscall.SIGTERM {
				testenv.SkipIfShort(t, "waits for a session to expire")
			}
			path := fmt.Sprintf("/orphans/%s-%d", x.target, x.signal)
			p := c.StartCLI(t, "lock", path, "--ttl", "6s", "--yield", "100ms", "--", "sh", "-c", script)
			pids := map[string]int{"group": -p.Pid()}
			for _, role := range []string{"server", "main", "guard", "parent", "helper", "worker", "step"} {
				pids[role] = waitForPID(t, p, role)
			}
			t.Cleanup(func() {
				for _, role := range []string{"server", "helper", "worker", "step"} {
					if isProcessRunning(pids[role]) {
						_ = syscall.Kill(pids[role], syscall.SIGKILL)
					}
				}
			})
			require.NoError(t, syscall.Kill(pids[x.target], x.signal))
			job := fmt.Sprintf("%d,%d,%d", pids["helper"], pids["worker"], pids["step"])
			code, out := c.RunCLI(t, "lock", path, "--", "sh", "-c", noneRunningScript, "sh", job)
			assert.Zero(t, code, out)
			assert.True(t, isProcessRunning(pids["server"]), "the server was killed")
		})
	}
}

// Without CAP_KILL, root can start a process as another user but cannot signal it, like a user of sudo.
func testOtherUserStepKeepsLock(t *testing.T, c *harness.Cluster) {
	const withoutKill, asNobody = "setpriv --bounding-set -kill --inh-caps -kill ", "setpriv --reuid 65534 "
	const withHiddenProcesses = `unshare --mount sh -c 'mount -t proc -o hidepid=2,gid=65533 proc /proc && exec "$@"' sh ` +
		"setpriv --bounding-set -kill,-sys_ptrace --inh-caps -kill,-sys_ptrace "
	if os.Geteuid() != 0 || startJob(t, c, withoutKill+asNobody+"true").Wait(t) != 0 {
		t.Skip("needs root and setpriv")
	}
	const step = asNobody + `sh -c 'echo step $$; exec sleep 600'`
	for name, x := range map[string]struct {
		script    string
		isRevoked bool
		want      int
	}{
		"step":    {step + "; true", true, 76},
		"command": {"exec " + step, true, 76},
		"worker":  {"setsid " + step + " & wait", true, 76},
		// The step's parent can be signaled but is hidden from /proc too, like sudo.
		"hidden":   {"setpriv --egid 65534 --keep-groups timeout 600 " + step + "; true", true, 76},
		"leftover": {step + " & sleep 1", false, 0},
		// The inner command must keep renewing its lock, although the reader of its output is killed.
		"nested": {"cat >inner <<'X'\n" + step + "; true\nX\nlockstep lock /other-user/inner --ttl 4s -- sh inner 2>&1 | cat", true, 76},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name == "nested" {
				testenv.SkipIfShort(t, "waits for longer than a TTL")
			}
			path := "/other-user/" + name
			launcher, processName := withoutKill, "sleep"
			if name == "hidden" {
				launcher, processName = withHiddenProcesses, "process"
				if startJob(t, c, launcher+`sh -c 'test -e /proc/$$/task/$$/children'`).Wait(t) != 0 {
					t.Skip("needs unshare, the permission to mount /proc, and a kernel that lists children")
				}
			}
			p := startJob(t, c, "cat >job <<'END'\n"+x.script+"\nEND\nexec "+launcher+"lockstep lock "+path+" --ttl 10s --yield 100ms -- sh job")
			pid := waitForPID(t, p, "step")
			t.Cleanup(func() {
				if isProcessRunning(pid) {
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
			})
			if x.isRevoked {
				c.StartCLI(t, "release", path, "--force")
			}
			survivors := p.WaitLineWithPrefix(t, "lockstep: waiting for processes that cannot be killed: ")
			assert.Equal(t, fmt.Sprintf("%s (PID %d)", processName, pid), survivors)
			wait := "500ms"
			if name == "step" && !testing.Short() {
				wait = "8s" // longer than any limit that derives from --yield and the stop margin
			}
			assertJobExits(t, c, "lockstep lock "+path+" --wait "+wait+" -- true", 75, "")
			if name == "nested" {
				assertJobExits(t, c, "lockstep lock /other-user/inner --wait 6s -- true", 75, "")
			}
			if name == "worker" {
				assertJobExits(t, c, "lockstep release "+path+" --force --now && lockstep lock "+path+" --try -- true", 0, "")
			}
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
			assert.Equal(t, x.want, p.Wait(t), p.Output())
			assert.NotContains(t, p.Output(), "had to be stopped")
			assertJobExits(t, c, "lockstep lock "+path+" --try -- true", 0, "")
		})
	}
}

func testStopSignalReplacesSIGTERM(t *testing.T, c *harness.Cluster) {
	const job = ` -- sh -c 'for s in INT TERM USR1; do trap "echo got $s; stop=1" $s; done; echo begun; ` +
		`until [ $stop ]; do sleep 0.05; done; sleep 0.3'`
	terminate := func(p *harness.Process) { p.Signal(t, syscall.SIGTERM) }
	for _, x := range []struct {
		command string
		stop    func(*harness.Process)
		want    string
	}{
		{"exec lockstep lock /signal --stop-signal INT", terminate, "INT"},
		{"trap '' INT; exec lockstep lock /signal --stop-signal 2", terminate, "INT"}, // as in a script's background job
		{"exec lockstep join /signal a --stop-signal sigint", terminate, "INT"},
		{"exec lockstep elect /signal --stop-signal USR1", func(*harness.Process) { c.MustRunCLI(t, "release", "/signal", "--force") }, "USR1"},
		{"exec lockstep lock /signal --stop-signal INT --hold 4s", func(*harness.Process) {}, "INT"},
	} {
		p := startJob(t, c, x.command+job)
		p.WaitLineWithPrefix(t, "begun")
		x.stop(p)
		p.Wait(t)
		assert.Contains(t, p.Output(), "got "+x.want, x.command)
		assert.Equal(t, 1, strings.Count(p.Output(), "got "), "%s: %s", x.command, p.Output())
	}
}

// The lock is revoked while a provider is creating a resource. TF_PLUGIN_CACHE_DIR must contain hashicorp/local.
func TestStoppedOpenTofuSavesItsState(t *testing.T) {
	t.Parallel()
	tofu, plugins := testenv.FindBinaryOrSkip(t, "tofu"), os.Getenv("TF_PLUGIN_CACHE_DIR")
	if found, _ := filepath.Glob(filepath.Join(plugins, "registry.terraform.io/hashicorp/local")); len(found) == 0 {
		t.Skip("needs the provider registry.terraform.io/hashicorp/local in TF_PLUGIN_CACHE_DIR")
	}
	c, dir := harness.StartCluster(t, harness.Options{NodeCount: 1}), t.TempDir()
	// The provider blocks while it reads the source, which is a named pipe.
	source := filepath.Join(dir, "source")
	require.NoError(t, syscall.Mkfifo(source, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.tf"), []byte(`
terraform {
  required_providers {
    local = { source = "registry.terraform.io/hashicorp/local" }
  }
}
resource "local_file" "slow" {
  source   = "source"
  filename = "copy"
}`), 0o600))
	start := func(script string) *harness.Process {
		return harness.StartProcess(t, harness.Command{Path: "/bin/sh", Args: []string{"-c", script}, Dir: dir, Env: []string{
			"LOCKSTEP_DATA=" + c.DataDir, "PATH=" + filepath.Dir(harness.BinaryPath(t, "lockstep")) + ":" + os.Getenv("PATH"),
			"TF_CLI_ARGS=-no-color", "TF_PLUGIN_CACHE_DIR=",
		}})
	}
	initialize := start(tofu + " init -plugin-dir " + plugins)
	require.Zero(t, initialize.Wait(t), initialize.Output())
	_, command, _ := strings.Cut(readGuide(t, "terraform"), "```sh\n")
	command, _, _ = strings.Cut(command, " terraform apply")
	apply := start("exec " + command + " " + tofu + " apply -auto-approve")
	var pipe *os.File
	harness.Eventually(t, "the provider to open the pipe", func() bool {
		pipe, _ = os.OpenFile(source, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return pipe != nil
	})
	c.StartCLI(t, "release", "/terraform/prod", "--force")
	apply.WaitLineWithPrefix(t, "Interrupt received")
	time.Sleep(100 * time.Millisecond) // the provider is signaled after OpenTofu
	require.NoError(t, pipe.Close())
	assert.Equal(t, 76, apply.Wait(t), apply.Output())
	list := start(tofu + " state list")
	list.Wait(t)
	assert.Contains(t, list.Output(), "local_file.slow", apply.Output())
}
