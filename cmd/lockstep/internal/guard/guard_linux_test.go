package guard

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"lockstep/internal/testenv"
)

// farDeadline is a deadline that no test reaches.
const farDeadline = time.Hour

func startShell(t *testing.T, left time.Duration, script string) (*Process, *bufio.Reader) {
	t.Helper()
	return startShellWithSpec(t, CommandSpec{}, left, script)
}

func startShellWithSpec(t *testing.T, spec CommandSpec, left time.Duration, script string) (*Process, *bufio.Reader) {
	t.Helper()
	path, err := exec.LookPath("sh")
	require.NoError(t, err)
	in, err := os.Open(os.DevNull)
	require.NoError(t, err)
	out, w, err := os.Pipe()
	require.NoError(t, err)
	spec.Path, spec.Args, spec.Env, spec.StdioFiles = path, []string{"sh", "-c", script}, os.Environ(), [3]*os.File{in, w, os.Stderr}
	p, err := Start(spec, time.Now().Add(left))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	t.Cleanup(func() {
		p.Kill()
		// A Process whose guard dies kills all other children of this process, so it must not outlive its test.
		<-p.Done()
		in.Close()
		out.Close()
	})
	return p, bufio.NewReader(out)
}

// parentAndChildScript is a script that starts a child, prints its process ID, and waits. Both ignore SIGTERM.
const parentAndChildScript = `trap '' TERM; sh -c "trap '' TERM; while :; do sleep 0.05; done" & echo $!; wait; wait`

func readOutputInt(t *testing.T, out *bufio.Reader) int {
	t.Helper()
	line, err := out.ReadString('\n')
	require.NoError(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)
	return pid
}

func awaitExitStatus(t *testing.T, p *Process) ExitStatus {
	t.Helper()
	status, ok := <-p.Done()
	require.True(t, ok)
	return status
}

func requireProcessExits(t *testing.T, pid int) {
	t.Helper()
	require.Eventually(t, func() bool { return !isProcessRunning(pid) }, 10*time.Second, time.Millisecond)
}

// isProcessRunning reports whether the process is running. It returns false for zombies.
func isProcessRunning(pid int) bool { s := processState(pid); return s != "" && s != "Z" }

// processState returns a process's one-letter state, or "" if it does not exist.
func processState(pid int) string {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return ""
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return after[:1]
}

// The deadline is never renewed, as if lockstep were stopped.
func TestAllProcessesKilledAtDeadline(t *testing.T) {
	p, out := startShell(t, farDeadline, parentAndChildScript)
	grandchild := readOutputInt(t, out) // startup can be arbitrarily slow
	began := time.Now()
	p.SetDeadline(began.Add(500 * time.Millisecond))
	status := awaitExitStatus(t, p)
	assert.Equal(t, 128+9, status.ExitCode())
	assert.GreaterOrEqual(t, time.Since(began), 500*time.Millisecond)
	assert.True(t, status.TimedOut)
	requireProcessExits(t, grandchild)
}

func TestDeadlineRenewal(t *testing.T) {
	const first = 3 * time.Second // allow for scheduling delays on a busy machine
	p, _ := startShell(t, first, "sleep 3.5; exit 3")
	p.SetDeadline(time.Now().Add(farDeadline))
	status := awaitExitStatus(t, p)
	assert.Equal(t, 3, status.ExitCode())
	assert.False(t, status.TimedOut)
}

func TestCommandExit(t *testing.T) {
	for _, c := range []struct {
		name, script string
		want         int
	}{
		{"success", "true", 0}, {"failure", "exit 42", 42}, {"a signal", "kill -USR1 $$", 128 + int(syscall.SIGUSR1)},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, _ := startShell(t, farDeadline, c.script)
			status := awaitExitStatus(t, p)
			assert.Equal(t, c.want, status.ExitCode())
			assert.False(t, status.TimedOut)
		})
	}
}

func TestBackgroundProcessesAreKilled(t *testing.T) {
	p, out := startShell(t, farDeadline, "sleep 600 >/dev/null & echo $!")
	background := readOutputInt(t, out)
	assert.Zero(t, awaitExitStatus(t, p).ExitCode())
	requireProcessExits(t, background)
}

// Readers must see EOF as soon as the command closes its output.
func TestGuardDoesNotHoldStdoutOpen(t *testing.T) {
	p, out := startShell(t, farDeadline, "echo x; exec >&- ; sleep 600")
	_, err := out.ReadString('\n')
	require.NoError(t, err)
	_, err = out.ReadString('\n')
	require.Error(t, err)
	p.Kill()
	awaitExitStatus(t, p)
}

// A suspended command is resumed so that it can handle a stop signal.
func TestSuspendedCommandHandlesStopSignal(t *testing.T) {
	p, out := startShell(t, farDeadline, "trap 'exit 4' TERM; echo $$; kill -STOP $$; while :; do sleep 0.05; done")
	pid := readOutputInt(t, out)
	require.Eventually(t, func() bool { return processState(pid) == "T" }, 10*time.Second, time.Millisecond)
	p.RelaySignal(syscall.SIGTERM, time.Now())
	assert.Equal(t, 4, awaitExitStatus(t, p).ExitCode())
}

func TestKillingGuardKillsCommand(t *testing.T) {
	p, out := startShell(t, farDeadline, parentAndChildScript)
	grandchild := readOutputInt(t, out)
	require.NoError(t, syscall.Kill(p.guardPID, syscall.SIGKILL))
	status := awaitExitStatus(t, p)
	assert.Equal(t, 128+9, status.ExitCode())
	assert.True(t, status.GuardDied)
	requireProcessExits(t, p.processes.mainPID)
	requireProcessExits(t, grandchild)
}

// If the guard receives a signal, so has the command, and the guard must not forward it.
func TestSignalReachesTheCommandOnce(t *testing.T) {
	const script = "n=0; trap 'n=$((n+1))' USR2; trap 'echo $n; exit 7' TERM; echo 1; while :; do sleep 0.05; done"
	for name, c := range map[string]struct {
		send func(p *Process)
		want int
	}{
		"only to lockstep": {func(p *Process) { p.RelaySignal(syscall.SIGUSR2, time.Now()) }, 1},
		"to all processes": {func(p *Process) {
			for _, pid := range []int{p.processes.mainPID, p.guardPID} {
				require.NoError(t, syscall.Kill(pid, syscall.SIGUSR2))
			}
			p.RelaySignal(syscall.SIGUSR2, time.Now())
		}, 1},
		"to all processes, relayed late": {func(p *Process) {
			received := time.Now()
			for _, pid := range []int{p.processes.mainPID, p.guardPID} {
				require.NoError(t, syscall.Kill(pid, syscall.SIGUSR2))
			}
			time.Sleep(4 * maxSignalDeliveryDelay)
			p.RelaySignal(syscall.SIGUSR2, received)
		}, 1},
		"to all processes, lockstep first": {func(p *Process) {
			p.RelaySignal(syscall.SIGUSR2, time.Now())
			for _, pid := range []int{p.guardPID, p.processes.mainPID} {
				require.NoError(t, syscall.Kill(pid, syscall.SIGUSR2))
			}
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			p, out := startShell(t, farDeadline, script)
			readOutputInt(t, out)
			c.send(p)
			time.Sleep(4 * maxSignalDeliveryDelay) // allow time for a duplicate signal to arrive
			p.Signal(syscall.SIGTERM)
			assert.Equal(t, c.want, readOutputInt(t, out))
			assert.Equal(t, 7, awaitExitStatus(t, p).ExitCode())
		})
	}
}

// Processes that are still handling a stop signal are allowed to finish after the main process exits.
func TestChildrenGetGracePeriodAfterMainExits(t *testing.T) {
	const script = `sh -c 'trap "sleep 0.5; echo 5; exit" TERM; echo 1; while :; do sleep 0.05; done' & wait`
	for name, c := range map[string]struct {
		grace    time.Duration
		finishes bool
	}{"in time": {time.Minute, true}, "too late": {100 * time.Millisecond, false}} {
		t.Run(name, func(t *testing.T) {
			p, out := startShellWithSpec(t, CommandSpec{ChildGracePeriod: c.grace}, farDeadline, script)
			readOutputInt(t, out)
			p.RelaySignal(syscall.SIGTERM, time.Now())
			assert.Equal(t, 128+15, awaitExitStatus(t, p).ExitCode())
			_, err := out.ReadString('\n')
			assert.Equal(t, c.finishes, err == nil)
		})
	}
}

func TestStartFailsForMissingExecutable(t *testing.T) {
	_, err := Start(CommandSpec{Path: "/no/such/program", Args: []string{"x"}, StdioFiles: [3]*os.File{os.Stdin, os.Stdout, os.Stderr}},
		time.Now().Add(farDeadline))
	require.ErrorIs(t, err, os.ErrNotExist)
	assert.ErrorContains(t, err, "/no/such/program")
}

// The command inherits the caller's file descriptors. It must not inherit the guard's pipes, or the
// guard would not notice when lockstep exits.
func TestCommandInheritsFiles(t *testing.T) {
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer reader.Close()
	fd, err := unix.FcntlInt(writer.Fd(), unix.F_DUPFD, 40) // without close-on-exec
	require.NoError(t, err)
	require.NoError(t, writer.Close())
	const guardFDs = `"$(tr '\0' '\n' </proc/$PPID/cmdline | sed -n 2,3p)"` // the guard's first two arguments
	p, out := startShell(t, farDeadline, fmt.Sprintf("echo for me >/proc/$$/fd/%d; ls /proc/$$/fd | grep -cxF %s", fd, guardFDs))
	require.NoError(t, unix.Close(fd))
	assert.Zero(t, readOutputInt(t, out), "of the guard's descriptors, the command has these")
	awaitExitStatus(t, p)
	got, err := io.ReadAll(reader) // returns only if no other process has the pipe open
	require.NoError(t, err)
	assert.Equal(t, "for me\n", string(got))
}

// Processes started by sudo(8) run as root, so the caller cannot signal them.
func TestOtherUserProcessIsDetected(t *testing.T) {
	p, out := startShell(t, farDeadline, "echo $$; exec sleep 600")
	readOutputInt(t, out)
	assert.Empty(t, p.DescribeOtherUserProcesses())
	if os.Geteuid() != 0 {
		return // only root can become another user
	}
	asNobody := make(chan string)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with this goroutine
		const nobody = 65534
		// syscall.Setresuid would change all threads.
		if _, _, errno := syscall.RawSyscall(syscall.SYS_SETRESUID, nobody, nobody, nobody); errno != 0 {
			close(asNobody)
			return
		}
		asNobody <- p.DescribeOtherUserProcesses()
	}()
	assert.Contains(t, <-asNobody, fmt.Sprintf("(PID %d)", p.processes.mainPID))
}

// The clocks diverge after a system suspend. The guard must wake when either one reaches the deadline.
func TestDeadlineExpiresOnEitherClock(t *testing.T) {
	for name, until := range map[string]func(soon, late dualClockDeadline) dualClockDeadline{
		"monotonic": func(soon, late dualClockDeadline) dualClockDeadline {
			return dualClockDeadline{soon.monotonicNanos, late.bootTimeNanos}
		},
		"boot time": func(soon, late dualClockDeadline) dualClockDeadline {
			return dualClockDeadline{late.monotonicNanos, soon.bootTimeNanos}
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, _ := startShell(t, farDeadline, "sleep 600")
			now := time.Now()
			require.NoError(t, guardRequest{
				deadline: until(newDualClockDeadline(now.Add(500*time.Millisecond)), newDualClockDeadline(now.Add(farDeadline))),
			}.send(p.requestPipe))
			assert.True(t, awaitExitStatus(t, p).TimedOut)
		})
	}
}

// A process that relies on the locks is killed with the command, even if it daemonizes.
func TestTrackedDaemonIsKilledWithCommand(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for _, track := range []bool{false, true} {
		p, out := startShell(t, farDeadline, `setsid sh -c 'echo $$; exec sleep 600' & sleep 0.5; exit 3`)
		daemon := readOutputInt(t, out)
		require.True(t, p.HasProcess(daemon, track))
		assert.Equal(t, 3, awaitExitStatus(t, p).ExitCode())
		if track {
			requireProcessExits(t, daemon)
			continue
		}
		require.NoError(t, syscall.Kill(daemon, syscall.SIGKILL), "other daemons live on")
	}
}

// A daemon inherits the command's environment but is not part of the command.
func TestDaemonDoesNotBelongToTheCommand(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	p, out := startShell(t, farDeadline, `sh -c 'setsid sh -c "echo \$\$; exec sleep 600" >&3 &' 3>&1; sleep 600 & echo $!; wait`)
	first, second := readOutputInt(t, out), readOutputInt(t, out)
	defer func() {
		for _, pid := range []int{first, second} {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}()
	require.Eventually(t, func() bool { return p.HasProcess(first, false) != p.HasProcess(second, false) }, 10*time.Second, time.Millisecond)
	assert.True(t, p.HasProcess(p.processes.mainPID, false))
	assert.False(t, p.HasProcess(os.Getpid(), false))
	assert.False(t, p.HasProcess(0, false), "a process that this one cannot see")
}

// The command exits in time, but the guard is not scheduled until after the deadline.
func TestExitBeforeDeadlineIsNotATimeout(t *testing.T) {
	begin := t.TempDir() + "/begin"
	require.NoError(t, unix.Mkfifo(begin, 0o600))
	p, out := startShell(t, farDeadline, "echo $$; read x < "+begin+"; kill -STOP $PPID; exit 7")
	require.NoError(t, os.WriteFile(begin, []byte("\n"), 0)) // the guard has reported the start by now
	requireProcessExits(t, readOutputInt(t, out))
	p.SetDeadline(time.Now().Add(-time.Second))
	require.NoError(t, syscall.Kill(p.guardPID, syscall.SIGCONT))
	status := awaitExitStatus(t, p)
	assert.Equal(t, 7, status.ExitCode())
	assert.False(t, status.TimedOut)
}

// The stop signal kills the parent, while its child keeps running in a separate session.
func TestSignaledProcessIsNotADaemon(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for name, sendSignal := range map[string]func(*Process,
		syscall.Signal){"by lockstep": (*Process).Signal, "by its caller": relaySignalNow} {
		t.Run(name, func(t *testing.T) {
			p, out := startShell(t, farDeadline, `setsid sh -c 'trap "" TERM; echo $$; exec sleep 60' & wait`)
			survivor := readOutputInt(t, out)
			sendSignal(p, syscall.SIGTERM)
			awaitExitStatus(t, p)
			requireProcessExits(t, survivor)
		})
	}
}

func TestKillDaemons(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for name, stop := range map[string]func(*Process){
		"the first process dies": func(p *Process) { _ = syscall.Kill(p.processes.mainPID, syscall.SIGKILL) },
		"the deadline passes":    func(p *Process) { p.SetDeadline(time.Now()) },
		"the guard dies":         func(p *Process) { _ = syscall.Kill(p.guardPID, syscall.SIGKILL) },
		"lockstep dies":          func(p *Process) { p.requestPipe.Close() },
		"lockstep asks":          func(p *Process) { p.Signal(syscall.SIGTERM) },
		"lockstep kills":         (*Process).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			// The daemon's parent has exited by the time the PID is printed.
			p, out := startShellWithSpec(t, CommandSpec{KillDaemons: true}, farDeadline,
				`echo $(setsid sh -c 'sleep 60 >&- 2>&- & echo $!'); exec sleep 60`)
			daemon := readOutputInt(t, out)
			require.True(t, isProcessRunning(daemon))
			stop(p)
			awaitExitStatus(t, p)
			requireProcessExits(t, daemon)
		})
	}
}

func relaySignalNow(p *Process, sig syscall.Signal) { p.RelaySignal(sig, time.Now()) }

// A signal to the process group can end the main process before the guard has read its own copy.
func TestStalledGuardStillWaitsForAStopSignal(t *testing.T) {
	p, out := startShell(t, farDeadline, parentAndChildScript)
	readOutputInt(t, out)
	g := supervisor{
		guardConfig: guardConfig{childGracePeriod: farDeadline}, processes: p.processes, hasChildren: true,
		graceStartedAt: time.Now().Add(-time.Second),
	}
	assert.False(t, g.canKillRemainingProcs())
	g.pollsSinceExit = signalPollsAfterExit
	assert.True(t, g.canKillRemainingProcs())
}
