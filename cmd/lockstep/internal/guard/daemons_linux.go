package guard

import (
	"strconv"
	"syscall"
	"time"
)

const (
	// orphanScanInterval is how often the guard looks for new orphans. The kernel does not notify a
	// subreaper when it adopts a process.
	orphanScanInterval = 50 * time.Millisecond
	// fullScanPauseFactor limits the CPU time spent on each kind of periodic scan to 2%.
	fullScanPauseFactor = 50
	// scanBudgetWindow is the time over which that limit applies to scans of the process tree, so that one
	// slow scan does not delay the next.
	scanBudgetWindow = 10 * time.Second
)

// daemonLog records when each daemon was first seen. A daemon looks the same as a worker in a separate
// session whose parent was killed. They only differ in when they were orphaned.
//
// The keys are process IDs. They also identify sessions, so that a daemon can fork again.
type daemonLog map[int]time.Time

// needsDaemonLog reports whether any daemons would be spared.
func (t processTree) needsDaemonLog() bool {
	return !t.includeDaemons && !t.useProcessGroup
}

// recordDaemons adds the daemons among the children of guards, and removes those that have exited.
func (l daemonLog) recordDaemons(t processTree, guardChildPIDs []int) {
	now, isCurrent := time.Now(), map[int]bool{}
	for _, pid := range guardChildPIDs {
		session, err := getsid(pid)
		if err != nil || pid == t.mainPID || session == t.unixSessionID {
			continue
		}
		isCurrent[pid] = true
		if syscall.Kill(session, 0) == syscall.ESRCH { // a running session leader may be one of the command's workers
			isCurrent[session] = true
		}
	}
	for id := range l {
		if !isCurrent[id] && syscall.Kill(id, 0) == syscall.ESRCH {
			delete(l, id)
		}
	}
	for id := range isCurrent {
		if _, ok := l[id]; !ok {
			l[id] = now
		}
	}
}

// idsSeenBy returns the daemons that were recorded at or before the given time.
func (l daemonLog) idsSeenBy(cutoff time.Time) (ids []int) {
	for id, seenAt := range l {
		if !seenAt.After(cutoff) {
			ids = append(ids, id)
		}
	}
	return ids
}

// recordNestedDaemons is called before killing the command, because these daemons cannot be recognized once
// their guard is dying.
func (t *processTree) recordNestedDaemons() {
	if t.needsDaemonLog() && !t.isInterrupted {
		table, _ := readProcessTable(t.subreaperPID) // if it fails, killAll cannot find them either
		t.daemonIDs = listNestedDaemons(table)
	}
}

// readGuardChildPIDs returns the main process and the orphans.
func readGuardChildPIDs(guardPID int) (children []int) {
	if canListChildren() {
		// Orphans are adopted by the thread that started the main process. If one were missed, it would
		// be killed with the command, which is safe.
		return readThreadChildPIDs(guardPID, strconv.Itoa(guardPID))
	}
	table, _ := readAllProcesses() // the next scan tries again
	for _, p := range table {
		if p.parentPID == guardPID {
			children = append(children, p.pid)
		}
	}
	return children
}

// pauseAfterScan returns how long to wait after a periodic scan that began at the given time.
func pauseAfterScan(began time.Time, interval time.Duration) time.Duration {
	if canListChildren() {
		return interval
	}
	return max(interval, fullScanPauseFactor*time.Since(began))
}
