package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// tick is the time unit of /proc on every Linux that Go supports.
const tick = 10 * time.Millisecond

// computed returns the CPU time of a cluster's processes and their descendants so far. On a shared
// machine it is more meaningful than the elapsed time.
func (p *processes) computed() (sum time.Duration) {
	parents, times := everybody()
	for pid, took := range times {
		for up := pid; up > 1; up = parents[up] {
			if slices.ContainsFunc(*p, func(cmd *exec.Cmd) bool { return cmd.Process.Pid == up }) {
				sum += took
				break
			}
		}
	}
	return sum
}

// everybody returns the parent and the CPU time of every process.
func everybody() (parents map[int]int, times map[int]time.Duration) {
	parents, times = map[int]int{}, map[int]time.Duration{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		// The command name in parentheses may contain anything, so the fields are counted after it.
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		parent, _ := strconv.Atoi(fields[1])
		user, _ := strconv.Atoi(fields[11])
		system, _ := strconv.Atoi(fields[12])
		parents[pid], times[pid] = parent, time.Duration(user+system)*tick
	}
	return parents, times
}

// ownTime returns the CPU time of this process, which is etcd's client.
func ownTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// perPair divides the CPU time by the number of pairs. The CPU time includes the warm-up and the
// pairs do not, so perPair corrects for it.
func perPair(computed time.Duration, pairs float64, o options) time.Duration {
	if pairs == 0 {
		return 0
	}
	share := float64(o.duration) / float64(o.warmup+o.duration)
	return time.Duration(float64(computed) * share / (pairs * o.duration.Seconds()))
}
