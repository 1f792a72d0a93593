package guard

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"time"
)

// This file decides what happens to the command's other processes once its main process has exited.

// reapChildren reaps the children that have exited, and tracks the workers of processes that were killed.
// It runs on the same goroutine as the scans, so the guard's list of children never shrinks during a scan.
func (s *supervisor) reapChildren() {
	for {
		var ws syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &ws, syscall.WNOHANG, nil)
		s.hasChildren = !errors.Is(err, syscall.ECHILD)
		if pid <= 0 {
			if abandoned := s.workers.removeAbandonedWorkers(); len(abandoned) > 0 {
				s.processes.trackPIDs(abandoned...)
			}
			return
		}
		if pid == s.processes.mainPID && !s.hasMainExited() {
			s.mainStatus, s.graceStartedAt, s.lastPollAt = ws, time.Now(), time.Now()
			if wasKilled(ws) {
				s.markInterrupted(maxSignalDeliveryDelay)
			} else if ws == 0 && !s.stopRequested {
				s.processes.clearInterrupted() // the command has survived any earlier signal
			}
		}
	}
}

func (s *supervisor) hasMainExited() bool { return !s.graceStartedAt.IsZero() }

// wasKilled reports whether a process was terminated by a signal, or exited like a shell or timeout(1)
// whose step was. SIGPIPE does not count, because it ends ordinary pipelines such as `yes | head`.
func wasKilled(ws syscall.WaitStatus) bool {
	const timeoutExitCode, signalExitBase, lastStandardSignal = 124, 128, 31
	code := ExitStatus{WaitStatus: ws}.ExitCode()
	if code == signalExitBase+int(syscall.SIGPIPE) {
		return false
	}
	return ws.Signaled() || code == timeoutExitCode || code > signalExitBase && code <= signalExitBase+lastStandardSignal
}

// markInterrupted records that the command was killed or told to stop, at most the given time ago.
// Processes that have been orphaned since then are not daemons.
func (s *supervisor) markInterrupted(ago time.Duration) {
	s.processes.markInterrupted(s.daemons.idsSeenBy(time.Now().Add(-ago)))
}

// markInterruptedBySignal is like markInterrupted, and also keeps the command's current processes from
// becoming daemons if it survives the signal.
func (s *supervisor) markInterruptedBySignal(sig syscall.Signal, ago time.Duration) {
	wasInterrupted := s.processes.isInterrupted
	s.markInterrupted(ago)
	s.processes.trackPIDs(s.processes.listPIDs()...) // tracking also covers earlier orphans in a worker's session
	if sig == syscall.SIGHUP && !wasInterrupted {    // commands that handle SIGHUP usually keep running
		s.processes.clearInterrupted()
	}
}

// canKillRemainingProcs reports whether the remaining processes can be killed now that the main process
// has exited. Leftover processes get a grace period to finish. After a stop signal, it only applies if
// any process may still be handling the signal.
func (s *supervisor) canKillRemainingProcs() bool {
	if !s.hasChildren { // the guard is a subreaper, so that rules out all descendants
		return true
	}
	if time.Since(s.lastPollAt) >= exitPollInterval {
		s.lastPollAt = time.Now()
		s.pollsSinceExit++
	}
	// The main process may have exited because of a signal that has not reached the guard yet, and
	// lockstep may still ask us to track a process. Count polls, because a slow scan or a stall can use up
	// the window before the signal is read.
	if s.pollsSinceExit < signalPollsAfterExit || s.signalRelayAt != [len(s.signalRelayAt)]time.Time{} {
		return false
	}
	others := s.processes.listPIDs()
	if len(others) == 0 {
		return true
	}
	if s.leftoverGracePeriod > 0 && !s.isAwaitingLeftovers && (s.lastStopSignal == 0 || s.mainStatus == 0) {
		s.beginAwaitingLeftovers()
	}
	switch {
	case time.Since(s.graceStartedAt) > s.childGracePeriod:
		return true
	case s.lastStopSignal == 0:
		return !s.isAwaitingLeftovers
	default:
		return !slices.ContainsFunc(others, func(pid int) bool { return pid > 0 && hasSignalHandler(pid, s.lastStopSignal) })
	}
}

func (s *supervisor) beginAwaitingLeftovers() {
	if s.lastStopSignal == 0 {
		s.childGracePeriod = s.leftoverGracePeriod
	}
	// The command may have survived an earlier signal and run to completion.
	s.isAwaitingLeftovers, s.lastStopSignal = true, 0
	_ = guardReport{kind: reportKindAwaitingLeftovers}.send(s.reportPipe)
}

// reportStoppedLeftovers names the processes other than the main one, which are about to be stopped.
func (s *supervisor) reportStoppedLeftovers() {
	if s.leftoverGracePeriod == 0 || s.hasReportedLeftovers {
		return
	}
	others := slices.DeleteFunc(s.processes.listProcesses(), func(p processEntry) bool { return p.pid == s.processes.mainPID })
	s.hadLeftovers = s.hadLeftovers || len(others) > 0
	if text := describeKillable(others); text != "" {
		s.hasReportedLeftovers = true
		_ = guardReport{kind: reportKindStoppedLeftovers, text: text}.send(s.reportPipe)
	}
}

// killAllAndReportExit only reports the exit once no process is left, because lockstep then releases the lock.
func (s *supervisor) killAllAndReportExit() int {
	go func() {
		for range s.requestCh { // discard requests, so that lockstep never blocks on the pipe
		}
	}()
	hadSurvivors := false
	if s.hasChildren {
		s.reportStoppedLeftovers()
		s.processes.recordNestedDaemons()
		beforeKill := func() {
			s.reapChildren()
			s.reportStoppedLeftovers() // another user's process may have started one that can be killed
		}
		s.processes.killAllAndWait(beforeKill, func(survivors string) {
			hadSurvivors = true
			_ = guardReport{kind: reportKindSurvivors, text: survivors}.send(s.reportPipe)
			s.resumeLockstep()
		})
	}
	ws := s.mainStatus
	if !s.hasMainExited() {
		var err error
		ws, err = reapChild(s.processes.mainPID)
		if err != nil {
			return 1
		}
	}
	last := guardReport{kind: reportKindExited, value: uint32(ws)}
	switch {
	// Check the status too: on a busy machine, the guard can wake up late for a command that exited in time.
	case s.isPastDeadline && (ws.Signaled() && ws.Signal() == syscall.SIGKILL || hadSurvivors || ws == 0 && s.hadLeftovers):
		last.kind = reportKindTimedOut
	case s.stopRequested:
		last.kind = reportKindStoppedOnRequest
	}
	_ = last.send(s.reportPipe)
	s.resumeLockstep()
	return 0
}

// resumeLockstep lets lockstep renew or release the lock. It may be suspended with no shell left to resume it.
func (s *supervisor) resumeLockstep() {
	if os.Getppid() == s.lockstepPID {
		_ = syscall.Kill(s.lockstepPID, syscall.SIGCONT)
	}
}
