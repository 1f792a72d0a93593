package main

import (
	"os"
	"os/exec"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// usualSlack is by how much Linux may delay the timers of a thread, unless an operator has chosen otherwise.
	usualSlack = 50 * time.Microsecond
	// nodeSlack is less than the millisecond to which Go rounds its own timers.
	nodeSlack = 500 * time.Microsecond
)

// init gives the timers of a node more slack. After each system call of an idle process, Go's monitor thread polls as fast as the
// slack allows. With few clients, that cost a seventh of the throughput.
//
// A thread can change only its own slack, and the monitor exists already. So the program executes itself again, and all
// threads inherit the slack. Only init is sure to run on the first thread, which has the signal for the parent's death.
func init() { //nolint:gochecknoinits // see above
	// With one processor, all goroutines wait during a sync until the monitor notices it.
	if len(os.Args) < 2 || os.Args[1] != "serve" || runtime.GOMAXPROCS(0) == 1 || slack() != usualSlack {
		return
	}
	program, err := exec.LookPath(os.Args[0]) // a link gives the process its name
	if err == nil && isThisProgram(program) && unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(nodeSlack), 0, 0, 0) == nil && slack() == nodeSlack {
		_ = unix.Exec(program, os.Args, os.Environ()) // the node also works without
	}
}

func isThisProgram(path string) bool {
	named, err := os.Stat(path)
	running, _ := os.Stat("/proc/self/exe")
	return err == nil && os.SameFile(named, running)
}

// slack returns the timer slack of this thread, or 0 if the kernel does not tell.
func slack() time.Duration {
	nanoseconds, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(nanoseconds)
}
