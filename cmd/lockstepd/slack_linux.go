package main

import (
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// usualSlack is by how much Linux may delay the timers of a thread, unless an operator has chosen otherwise.
	usualSlack = 50 * time.Microsecond
	// nodeSlack is less than the millisecond to which Go rounds its own timers.
	nodeSlack = 500 * time.Microsecond
	// monitorSlack lets the monitor thread wait for the next tick of a kernel with 250 or more a second. An earlier timer must be set in
	// the hardware. The odd value tells it from an operator's choice.
	monitorSlack = 4*time.Millisecond + 1
	// spareThreads is how many idle threads init adds. If none is idle, the monitor starts one itself, which inherits its slack.
	spareThreads = 4
	// searches bounds the searches for threads. On one that it misses, timers are later by up to monitorSlack.
	searches = 3
)

// init gives the timers of a node more slack. After each system call of an idle process, Go's monitor thread polls as fast as its
// slack allows. With few clients, that cost a fifth of the throughput.
//
// A thread can change only its own slack, and the monitor runs no code of ours. So the program executes itself again, all threads
// inherit the monitor's slack, and the others then take their own. Only init is sure to run on the
// first thread, which has the signal for the parent's death.
func init() { //nolint:gochecknoinits // see above
	if len(os.Args) < 2 || os.Args[1] != "serve" {
		return
	}
	// With one processor, all goroutines wait during a sync until the monitor notices it.
	if slack() == usualSlack && runtime.GOMAXPROCS(0) > 1 {
		if program, err := exec.LookPath(os.Args[0]); err == nil && isThisProgram(program) && setSlack(monitorSlack) {
			_ = unix.Exec(program, os.Args, os.Environ()) // a link gives the process its name; the node also works without
		}
	}
	if slack() == monitorSlack {
		onWorkers(func() { setSlack(nodeSlack) })
	}
}

// onWorkers calls f on the threads that run goroutines. Two do not: the monitor, and one that only starts threads for locked ones.
func onWorkers(f func()) {
	// With an idle processor, Go would start one more thread than is occupied.
	if before := runtime.GOMAXPROCS(1); os.Getenv("GOMAXPROCS") == "" {
		defer runtime.SetDefaultGOMAXPROCS()
	} else {
		defer runtime.GOMAXPROCS(before)
	}
	f()
	for range searches {
		n := threadCount() + spareThreads
		if occupy(n, f); threadCount() <= 1+n+2 { // this one, the occupied ones, and those two
			return
		}
		time.Sleep(time.Millisecond) // the kernel had not run one of them yet
	}
}

// occupy calls f on n other threads at once.
func occupy(n int, f func()) {
	var arrived, left sync.WaitGroup
	arrived.Add(n)
	for range n {
		left.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			f()
			arrived.Done()
			arrived.Wait()
		})
	}
	left.Wait()
}

func threadCount() int {
	threads, _ := os.ReadDir("/proc/self/task")
	return len(threads)
}

func setSlack(d time.Duration) (done bool) {
	return unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0) == nil && slack() == d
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
