package engine

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// threadCPUTime returns the calling thread's CPU time, which is unaffected by system load. The goroutine
// must be locked to its thread.
func threadCPUTime() time.Duration {
	return cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
}

// processCPUTime returns the CPU time of all threads of the process, including the garbage collector.
func processCPUTime() time.Duration {
	return cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID)
}

func cpuTime(clock int32) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		panic(err)
	}
	return time.Duration(ts.Nano())
}

func lockThread() func() {
	runtime.LockOSThread()
	return runtime.UnlockOSThread
}
