package guard

import (
	"os"
	"strconv"
	"sync"
)

// canListChildren reports whether the kernel lists each thread's children (CONFIG_PROC_CHILDREN).
var canListChildren = sync.OnceValue(func() bool {
	_, err := os.Stat("/proc/self/task/" + strconv.Itoa(os.Getpid()) + "/children")
	return err == nil
})

// walkDescendants returns the descendants of a subreaper without reading unrelated processes.
//
// A process moves to the subreaper if its parent exits during the walk, so the walk continues until
// the subreaper has no new children. The kernel can also omit a process whose sibling is being reaped.
// Its parent is still listed in that case.
func walkDescendants(subreaperPID int) (table []processEntry) {
	seen := map[int]bool{}
	var visit func(pid, parentPID int)
	visit = func(pid, parentPID int) {
		if seen[pid] {
			return
		}
		seen[pid] = true
		p, exists := readProcess(pid)
		if !exists {
			return
		}
		if !seen[p.parentPID] && p.parentPID != subreaperPID {
			p.parentPID = parentPID // it is hidden, or was adopted by a process that the walk has not reached
		}
		table = append(table, p)
		for _, child := range readChildPIDs(pid) {
			visit(child, pid)
		}
	}
	for range maxRescans {
		before := len(seen)
		for _, pid := range readChildPIDs(subreaperPID) {
			visit(pid, subreaperPID)
		}
		if len(seen) == before {
			break
		}
	}
	return table
}

// readAncestry returns the process and its ancestors below subreaperPID. Unlike walkDescendants, it is not
// affected by siblings that exit.
func readAncestry(pid, subreaperPID int) (table []processEntry) {
	for next, rescans := pid, 0; next > 0 && next != subreaperPID && rescans < maxRescans; {
		p, exists := readProcess(next)
		switch {
		case exists:
			table, next = append(table, p), p.parentPID
		case next == pid:
			return nil
		default: // an ancestor has exited, so its child has a new parent
			table, next, rescans = nil, pid, rescans+1
		}
	}
	return table
}

// readChildPIDs returns the children of all of a process's threads.
func readChildPIDs(pid int) (children []int) {
	threads, _ := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task") // the process may have exited
	for _, thread := range threads {
		children = append(children, readThreadChildPIDs(pid, thread.Name())...)
	}
	return children
}

func readThreadChildPIDs(pid int, thread string) (children []int) {
	list, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/task/" + thread + "/children") // the thread may have exited
	for _, field := range splitFields(list) {
		if child, err := strconv.Atoi(field); err == nil {
			children = append(children, child)
		}
	}
	return children
}

// readProcess reports false if the process does not exist.
func readProcess(pid int) (processEntry, bool) {
	if stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat"); err == nil {
		return parseProcStat(pid, stat)
	}
	// The hidepid mount option hides other users' processes from /proc, but not from system calls.
	session, err := getsid(pid)
	return processEntry{pid: pid, unixSessionID: session, name: "process"}, err == nil
}
