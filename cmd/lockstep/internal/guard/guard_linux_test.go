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

// long is a deadline that no test reaches.
const long = time.Hour

func shell(t *testing.T, left time.Duration, script string) (*Process, *bufio.Reader) {
	t.Helper()
	return shellWith(t, Spec{}, left, script)
}

func shellWith(t *testing.T, spec Spec, left time.Duration, script string) (*Process, *bufio.Reader) {
	t.Helper()
	path, err := exec.LookPath("sh")
	require.NoError(t, err)
	in, err := os.Open(os.DevNull)
	require.NoError(t, err)
	out, w, err := os.Pipe()
	require.NoError(t, err)
	spec.Path, spec.Args, spec.Env, spec.Files = path, []string{"sh", "-c", script}, os.Environ(), [3]*os.File{in, w, os.Stderr}
	p, err := Start(spec, time.Now().Add(left))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	t.Cleanup(func() {
		p.Kill()
		in.Close()
		out.Close()
	})
	return p, bufio.NewReader(out)
}

// family is a script that starts a child, prints its process ID, and waits. Both ignore SIGTERM.
const family = `trap '' TERM; sh -c "trap '' TERM; while :; do sleep 0.05; done" & echo $!; wait; wait`

func child(t *testing.T, out *bufio.Reader) int {
	t.Helper()
	line, err := out.ReadString('\n')
	require.NoError(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)
	return pid
}

func end(t *testing.T, p *Process) Status {
	t.Helper()
	status, ok := <-p.Ended()
	require.True(t, ok)
	return status
}

func gone(t *testing.T, pid int) {
	t.Helper()
	require.Eventually(t, func() bool { return !runs(pid) }, 10*time.Second, time.Millisecond)
}

// runs reports whether the process is running. It returns false for zombies.
func runs(pid int) bool { s := state(pid); return s != "" && s != "Z" }

// state returns a process's one-letter state, or "" if it does not exist.
func state(pid int) string {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return ""
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return after[:1]
}

// The deadline is never renewed, as if lockstep were stopped.
func TestGroupDiesAtTheDeadline(t *testing.T) {
	p, out := shell(t, long, family)
	grandchild := child(t, out) // startup can be arbitrarily slow
	began := time.Now()
	p.Renew(began.Add(500 * time.Millisecond))
	status := end(t, p)
	assert.Equal(t, 128+9, status.Code())
	assert.GreaterOrEqual(t, time.Since(began), 500*time.Millisecond)
	assert.True(t, status.TimedOut)
	gone(t, grandchild)
}

func TestDeadlineRenewal(t *testing.T) {
	const first = 3 * time.Second // allow for scheduling delays on a busy machine
	p, _ := shell(t, first, "sleep 3.5; exit 3")
	p.Renew(time.Now().Add(long))
	status := end(t, p)
	assert.Equal(t, 3, status.Code())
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
			p, _ := shell(t, long, c.script)
			status := end(t, p)
			assert.Equal(t, c.want, status.Code())
			assert.False(t, status.TimedOut)
		})
	}
}

func TestLeftoversAreKilled(t *testing.T) {
	p, out := shell(t, long, "sleep 600 >/dev/null & echo $!")
	leftover := child(t, out)
	assert.Zero(t, end(t, p).Code())
	gone(t, leftover)
}

// Readers must see EOF as soon as the command closes its output.
func TestGuardKeepsNoOutputOpen(t *testing.T) {
	p, out := shell(t, long, "echo x; exec >&- ; sleep 600")
	_, err := out.ReadString('\n')
	require.NoError(t, err)
	_, err = out.ReadString('\n')
	require.Error(t, err)
	p.Kill()
	end(t, p)
}

// A suspended command is resumed so that it can handle a stop signal.
func TestStoppedCommandCanBeEnded(t *testing.T) {
	p, out := shell(t, long, "trap 'exit 4' TERM; echo $$; kill -STOP $$; while :; do sleep 0.05; done")
	pid := child(t, out)
	require.Eventually(t, func() bool { return state(pid) == "T" }, 10*time.Second, time.Millisecond)
	p.Relay(syscall.SIGTERM, time.Now())
	assert.Equal(t, 4, end(t, p).Code())
}

func TestGuardIsKilled(t *testing.T) {
	p, out := shell(t, long, family)
	grandchild := child(t, out)
	require.NoError(t, syscall.Kill(p.guard, syscall.SIGKILL))
	status := end(t, p)
	assert.Equal(t, 128+9, status.Code())
	assert.True(t, status.Unguarded)
	gone(t, p.command.first)
	gone(t, grandchild)
}

// If the guard receives a signal, so has the command, and the guard must not forward it.
func TestSignalReachesTheCommandOnce(t *testing.T) {
	const script = "n=0; trap 'n=$((n+1))' USR2; trap 'echo $n; exit 7' TERM; echo 1; while :; do sleep 0.05; done"
	for name, c := range map[string]struct {
		send func(p *Process)
		want int
	}{
		"only to lockstep": {func(p *Process) { p.Relay(syscall.SIGUSR2, time.Now()) }, 1},
		"to all processes": {func(p *Process) {
			for _, pid := range []int{p.command.first, p.guard} {
				require.NoError(t, syscall.Kill(pid, syscall.SIGUSR2))
			}
			p.Relay(syscall.SIGUSR2, time.Now())
		}, 1},
		"to all processes, relayed late": {func(p *Process) {
			received := time.Now()
			for _, pid := range []int{p.command.first, p.guard} {
				require.NoError(t, syscall.Kill(pid, syscall.SIGUSR2))
			}
			time.Sleep(4 * signalWindow)
			p.Relay(syscall.SIGUSR2, received)
		}, 1},
		"to all processes, lockstep first": {func(p *Process) {
			p.Relay(syscall.SIGUSR2, time.Now())
			for _, pid := range []int{p.guard, p.command.first} {
				require.NoError(t, syscall.Kill(pid, syscall.SIGUSR2))
			}
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			p, out := shell(t, long, script)
			child(t, out)
			c.send(p)
			time.Sleep(4 * signalWindow) // allow time for a duplicate signal to arrive
			p.Signal(syscall.SIGTERM)
			assert.Equal(t, c.want, child(t, out))
			assert.Equal(t, 7, end(t, p).Code())
		})
	}
}

// Processes that are still handling a stop signal are allowed to finish after the main process exits.
func TestOtherProcessesMayFinish(t *testing.T) {
	const script = `sh -c 'trap "sleep 0.5; echo 5; exit" TERM; echo 1; while :; do sleep 0.05; done' & wait`
	for name, c := range map[string]struct {
		grace    time.Duration
		finishes bool
	}{"in time": {time.Minute, true}, "too late": {100 * time.Millisecond, false}} {
		t.Run(name, func(t *testing.T) {
			p, out := shellWith(t, Spec{Grace: c.grace}, long, script)
			child(t, out)
			p.Relay(syscall.SIGTERM, time.Now())
			assert.Equal(t, 128+15, end(t, p).Code())
			_, err := out.ReadString('\n')
			assert.Equal(t, c.finishes, err == nil)
		})
	}
}

func TestMissingProgram(t *testing.T) {
	_, err := Start(Spec{Path: "/no/such/program", Args: []string{"x"}, Files: [3]*os.File{os.Stdin, os.Stdout, os.Stderr}},
		time.Now().Add(long))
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
	p, out := shell(t, long, fmt.Sprintf("echo for me >/proc/$$/fd/%d; ls /proc/$$/fd | awk '$1 >= %d' | wc -l", fd, firstOwnFD))
	require.NoError(t, unix.Close(fd))
	assert.Zero(t, child(t, out), "of the guard's descriptors, the command has these")
	end(t, p)
	got, err := io.ReadAll(reader) // returns only if no other process has the pipe open
	require.NoError(t, err)
	assert.Equal(t, "for me\n", string(got))
}

// Processes started by sudo(8) run as root, so the caller cannot signal them.
func TestProcessOfAnotherUserIsNoticed(t *testing.T) {
	p, out := shell(t, long, "echo $$; exec sleep 600")
	child(t, out)
	assert.False(t, p.HasForeignProcess())
	if os.Geteuid() != 0 {
		return // only root can become another user
	}
	asNobody := make(chan bool)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with this goroutine
		const nobody = 65534
		// syscall.Setresuid would change all threads.
		if _, _, errno := syscall.RawSyscall(syscall.SYS_SETRESUID, nobody, nobody, nobody); errno != 0 {
			close(asNobody)
			return
		}
		asNobody <- p.HasForeignProcess()
	}()
	assert.True(t, <-asNobody)
}

// The clocks diverge after a system suspend. The guard must wake when either one reaches the deadline.
func TestEarlierClockDecides(t *testing.T) {
	for name, until := range map[string]func(soon, late deadline) deadline{
		"monotonic": func(soon, late deadline) deadline { return deadline{soon.mono, late.boot} },
		"boot time": func(soon, late deadline) deadline { return deadline{late.mono, soon.boot} },
	} {
		t.Run(name, func(t *testing.T) {
			p, _ := shell(t, long, "sleep 600")
			now := time.Now()
			require.NoError(t, request{until: until(at(now.Add(500*time.Millisecond)), at(now.Add(long)))}.send(p.requests))
			assert.True(t, end(t, p).TimedOut)
		})
	}
}

// A process that relies on the locks is killed with the command, even if it daemonizes.
func TestLingeringProcessEndsWithCommand(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for _, keep := range []bool{false, true} {
		p, out := shell(t, long, `setsid sh -c 'echo $$; exec sleep 600' & sleep 0.5; exit 3`)
		daemon := child(t, out)
		require.True(t, p.Has(daemon, keep))
		assert.Equal(t, 3, end(t, p).Code())
		if keep {
			gone(t, daemon)
			continue
		}
		require.NoError(t, syscall.Kill(daemon, syscall.SIGKILL), "other daemons live on")
	}
}

// A daemon inherits the command's environment but is not part of the command.
func TestDaemonDoesNotBelongToTheCommand(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	p, out := shell(t, long, `sh -c 'setsid sh -c "echo \$\$; exec sleep 600" >&3 &' 3>&1; sleep 600 & echo $!; wait`)
	one, other := child(t, out), child(t, out)
	defer func() {
		for _, pid := range []int{one, other} {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}()
	require.Eventually(t, func() bool { return p.Has(one, false) != p.Has(other, false) }, 10*time.Second, time.Millisecond)
	assert.True(t, p.Has(p.command.first, false))
	assert.False(t, p.Has(os.Getpid(), false))
	assert.False(t, p.Has(0, false), "a process that this one cannot see")
}

// The command exits in time, but the guard is not scheduled until after the deadline.
func TestExitBeforeDeadlineIsNotATimeout(t *testing.T) {
	begin := t.TempDir() + "/begin"
	require.NoError(t, unix.Mkfifo(begin, 0o600))
	p, out := shell(t, long, "echo $$; read x < "+begin+"; kill -STOP $PPID; exit 7")
	require.NoError(t, os.WriteFile(begin, []byte("\n"), 0)) // the guard has reported the start by now
	gone(t, child(t, out))
	p.Renew(time.Now().Add(-time.Second))
	require.NoError(t, syscall.Kill(p.guard, syscall.SIGCONT))
	status := end(t, p)
	assert.Equal(t, 7, status.Code())
	assert.False(t, status.TimedOut)
}

// The stop signal kills the parent, while its child keeps running in a separate session.
func TestSignaledProcessIsNotADaemon(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for name, tell := range map[string]func(*Process, syscall.Signal){"by lockstep": (*Process).Signal, "by its caller": relayNow} {
		t.Run(name, func(t *testing.T) {
			p, out := shell(t, long, `setsid sh -c 'trap "" TERM; echo $$; exec sleep 60' & wait`)
			survivor := child(t, out)
			tell(p, syscall.SIGTERM)
			end(t, p)
			gone(t, survivor)
		})
	}
}

func TestKillDaemons(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	for name, stop := range map[string]func(*Process){
		"the first process dies": func(p *Process) { _ = syscall.Kill(p.command.first, syscall.SIGKILL) },
		"the deadline passes":    func(p *Process) { p.Renew(time.Now()) },
		"the guard dies":         func(p *Process) { _ = syscall.Kill(p.guard, syscall.SIGKILL) },
		"lockstep dies":          func(p *Process) { p.requests.Close() },
		"lockstep asks":          func(p *Process) { p.Signal(syscall.SIGTERM) },
		"lockstep kills":         (*Process).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			// The daemon's parent has exited by the time the PID is printed.
			p, out := shellWith(t, Spec{KillDaemons: true}, long, `echo $(setsid sh -c 'sleep 60 >&- 2>&- & echo $!'); exec sleep 60`)
			daemon := child(t, out)
			require.True(t, runs(daemon))
			stop(p)
			end(t, p)
			gone(t, daemon)
		})
	}
}

func relayNow(p *Process, sig syscall.Signal) { p.Relay(sig, time.Now()) }

// A signal to the process group can end the main process before the guard has read its own copy.
func TestStalledGuardStillWaitsForAStopSignal(t *testing.T) {
	p, out := shell(t, long, family)
	child(t, out)
	g := supervisor{setup: setup{grace: long}, command: p.command, ended: time.Now().Add(-time.Second)}
	assert.False(t, g.mayFinish())
	g.polls = pollsPerWindow
	assert.True(t, g.mayFinish())
}
