//go:build unix

package guard

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// Spec is a command for Start.
type Spec struct {
	// Path is the executable. Args are its arguments, including the program's name.
	Path string
	Args []string
	// Env must name each variable once, because programs read the first of two values.
	Env []string
	// Files are standard input, output and error. The command also gets all other files that the
	// caller of this process has opened for it.
	Files [3]*os.File
	// Grace is how long the command's other processes may take to stop after its first one has ended
	// because of a request to stop.
	Grace time.Duration
	// KillDaemons makes the daemons that the command starts a part of it. It needs Linux, with /proc.
	KillDaemons bool
	// Scratch is a directory that is removed if this process is killed, or empty.
	Scratch string
}

// shellPath is the program that runs scripts that do not name their interpreter.
const shellPath = "/bin/sh"

// start starts a program. Like execvp(3), and thus like flock, env and nohup, it gives a file that the
// system cannot execute to the shell: a script may lack the line that begins with "#!".
func start(path string, args []string, attr *syscall.ProcAttr) (pid int, err error) {
	pid, err = syscall.ForkExec(path, args, attr)
	if errors.Is(err, syscall.ENOEXEC) {
		return syscall.ForkExec(shellPath, asScript(path, args), attr)
	}
	return pid, err
}

// reap waits for the end of a child.
func reap(pid int) (ws syscall.WaitStatus, err error) {
	for {
		_, err = syscall.Wait4(pid, &ws, 0, nil)
		if !errors.Is(err, syscall.EINTR) {
			return ws, err
		}
	}
}

// asScript returns the arguments with which the shell runs the script at path.
func asScript(path string, args []string) []string {
	return append([]string{shellPath, path}, args[1:]...)
}

// ForwardedSignals returns the signals that lockstep passes on to its command: those that this process does not
// ignore.
func ForwardedSignals() (signals []os.Signal) {
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2} {
		if !signal.Ignored(s) {
			signals = append(signals, s)
		}
	}
	return signals
}

// Status is how a command ended.
type Status struct {
	syscall.WaitStatus
	// Overdue: the guard killed the command at the deadline.
	Overdue bool
	// StopRequested: Signal asked the command to stop while its first process was running.
	StopRequested bool
	// Unguarded: the guard was killed, and the command with it.
	Unguarded bool
}

// Code returns the exit code, or 128 + n if signal n ended the command's first process.
func (s Status) Code() int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}
