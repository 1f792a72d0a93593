//go:build unix

package guard

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// CommandSpec describes the command to start.
type CommandSpec struct {
	// Path is the executable. Args are its arguments, including argv[0].
	Path string
	Args []string
	// Env must not contain duplicates, because programs would use the first value.
	Env []string
	// StdioFiles are standard input, output and error. The command also inherits any other file descriptors
	// that were passed to this process.
	StdioFiles [3]*os.File
	// ChildGracePeriod is how long child processes have to exit after the main process exits in
	// response to a stop signal.
	ChildGracePeriod time.Duration
	// StopGracePeriod replaces ChildGracePeriod if it is longer and the stop signal came from
	// Process.Signal.
	StopGracePeriod time.Duration
	// LeftoverGracePeriod is how long child processes have to exit after the main process exits on its own.
	// If it is zero, they are killed at once and not reported in ExitStatus.StoppedLeftovers.
	LeftoverGracePeriod time.Duration
	// StopSignal, if not 0, is sent in place of SIGTERM by Process.Signal and Process.RelaySignal.
	StopSignal syscall.Signal
	// KillDaemons treats daemons started by the command as part of the command. It requires Linux and /proc.
	KillDaemons bool
	// ScratchDir is an optional directory to remove if this process is killed.
	ScratchDir string
}

// replaceSIGTERM returns the signal to deliver for sig, given CommandSpec.StopSignal.
func replaceSIGTERM(sig, stopSignal syscall.Signal) syscall.Signal {
	if sig == syscall.SIGTERM && stopSignal != 0 {
		return stopSignal
	}
	return sig
}

// shellPath is the interpreter for scripts without a shebang line.
const shellPath = "/bin/sh"

// startProcess falls back to the shell if the file is not in an executable format, like execvp(3),
// flock, env and nohup, so that scripts without a shebang line work.
func startProcess(path string, args []string, attr *syscall.ProcAttr) (pid int, err error) {
	pid, err = syscall.ForkExec(path, args, attr)
	if errors.Is(err, syscall.ENOEXEC) {
		return syscall.ForkExec(shellPath, shellArgsForScript(path, args), attr)
	}
	return pid, err
}

func reapChild(pid int) (ws syscall.WaitStatus, err error) {
	for {
		_, err = syscall.Wait4(pid, &ws, 0, nil)
		if !errors.Is(err, syscall.EINTR) {
			return ws, err
		}
	}
}

func shellArgsForScript(path string, args []string) []string {
	return append([]string{shellPath, path}, args[1:]...)
}

// ForwardedSignals returns the signals that lockstep forwards to the command. Ignored signals are excluded.
func ForwardedSignals() (signals []os.Signal) {
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2} {
		if !signal.Ignored(s) {
			signals = append(signals, s)
		}
	}
	return signals
}

// ExitStatus describes how a command exited.
type ExitStatus struct {
	syscall.WaitStatus
	// TimedOut is set if the guard killed the command at the deadline.
	TimedOut bool
	// StopRequested is set if Signal sent a stop signal while the main process was running, or to
	// leftover processes after it had succeeded.
	StopRequested bool
	// GuardDied is set if the command was killed because the guard died.
	GuardDied bool
	// StoppedLeftovers describes the processes besides the main one that had to be stopped, or is "".
	// It omits processes that cannot be signaled, because they ran to completion.
	StoppedLeftovers string
	// LeftoversAwaitedAt is when the guard began to wait for leftover processes, or zero if it did not.
	LeftoversAwaitedAt time.Time
}

// ExitCode returns the main process's exit code, or 128+n if it was terminated by signal n.
func (s ExitStatus) ExitCode() int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}
