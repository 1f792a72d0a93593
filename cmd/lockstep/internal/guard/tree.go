//go:build unix

package guard

import (
	"errors"
	"slices"
	"syscall"
)

type processEntry struct {
	pid, parentPID, unixSessionID int
	isZombie                      bool
}

// selectPIDs returns the processes in table that belong to the command: the main process and its
// descendants, including orphans. Daemons (orphans in a different session) require t.includeDaemons.
// t.trackedPIDs are always included, along with their descendants and any sessions they created.
func (t processTree) selectPIDs(table []processEntry) []int {
	children := map[int][]processEntry{}
	for _, p := range table {
		children[p.parentPID] = append(children[p.parentPID], p)
	}
	var found []int
	var add func(p processEntry, belongs bool)
	add = func(p processEntry, belongs bool) {
		belongs = belongs || slices.Contains(t.trackedPIDs, p.pid) || slices.Contains(t.trackedPIDs, p.unixSessionID)
		if belongs && !p.isZombie {
			found = append(found, p.pid)
		}
		for _, child := range children[p.pid] {
			add(child, belongs)
		}
	}
	for _, p := range children[t.subreaperPID] {
		add(p, t.includeDaemons || p.pid == t.mainPID || p.unixSessionID == t.unixSessionID)
	}
	return found
}

// processTree finds and signals the processes of one command.
type processTree struct {
	// subreaperPID inherits orphans. unixSessionID is the main process's initial session.
	subreaperPID, mainPID, unixSessionID int
	includeDaemons                       bool
	// useProcessGroup is set if the process table is unavailable. In that case, the command runs in a separate
	// process group, and signals only reach that group.
	useProcessGroup bool
	// trackedPIDs lists processes that must be killed with the command, because they rely on its locks or were
	// already sent a stop signal.
	trackedPIDs []int
}

// trackPIDs records processes that must be killed with the command even if they daemonize. It also removes
// exited processes from the list.
func (t *processTree) trackPIDs(pids ...int) {
	t.trackedPIDs = append(slices.DeleteFunc(t.trackedPIDs, func(pid int) bool {
		return slices.Contains(pids, pid) || syscall.Kill(pid, 0) == syscall.ESRCH
	}), pids...)
}

func (t processTree) listPIDs() []int {
	if t.useProcessGroup {
		if syscall.Kill(-t.mainPID, 0) != nil {
			return nil
		}
		return []int{-t.mainPID}
	}
	table, err := readProcessTable()
	if err != nil {
		return []int{t.mainPID}
	}
	return t.selectPIDs(table)
}

func (t processTree) isMainRunning() bool {
	if t.useProcessGroup {
		return syscall.Kill(t.mainPID, 0) == nil
	}
	return slices.Contains(t.listPIDs(), t.mainPID)
}

func (t processTree) hasProcess(pid int) bool {
	if t.useProcessGroup {
		group, err := syscall.Getpgid(pid)
		return pid > 0 && err == nil && group == t.mainPID
	}
	return slices.Contains(t.listPIDs(), pid)
}

// signalAll sends sig to all of the command's processes and returns their PIDs.
func (t processTree) signalAll(sig syscall.Signal) []int {
	members := t.listPIDs()
	for _, pid := range members {
		_ = syscall.Kill(pid, sig) // the process may have exited
	}
	return members
}

// hasOtherUserProcess reports whether any of the command's processes cannot be signaled because another
// user owns it, for example under sudo(8).
func (t processTree) hasOtherUserProcess() bool {
	return slices.ContainsFunc(t.listPIDs(), func(pid int) bool { return errors.Is(syscall.Kill(pid, 0), syscall.EPERM) })
}

// maxKillRescans limits how many times killAll rescans for newly forked processes.
const maxKillRescans = 100

// killAll kills all of the command's processes. It suspends them first so that they cannot fork or be
// reparented during the scan.
func (t processTree) killAll() {
	stopped := map[int]bool{}
	for range maxKillRescans {
		before := len(stopped)
		for _, pid := range t.listPIDs() {
			if !stopped[pid] {
				stopped[pid] = true
				_ = syscall.Kill(pid, syscall.SIGSTOP)
			}
		}
		if len(stopped) == before {
			break
		}
	}
	for pid := range stopped {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}
