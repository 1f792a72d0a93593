package e2e

import (
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// TestJobDaemons checks which processes in other sessions survive a job.
func TestJobDaemons(t *testing.T) {
	t.Parallel()
	testenv.FindBinaryOrSkip(t, "setsid")
	testenv.FindBinaryOrSkip(t, "timeout")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for name, run := range map[string]func(*testing.T, *harness.Cluster){
		"killed step": testWorkerDiesWithKilledStep, "handled signal": testDaemonsAfterHandledSignal,
		"nested": testNestedDaemons, "broken pipe": testBrokenPipeIsNotAKill,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, c)
		})
	}
}

// startJobWithSpawn runs the script under the given command. In the script, `sh spawn ROLE` prints its
// role and PID, and keeps running. It only exits on SIGKILL.
func startJobWithSpawn(t *testing.T, c *harness.Cluster, command, script string) *harness.Process {
	t.Helper()
	return startJob(t, c, `echo 'trap "" HUP TERM; echo $1 $$; exec sleep 600 >&- 2>&-' >spawn`+
		"\ncat >job <<'END'\n"+script+"\nEND\nexec "+command+" sh job")
}

// waitForSpawned is like waitForPID, and also kills the process when the test ends.
func waitForSpawned(t *testing.T, p *harness.Process, role string) int {
	t.Helper()
	pid := waitForPID(t, p, role)
	t.Cleanup(func() {
		if isProcessRunning(pid) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
	return pid
}

func skipBeforeLinux(t *testing.T, major, minor int) {
	t.Helper()
	var system unix.Utsname
	require.NoError(t, unix.Uname(&system))
	release := strings.FieldsFunc(unix.ByteSliceToString(system.Release[:]), func(r rune) bool { return r < '0' || r > '9' })
	gotMajor, _ := strconv.Atoi(release[0])
	gotMinor, _ := strconv.Atoi(release[1])
	if gotMajor < major || gotMajor == major && gotMinor < minor {
		t.Skipf("needs Linux %d.%d", major, minor)
	}
}

// The first step waits for its server to start, like `pg_ctl -w`. The second one is killed behind a wrapper.
func testWorkerDiesWithKilledStep(t *testing.T, c *harness.Cluster) {
	const prelude = "sh -c 'setsid sh spawn server & sleep 0.5'\n"
	const step = `sh -c 'setsid sh spawn worker & sleep 1; kill -9 $$'`
	for name, x := range map[string]struct {
		script          string
		want            int
		needsStepStatus bool
	}{
		// The step exits with 0, so only the exit code of timeout(1) shows that it was stopped.
		"timeout":    {`timeout 2 sh -c 'trap "exit 0" TERM; setsid sh spawn worker & wait'`, 124, false},
		"exit-trap":  {"set -e; trap 'sleep 0.3' EXIT; " + step, 137, true},
		"like-make":  {step + " || exit 2", 2, true},
		"carries-on": {step + "; sleep 0.3", 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if x.needsStepStatus {
				skipBeforeLinux(t, 6, 15)
			}
			p := startJobWithSpawn(t, c, "lockstep lock /step/"+name+" --yield 100ms --", prelude+x.script)
			server, worker := waitForSpawned(t, p, "server"), waitForSpawned(t, p, "worker")
			assert.Equal(t, x.want, p.Wait(t), p.Output())
			assert.False(t, isProcessRunning(worker), "the worker survived")
			assert.True(t, isProcessRunning(server), "the server was killed")
		})
	}
}

// The job has a worker when the signal arrives. It handles the signal, and then starts a server.
func testDaemonsAfterHandledSignal(t *testing.T, c *harness.Cluster) {
	for name, x := range map[string]struct {
		signal            syscall.Signal
		toGroup, survives bool
		exit              string
	}{
		"hangup":             {syscall.SIGHUP, false, true, "0"},
		"hangup-and-failure": {syscall.SIGHUP, true, true, "3"},
		"success":            {syscall.SIGTERM, true, true, "0"},
		"stopped":            {syscall.SIGTERM, false, false, "3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startJobWithSpawn(t, c, "lockstep lock /handled/"+name+" --yield 100ms --",
				"trap got=1 HUP TERM; setsid sh spawn worker & until [ $got ]; do sleep 0.05; done\n"+
					"sleep 1; setsid sh spawn server & sleep 0.5; exit "+x.exit)
			worker, target := waitForSpawned(t, p, "worker"), p.Pid()
			if x.toGroup {
				target = -target
			}
			require.NoError(t, syscall.Kill(target, x.signal))
			server := waitForSpawned(t, p, "server")
			p.Wait(t)
			assert.False(t, isProcessRunning(worker), "the worker survived")
			assert.Equal(t, x.survives, isProcessRunning(server), p.Output())
		})
	}
}

// The job ignores SIGTERM in some cases, so that the outer command has to kill the inner one.
func testNestedDaemons(t *testing.T, c *harness.Cluster) {
	for name, x := range map[string]struct {
		outer, inner, trap string
		survives           bool
	}{
		"stopped":     {"--", "--", "", true},
		"killed":      {"--", "--", "trap '' TERM; ", true},
		"now":         {"--", "--", "", true},
		"own-session": {"-- setsid", "-- setsid", "trap '' TERM; ", true},
		"outer-kills": {"--kill-daemons --", "--", "trap '' TERM; ", false},
		"inner-kills": {"--", "--kill-daemons --", "trap '' TERM; ", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			outer, inner := "/outer/"+name, "/inner/"+name
			p := startJobWithSpawn(t, c, "lockstep lock "+outer+" --yield 500ms "+x.outer+" lockstep lock "+inner+" "+x.inner,
				x.trap+"setsid -f sh spawn server; sleep 1; setsid sh spawn worker & echo main $$; wait")
			server, worker, main := waitForSpawned(t, p, "server"), waitForSpawned(t, p, "worker"), waitForSpawned(t, p, "main")
			c.MustRunCLI(t, "release", outer, "--force", "--now="+strconv.FormatBool(name == "now"))
			assert.Equal(t, 76, p.Wait(t), p.Output())
			assert.False(t, isProcessRunning(worker) || isProcessRunning(main), "the job survived")
			assert.Equal(t, x.survives, isProcessRunning(server), p.Output())
		})
	}
}

// Under pipefail, `yes | head -1` ends a script with the exit code for SIGPIPE.
func testBrokenPipeIsNotAKill(t *testing.T, c *harness.Cluster) {
	p := startJobWithSpawn(t, c, "lockstep lock /pipe --yield 100ms --", "setsid sh spawn server & sleep 1; exit 141")
	server := waitForSpawned(t, p, "server")
	assert.Equal(t, 141, p.Wait(t), p.Output())
	assert.True(t, isProcessRunning(server), "the server was killed")
}
