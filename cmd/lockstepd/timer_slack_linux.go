package main

import (
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

const (
	linuxDefaultTimerSlack = 50 * time.Microsecond
	// nodeTimerSlack is how late a node's timers may fire. Go already rounds them up to a millisecond.
	nodeTimerSlack = 500 * time.Microsecond
)

// init runs on the main thread. An exec from another thread would clear a supervisor's PR_SET_PDEATHSIG.
func init() {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		reexecWithTimerSlack()
	}
}

// reexecWithTimerSlack starts this program again, in the same process, with nodeTimerSlack. It returns if
// the slack is not the default, which includes the second start and an operator's own setting.
//
// While a goroutine runs or syncs a file, the Go runtime's monitor thread sleeps for 20 µs at a time. Under
// light load, those wakeups take up to a third of a node's CPU time. Timer slack lengthens the sleeps, but
// an unprivileged thread can only set its own, and the monitor starts before any of our code. It does inherit
// the value across an exec; see PR_SET_TIMERSLACK(2const).
func reexecWithTimerSlack() {
	path, found := findRunningBinary(os.Args[0])
	if !found || timerSlack() != linuxDefaultTimerSlack {
		return
	}
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(nodeTimerSlack), 0, 0, 0) // checked below
	if timerSlack() == nodeTimerSlack {
		_ = unix.Exec(path, os.Args, os.Environ()) // on failure, the node just uses more CPU time
	}
}

// findRunningBinary returns the path of a command if it is still the binary that this process runs. Unlike
// os.Executable, it keeps symlinks, because an exec renames the process after the path's last element.
func findRunningBinary(command string) (path string, found bool) {
	path, err := exec.LookPath(command)
	if err != nil {
		return "", false
	}
	onDisk, diskErr := os.Stat(path)
	running, runningErr := os.Stat("/proc/self/exe")
	return path, diskErr == nil && runningErr == nil && os.SameFile(onDisk, running)
}

// timerSlack returns the calling thread's timer slack, or a value below 1 if it is unknown.
func timerSlack() time.Duration {
	slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(slack)
}
