//go:build unix

package guard

import "slices"

// This file handles a command that runs another lockstep command, which has a guard of its own.

// guardProcessName is the guard's name and its argv[0], which init uses to detect that it is running as the guard.
const guardProcessName = "lockstep-guard"

func (p processEntry) isGuard() bool { return p.name == guardProcessName }

// childrenByParent indexes a process table by parent PID.
type childrenByParent map[int][]processEntry

func groupByParent(table []processEntry) childrenByParent {
	children := childrenByParent{}
	for _, p := range table {
		children[p.parentPID] = append(children[p.parentPID], p)
	}
	return children
}

func (c childrenByParent) hasDescendant(pid int, matches func(processEntry) bool) bool {
	return slices.ContainsFunc(c[pid], func(child processEntry) bool { return matches(child) || c.hasDescendant(child.pid, matches) })
}

// listNestedDaemons returns the daemons that nested guards have adopted and would spare.
func listNestedDaemons(table []processEntry) (pids []int) {
	children := groupByParent(table)
	for _, lockstep := range table {
		for _, guard := range children[lockstep.pid] {
			adopted := children[guard.pid]
			if !guard.isGuard() || len(adopted) < 2 || !sparesDaemons(guard.pid) {
				continue
			}
			for _, p := range adopted[1:] { // the oldest child is the main process
				// A daemon that runs lockstep may have borrowed the nested command's locks.
				if p.unixSessionID != lockstep.unixSessionID && !children.hasDescendant(p.pid, processEntry.isGuard) {
					pids = append(pids, p.pid)
				}
			}
		}
	}
	return pids
}

// withoutNeededSupervisors removes each nested lockstep and its guard from processes while their command has a
// process that cannot be signaled. Killing them would let their lock expire while that process runs.
func withoutNeededSupervisors(processes []processEntry) []processEntry {
	children, isNeeded := groupByParent(processes), map[int]bool{}
	for _, p := range processes {
		if p.isGuard() && children.hasDescendant(p.pid, processEntry.isOwnedByOtherUser) && !p.isOwnedByOtherUser() {
			isNeeded[p.pid], isNeeded[p.parentPID] = true, true
		}
	}
	// Callers must still see, and wait for, everything that cannot be signaled.
	return slices.DeleteFunc(processes, func(p processEntry) bool { return isNeeded[p.pid] && !p.isOwnedByOtherUser() })
}
