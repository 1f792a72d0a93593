package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// serverCPUTime returns the CPU time of a cluster's processes and their descendants so far.
func (p *childProcesses) serverCPUTime() (sum time.Duration) {
	for _, cmd := range *p {
		sum += processTreeCPUTime(cmd.Process.Pid)
	}
	return sum
}

func processTreeCPUTime(pid int) time.Duration {
	sum := processCPUTime(pid)
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, file := range threads {
		children, _ := os.ReadFile(file) // the thread may have ended
		for child := range strings.FieldsSeq(string(children)) {
			pid, _ := strconv.Atoi(child)
			sum += processTreeCPUTime(pid)
		}
	}
	return sum
}

// processCPUTime reads a process's CPU clock; see clock_getcpuclockid(3). The 10 ms resolution of /proc is
// too coarse for idle nodes.
func processCPUTime(pid int) time.Duration {
	const scheduled = 2 // Linux's CPUCLOCK_SCHED
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^pid<<3|scheduled), &t) // report 0 if the process has exited
	return time.Duration(t.Nano())
}
