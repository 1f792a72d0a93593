package guard

import "syscall"

// maxWatchedParents keeps workerLog from using up the file descriptors that the guard needs to read /proc.
const maxWatchedParents = 256

// workerLog watches the command's processes that have a child in a separate session. The keys are their PIDs.
//
// If such a parent exits by itself, like `pg_ctl -w start`, the child is a daemon. If it is killed, the child
// is an abandoned worker. The main process's exit status cannot tell these apart, because a wrapper such as
// make(1) hides the parent's.
type workerLog map[int]*watchedParent

type watchedParent struct {
	pidFD      int
	workerPIDs map[int]bool
}

// recordWorkers watches the parents of the session leaders among the command's processes.
func (l workerLog) recordWorkers(processes []processEntry) {
	canBeParent := map[int]bool{}
	for _, p := range processes {
		canBeParent[p.pid] = !p.isGuard() // a guard's other children are adopted
	}
	for _, p := range processes {
		if p.pid != p.unixSessionID || !canBeParent[p.parentPID] {
			continue
		}
		if l[p.parentPID] == nil && len(l) < maxWatchedParents {
			if fd, err := openPIDFD(p.parentPID); err == nil {
				l[p.parentPID] = &watchedParent{pidFD: fd, workerPIDs: map[int]bool{}}
			}
		}
		if parent := l[p.parentPID]; parent != nil {
			parent.workerPIDs[p.pid] = true
		}
	}
}

// removeAbandonedWorkers returns the workers whose parent was killed. It stops watching parents that have
// exited or have no workers left.
func (l workerLog) removeAbandonedWorkers() (pids []int) {
	for pid, parent := range l {
		ws, hasExited := readExitStatus(parent.pidFD)
		for worker := range parent.workerPIDs {
			if syscall.Kill(worker, 0) == syscall.ESRCH {
				delete(parent.workerPIDs, worker)
			} else if hasExited && wasKilled(ws) {
				pids = append(pids, worker)
			}
		}
		if hasExited || len(parent.workerPIDs) == 0 {
			_ = syscall.Close(parent.pidFD)
			delete(l, pid)
		}
	}
	return pids
}
