package guard

import (
	"io"
	"os"
	"syscall"
	"time"
)

const (
	// clockPollInterval is how often the guard checks the clocks if boot-time timers are unavailable.
	clockPollInterval = 100 * time.Millisecond
	// maxSignalDeliveryDelay is the expected maximum delay between lockstep and the guard receiving the same
	// broadcast signal from a terminal or service manager.
	maxSignalDeliveryDelay = 50 * time.Millisecond
	// signalPollsAfterExit is how many times the guard polls during maxSignalDeliveryDelay after
	// the main process exits.
	signalPollsAfterExit = 5
	exitPollInterval     = maxSignalDeliveryDelay / signalPollsAfterExit
)

// isStopSignal reports whether a signal asks the command to stop.
func isStopSignal(sig syscall.Signal) bool { return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 }

// supervisor is the state of the guard process. It is only modified by the run goroutine.
type supervisor struct {
	guardConfig
	lockstepPID   int
	processes     processTree
	killDeadline  dualClockDeadline
	deadlineAlarm *bootTimeAlarm
	// isPastDeadline is set once the deadline has passed. stopRequested is ExitStatus.StopRequested.
	isPastDeadline bool
	stopRequested  bool
	reportPipe     io.Writer
	// requestCh receives requests from lockstep. It is closed when lockstep exits.
	requestCh   chan guardRequest
	childExitCh chan os.Signal
	signalCh    chan os.Signal

	daemons daemonLog
	workers workerLog
	// nestedDaemonPIDs is the result of the last scanProcessTree.
	nestedDaemonPIDs                 []int
	nextOrphanScanAt, nextTreeScanAt time.Time

	// These arrays are indexed by signal number. signalReceivedAt is when the guard last received the
	// signal. signalRelayAt is when to forward it to the command, if only lockstep has received it.
	signalReceivedAt, signalRelayAt [32]time.Time
	// lastStopSignal is the most recent stop signal, or 0.
	lastStopSignal syscall.Signal
	// graceStartedAt is when the main process exited or, if later, when lockstep told the leftover
	// processes to stop. It is zero while the main process runs. pollsSinceExit counts the wakeups
	// since then that were at least exitPollInterval apart.
	graceStartedAt, lastPollAt time.Time
	pollsSinceExit             int
	mainStatus                 syscall.WaitStatus
	// hasChildren is the result of the last reapChildren.
	hasChildren bool
	// hadLeftovers is set if the guard tried to stop processes other than the main one.
	hadLeftovers bool
	// These fields record that the corresponding report was sent.
	isAwaitingLeftovers, hasReportedLeftovers bool
}

func (s *supervisor) readRequests(requests io.Reader) {
	defer close(s.requestCh)
	for {
		req, err := receiveRequest(requests)
		if err != nil {
			return
		}
		s.requestCh <- req
	}
}

func (s *supervisor) run() int {
	var fired chan struct{}
	s.deadlineAlarm = newBootTimeAlarm()
	if s.deadlineAlarm != nil {
		fired = s.deadlineAlarm.firedCh
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	s.nextOrphanScanAt = time.Now().Add(orphanScanInterval)
	for {
		select {
		case req, ok := <-s.requestCh:
			if !ok {
				s.markInterrupted(maxSignalDeliveryDelay) // the whole process group may have been killed
				s.processes.killAll()
				_ = os.RemoveAll(s.scratchDir) // best effort
				s.reapChildren()
				return s.killAllAndReportExit()
			}
			s.handleRequest(req)
		case sig := <-s.signalCh:
			s.handleSignal(sig.(syscall.Signal))
		case <-s.childExitCh:
		case <-fired:
		case <-timer.C:
		}
		s.reapChildren()
		if mono, boot := s.killDeadline.timeRemaining(); min(mono, boot) <= 0 {
			s.isPastDeadline = true
			if !s.hasMainExited() {
				s.markInterrupted(maxSignalDeliveryDelay) // lockstep may be killing the command too
			}
			return s.killAllAndReportExit()
		}
		began := time.Now()
		if s.hasMainExited() && s.canKillRemainingProcs() {
			return s.killAllAndReportExit()
		}
		timer.Reset(max(min(s.nextExitPoll(began), s.relayDueSignals(), s.scanForOrphansIfDue(), s.armDeadline()), time.Millisecond))
	}
}

func (s *supervisor) handleRequest(req guardRequest) {
	switch {
	case req.pidToTrack != 0:
		s.processes.trackPIDs(req.pidToTrack)
	case req.signal == 0:
		s.killDeadline = req.deadline
	case !req.isRelayedSignal:
		if isStopSignal(req.signal) {
			s.recordStopRequest()
		}
		s.signalProcessTree(req.signal)
	default:
		offset, _ := req.deadline.timeRemaining()
		if arrived := time.Now().Add(offset); arrived.Sub(s.signalReceivedAt[req.signal]) > 2*maxSignalDeliveryDelay {
			s.signalRelayAt[req.signal] = time.Now().Add(maxSignalDeliveryDelay)
		}
	}
}

// recordStopRequest records that lockstep is about to stop the command.
func (s *supervisor) recordStopRequest() {
	if s.processes.isMainRunning() {
		s.stopRequested = true
	} else if !s.stopRequested {
		s.reapChildren()
		s.reportStoppedLeftovers()
		if s.hadLeftovers && s.hasMainExited() {
			s.stopRequested, s.graceStartedAt = s.mainStatus == 0, time.Now()
		}
	}
	if s.stopRequested {
		s.childGracePeriod = max(s.childGracePeriod, s.stopGracePeriod)
	}
}

// handleSignal records a signal received by the guard. These signals come from the terminal or were
// sent to the whole group or service, so the command has received them too.
func (s *supervisor) handleSignal(sig syscall.Signal) {
	s.signalReceivedAt[sig], s.signalRelayAt[sig] = time.Now(), time.Time{}
	if isStopSignal(sig) {
		s.markInterruptedBySignal(sig, maxSignalDeliveryDelay)
		s.recordStopSignal(sig)
	}
}

func (s *supervisor) signalProcessTree(sig syscall.Signal) {
	if !isStopSignal(sig) {
		s.processes.signalAll(sig)
		return
	}
	// Nothing has been signaled yet, so even the newest orphans are daemons, unless the main process was just killed.
	s.scanProcessTree()
	s.scanForOrphans()
	s.reapChildren()
	s.markInterruptedBySignal(sig, 0)
	sig = replaceSIGTERM(sig, s.stopSignal)
	s.processes.trackPIDs(s.processes.signalAll(sig)...)
	s.recordStopSignal(sig)
}

// recordStopSignal records a stop signal and resumes any suspended processes so that they can handle it.
func (s *supervisor) recordStopSignal(sig syscall.Signal) {
	s.lastStopSignal = sig
	s.processes.signalAll(syscall.SIGCONT)
}

// noTimerDue is returned by the following methods, which return the time until they are due again.
const noTimerDue = time.Hour

func (s *supervisor) relayDueSignals() time.Duration {
	next := noTimerDue
	for sig, relayAt := range s.signalRelayAt {
		if relayAt.IsZero() {
			continue
		}
		if left := time.Until(relayAt); left > 0 {
			next = min(next, left)
			continue
		}
		s.signalRelayAt[sig] = time.Time{}
		s.signalProcessTree(syscall.Signal(sig))
		next = 0 // that may have reaped the main process
	}
	return next
}

func (s *supervisor) nextExitPoll(lastPollBegan time.Time) time.Duration {
	switch {
	case !s.hasMainExited():
		return noTimerDue
	case s.pollsSinceExit < signalPollsAfterExit:
		return time.Until(s.lastPollAt.Add(exitPollInterval))
	default:
		return min(pauseAfterScan(lastPollBegan, orphanScanInterval), time.Until(s.graceStartedAt.Add(s.childGracePeriod)))
	}
}

func (s *supervisor) scanForOrphansIfDue() time.Duration {
	if !s.processes.needsDaemonLog() {
		return noTimerDue
	}
	if began := time.Now(); !began.Before(s.nextOrphanScanAt) {
		if !began.Before(s.nextTreeScanAt) {
			s.scanProcessTree()
		}
		began = time.Now()
		s.scanForOrphans()
		s.nextOrphanScanAt = time.Now().Add(pauseAfterScan(began, orphanScanInterval))
	}
	return time.Until(s.nextOrphanScanAt)
}

func (s *supervisor) scanForOrphans() {
	if s.processes.needsDaemonLog() {
		s.daemons.recordDaemons(s.processes, append(readGuardChildPIDs(s.processes.subreaperPID), s.nestedDaemonPIDs...))
	}
}

// scanProcessTree finds the workers and daemons that are not the guard's own children.
func (s *supervisor) scanProcessTree() {
	if !s.processes.needsDaemonLog() {
		return
	}
	cpuTimeBefore := readClock(clockProcessCPUTime)
	table, _ := readProcessTable(s.processes.subreaperPID) // the next scan tries again
	s.workers.recordWorkers(s.processes.selectProcesses(table))
	s.nestedDaemonPIDs = listNestedDaemons(table)
	if earliest := time.Now().Add(-scanBudgetWindow); s.nextTreeScanAt.Before(earliest) {
		s.nextTreeScanAt = earliest
	}
	s.nextTreeScanAt = s.nextTreeScanAt.Add(fullScanPauseFactor * time.Duration(readClock(clockProcessCPUTime)-cpuTimeBefore))
}

func (s *supervisor) armDeadline() time.Duration {
	mono, boot := s.killDeadline.timeRemaining()
	if s.deadlineAlarm.arm(s.killDeadline.bootTimeNanos) {
		return mono // Go timers use the monotonic clock
	}
	return min(mono, boot, clockPollInterval)
}
