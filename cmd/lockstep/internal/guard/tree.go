//go:build unix

package guard

import (
	"errors"
	"slices"
	"strconv"
	"syscall"
	"time"
)

type processEntry struct {
	pid, parentPID, unixSessionID int
	name                          string
	isZombie                      bool
}

// maxDescribedProcesses limits how many processes a message names.
const maxDescribedProcesses = 10

// describeProcesses returns a list such as "gzip (PID 7), sleep (PID 9)".
func describeProcesses(processes []processEntry) (text string) {
	for i, p := range processes {
		if i == maxDescribedProcesses {
			return text + " and " + strconv.Itoa(len(processes)-i) + " more"
		}
		if i > 0 {
			text += ", "
		}
		text += p.name + " (PID " + strconv.Itoa(max(p.pid, -p.pid)) + ")"
	}
	return text
}

// selectProcesses returns the processes in table that belong to the command: the main process and its
// descendants, including orphans. Daemons (orphans in a different session) require t.includeDaemons.
// t.trackedPIDs are always included, along with their descendants and any sessions they created.
func (t processTree) selectProcesses(table []processEntry) (found []processEntry) {
	children := groupByParent(table)
	nestedDaemons := listNestedDaemons(table)
	var add func(p processEntry, belongs bool)
	add = func(p processEntry, belongs bool) {
		// Check the session at every level, because an orphaned guard of a nested command looks like a daemon.
		belongs = belongs || p.unixSessionID == t.unixSessionID || p.isInAnyOf(t.trackedPIDs)
		if belongs && !p.isZombie {
			found = append(found, p)
		}
		for _, child := range children[p.pid] {
			// While a nested command is being killed, its daemons move from its guard to its lockstep process.
			isOrphan := slices.Contains(nestedDaemons, child.pid) || slices.Contains(t.daemonIDs, child.pid)
			add(child, belongs && (!isOrphan || t.includesOrphan(child)))
		}
	}
	for _, p := range children[t.subreaperPID] {
		add(p, p.pid == t.mainPID || t.includesOrphan(p))
	}
	return found
}

// includesOrphan reports whether an orphan belongs to the command even if it is in a different session.
func (t processTree) includesOrphan(p processEntry) bool {
	return t.includeDaemons || t.isInterrupted && !p.isInAnyOf(t.daemonIDs)
}

// isInAnyOf reports whether ids lists the process or its session.
func (p processEntry) isInAnyOf(ids []int) bool {
	return slices.Contains(ids, p.pid) || slices.Contains(ids, p.unixSessionID)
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
	// isInterrupted is set once the command has been killed or told to stop. From then on, the only
	// daemons are the processes and sessions in daemonIDs. Until then, it may list daemons of nested commands.
	isInterrupted bool
	daemonIDs     []int
}

// markInterrupted fixes the set of daemons. It has no effect if the command is already interrupted.
func (t *processTree) markInterrupted(daemonIDs []int) {
	if !t.isInterrupted {
		t.isInterrupted, t.daemonIDs = true, daemonIDs
	}
}

// clearInterrupted lets the command start daemons again.
func (t *processTree) clearInterrupted() { t.isInterrupted, t.daemonIDs = false, nil }

// trackPIDs records processes that must be killed with the command even if they daemonize. It also removes
// exited processes from the list.
func (t *processTree) trackPIDs(pids ...int) {
	t.trackedPIDs = append(slices.DeleteFunc(t.trackedPIDs, func(pid int) bool {
		return slices.Contains(pids, pid) || syscall.Kill(pid, 0) == syscall.ESRCH
	}), pids...)
}

// listProcesses returns the command's running processes. A negative PID stands for a process group.
func (t processTree) listProcesses() []processEntry {
	fallback := processEntry{pid: -t.mainPID, name: "the process group"}
	if !t.useProcessGroup {
		table, err := readProcessTable(t.subreaperPID)
		if err == nil {
			return t.selectProcesses(table)
		}
		fallback = processEntry{pid: t.mainPID, name: "the command"}
	}
	if errors.Is(syscall.Kill(fallback.pid, 0), syscall.ESRCH) {
		return nil
	}
	return []processEntry{fallback}
}

func (t processTree) listPIDs() (pids []int) {
	for _, p := range t.listProcesses() {
		pids = append(pids, p.pid)
	}
	return pids
}

func (t processTree) isMainRunning() bool {
	if t.useProcessGroup {
		return !errors.Is(syscall.Kill(t.mainPID, 0), syscall.ESRCH)
	}
	return slices.Contains(t.listPIDs(), t.mainPID)
}

func (t processTree) hasProcess(pid int) bool {
	if t.useProcessGroup {
		group, err := syscall.Getpgid(pid)
		return pid > 0 && err == nil && group == t.mainPID
	}
	return slices.ContainsFunc(t.selectProcesses(readAncestry(pid, t.subreaperPID)), func(p processEntry) bool { return p.pid == pid })
}

// signalAll sends sig to all of the command's processes and returns their PIDs.
func (t processTree) signalAll(sig syscall.Signal) []int {
	members := t.listPIDs()
	for _, pid := range members {
		_ = syscall.Kill(pid, sig) // the process may have exited
	}
	return members
}

// isOwnedByOtherUser reports whether the process cannot be signaled, for example under sudo(8).
func (p processEntry) isOwnedByOtherUser() bool {
	return errors.Is(syscall.Kill(p.pid, 0), syscall.EPERM)
}

// listOtherUserProcesses returns the command's processes that cannot be signaled.
func (t processTree) listOtherUserProcesses() []processEntry {
	return slices.DeleteFunc(t.listProcesses(), func(p processEntry) bool { return !p.isOwnedByOtherUser() })
}

// describeKillable describes the processes that can be signaled.
func describeKillable(processes []processEntry) string {
	return describeProcesses(slices.DeleteFunc(processes, processEntry.isOwnedByOtherUser))
}

const (
	// maxRescans limits how many times a scan is repeated to find newly forked processes.
	maxRescans = 100
	// survivorReportDelay is how long a process may take to exit after SIGKILL before it is reported.
	survivorReportDelay = time.Second
	// maxSurvivorPollInterval is the longest time between checks for processes that survived SIGKILL.
	maxSurvivorPollInterval = 100 * time.Millisecond
)

// killAll kills all of the command's processes. It suspends them first so that they cannot fork or be
// reparented during the scan. It reports whether there were any. See withoutNeededSupervisors for
// the exception.
func (t processTree) killAll() bool {
	stopped := map[int]bool{}
	for range maxRescans {
		before := len(stopped)
		for _, p := range withoutNeededSupervisors(t.listProcesses()) {
			if !stopped[p.pid] {
				stopped[p.pid] = true
				_ = syscall.Kill(p.pid, syscall.SIGSTOP)
			}
		}
		if len(stopped) == before {
			break
		}
	}
	for pid := range stopped {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	return len(stopped) > 0
}

// killAllAndWait kills the command's processes and returns once they have all exited. That can take
// arbitrarily long if one is owned by another user or is blocked in the kernel, in which case
// onSurvivors is called once with their description. reap is called before each check.
func (t processTree) killAllAndWait(reap func(), onSurvivors func(string)) {
	began, hasReported := time.Now(), false
	for pause := time.Millisecond; t.killAll(); pause = min(2*pause, maxSurvivorPollInterval) {
		time.Sleep(pause)
		reap()
		if time.Since(began) < survivorReportDelay {
			continue
		}
		if t.useProcessGroup && len(t.listOtherUserProcesses()) == 0 {
			return // the group may consist of zombies that are never reaped
		}
		if hasReported {
			continue
		}
		if survivors := withoutNeededSupervisors(t.listProcesses()); len(survivors) > 0 {
			hasReported = true
			onSurvivors(describeProcesses(survivors))
		}
	}
}
