package guard

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"
	"unsafe"
)

// guardProcessName is the guard's argv[0], which init uses to detect that it is running as the guard.
const guardProcessName = "lockstep-guard"

const (
	// clockPollInterval is how often the guard checks the clocks if boot-time timers are unavailable.
	clockPollInterval = 100 * time.Millisecond
	// maxSignalDeliveryDelay is the expected maximum delay between lockstep and the guard receiving the same
	// broadcast signal from a terminal or service manager.
	maxSignalDeliveryDelay = 50 * time.Millisecond
	// signalPollsAfterExit is how many times the guard polls during maxSignalDeliveryDelay after
	// the main process exits.
	signalPollsAfterExit = 5
)

// init takes over the process if it was launched by Start, and never returns in that case.
//
// Running from init avoids initializing the rest of the binary, which would cost more than the guard
// itself. Go initializes packages in dependency order and then by import path, so this package must
// keep its dependencies minimal in order to run early.
func init() {
	switch {
	case len(os.Args) < 3:
	case os.Args[0] == guardProcessName:
		// Pdeathsig kills the command when the thread that started it exits, so we must start it from a
		// thread that lives as long as the process. Go always runs init on the main thread.
		os.Exit(runGuard(os.Args[1:]))
	case os.Args[0] == signalForwarderArgv0:
		os.Exit(runSignalForwarder(os.Args[2]))
	case os.Args[0] == listenPIDShimArgv0:
		execWithListenPID(os.Args[1], os.Args[2:])
	}
}

// guardConfig is the configuration that lockstep passes to the guard on the command line.
type guardConfig struct {
	// requestFD and reportFD are pipe file descriptors. They use high numbers to avoid colliding with
	// descriptors that the command inherits.
	requestFD, reportFD int
	// These four fields are copied from CommandSpec.
	childGracePeriod time.Duration
	stopGracePeriod  time.Duration
	killDaemons      bool
	scratchDir       string
	lockstepPath     string
}

// encodeArgs encodes the guard's command line. The caller appends the command's arguments.
func (c guardConfig) encodeArgs(path string) []string {
	return []string{
		guardProcessName, strconv.Itoa(c.requestFD), strconv.Itoa(c.reportFD), strconv.Itoa(int(c.childGracePeriod / time.Millisecond)),
		strconv.Itoa(int(c.stopGracePeriod / time.Millisecond)), c.scratchDir, c.lockstepPath, strconv.FormatBool(c.killDaemons), path,
	}
}

// parseArgs decodes the guard's command line, excluding argv[0], and returns the command's path and arguments.
func (c *guardConfig) parseArgs(arguments []string) (rest []string, err error) {
	if len(arguments) < 9 {
		return nil, syscall.EINVAL
	}
	var grace, stopGrace int
	for i, n := range []*int{&c.requestFD, &c.reportFD, &grace, &stopGrace} {
		*n, err = strconv.Atoi(arguments[i])
		if err != nil {
			return nil, err
		}
	}
	c.childGracePeriod = time.Duration(grace) * time.Millisecond
	c.stopGracePeriod = time.Duration(stopGrace) * time.Millisecond
	c.scratchDir = arguments[4]
	c.lockstepPath = arguments[5]
	c.killDaemons, err = strconv.ParseBool(arguments[6])
	return arguments[7:], err
}

// runGuard runs the command. It kills all of the command's processes when the deadline passes, lockstep
// exits, or the main process exits. The guard's exit code is unused.
func runGuard(arguments []string) int {
	prctl(syscall.PR_SET_NAME, uintptr(unsafe.Pointer(unsafe.StringData(guardProcessName+"\x00"))))
	var s guardConfig
	command, err := s.parseArgs(arguments)
	if err != nil {
		return 1
	}
	syscall.CloseOnExec(s.requestFD)
	syscall.CloseOnExec(s.reportFD)
	requests, reports := os.NewFile(uintptr(s.requestFD), "orders"), os.NewFile(uintptr(s.reportFD), "reports")
	g := &supervisor{
		guardConfig: s, reportPipe: reports, requestCh: make(chan guardRequest), mainProcExitedCh: make(chan struct{}),
		signalCh: make(chan os.Signal, 16),
	}
	// Caught signals revert to their default action in the command, while ignored signals remain ignored.
	signal.Notify(g.signalCh, ForwardedSignals()...)
	// Job control must not suspend the guard, or it could miss the deadline.
	for _, s := range jobControlSignals {
		if !isSignalIgnored(s.(syscall.Signal)) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	first, err := receiveRequest(requests)
	if err != nil {
		return 1 // lockstep exited before the command started
	}
	g.killDeadline = first.deadline
	if err := g.startMainProcess(command[0], command[1:]); err != nil {
		var errno syscall.Errno
		errors.As(err, &errno)
		_ = guardReport{reportKindStartFailed, uint32(errno)}.send(reports)
		return 1
	}
	g.detachFromTerminal()
	_ = guardReport{reportKindStarted, uint32(g.processes.mainPID)}.send(reports) // readRequests detects if lockstep has exited
	go g.readRequests(requests)
	go g.reapUntilMainExits()
	return g.run()
}

// isStopSignal reports whether a signal asks the command to stop.
func isStopSignal(sig syscall.Signal) bool { return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 }

// supervisor is the state of the guard process. It is only modified by the run goroutine.
type supervisor struct {
	guardConfig
	processes     processTree
	killDeadline  dualClockDeadline
	deadlineAlarm *bootTimeAlarm
	// killedAtDeadline is set once the guard has killed the command at the deadline. stopRequested is set if
	// lockstep sent a stop signal while the main process was running.
	killedAtDeadline bool
	stopRequested    bool
	reportPipe       io.Writer
	// requestCh receives requests from lockstep. It is closed when lockstep exits.
	requestCh        chan guardRequest
	mainProcExitedCh chan struct{}
	signalCh         chan os.Signal

	// These arrays are indexed by signal number. signalReceivedAt is when the guard last received the
	// signal. signalRelayAt is when to forward it to the command, if only lockstep has received it.
	signalReceivedAt, signalRelayAt [32]time.Time
	// lastStopSignal is the most recent stop signal, or 0.
	lastStopSignal syscall.Signal
	// mainProcExitedAt is zero while the main process runs. pollsSinceExit counts timer wakeups.
	mainProcExitedAt time.Time
	pollsSinceExit   int
}

func (s *supervisor) startMainProcess(path string, args []string) error {
	prctl(prSetChildSubreaper, 1)
	session, err := getsid()
	if err != nil {
		return err
	}
	s.processes = processTree{subreaperPID: os.Getpid(), unixSessionID: session, includeDaemons: s.killDaemons}
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if !hasProcessTable() {
		s.processes.useProcessGroup, attr.Setpgid = true, true
	}
	if os.Getenv(listenPIDEnvVar) == strconv.Itoa(os.Getppid()) {
		args = append([]string{listenPIDShimArgv0, path}, args...)
		path = s.lockstepPath
	}
	s.processes.mainPID, err = startProcess(path, args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attr})
	return err
}

var jobControlSignals = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}

// detachFromTerminal disconnects the guard from the terminal and closes its copies of the command's
// file descriptors.
func (s *supervisor) detachFromTerminal() {
	if s.killDaemons {
		_, _ = syscall.Setsid() // the forwarder relays the process group's signals from now on
	}
	signal.Ignore(append(jobControlSignals, syscall.SIGPIPE)...)
	null, err := syscall.Open(os.DevNull, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return // not fatal: the files remain open until the guard exits
	}
	for fd := range 3 {
		_ = syscall.Dup3(null, fd, 0)
	}
	_ = syscall.Close(null)
	for fd := 3; fd < minGuardPipeFD; fd++ {
		if flags, err := fcntl(fd, syscall.F_GETFD, 0); err == nil && flags&syscall.FD_CLOEXEC == 0 {
			_ = syscall.Close(fd)
		}
	}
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

// reapUntilMainExits reaps child processes until the main process exits. It leaves the main process
// unreaped so that its PID cannot be reused.
func (s *supervisor) reapUntilMainExits() {
	defer close(s.mainProcExitedCh)
	for {
		pid, err := awaitAnyChildExit()
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil || pid == s.processes.mainPID {
			return
		}
		_, _ = syscall.Wait4(pid, nil, 0, nil)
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
	exits := s.mainProcExitedCh
	for {
		select {
		case req, ok := <-s.requestCh:
			if !ok {
				s.processes.killAll()
				_ = os.RemoveAll(s.scratchDir) // best effort
				return 1
			}
			s.handleRequest(req)
		case sig := <-s.signalCh:
			s.handleSignal(sig.(syscall.Signal))
		case <-exits:
			exits = nil
			s.mainProcExitedAt, s.pollsSinceExit = time.Now(), 0
		case <-fired:
		case <-timer.C:
			s.pollsSinceExit++
		}
		if exits == nil && s.canKillRemainingProcs() {
			return s.killAllAndReportExit()
		}
		timer.Reset(s.handleDueTimers())
	}
}

func (s *supervisor) handleRequest(req guardRequest) {
	switch {
	case req.pidToTrack != 0:
		s.processes.trackPIDs(req.pidToTrack)
	case req.signal == 0:
		s.killDeadline = req.deadline
	case !req.isRelayedSignal:
		s.stopRequested = s.stopRequested || isStopSignal(req.signal) && s.processes.isMainRunning()
		if s.stopRequested {
			s.childGracePeriod = max(s.childGracePeriod, s.stopGracePeriod)
		}
		s.signalProcessTree(req.signal)
	default:
		offset, _ := req.deadline.timeRemaining()
		if arrived := time.Now().Add(offset); arrived.Sub(s.signalReceivedAt[req.signal]) > 2*maxSignalDeliveryDelay {
			s.signalRelayAt[req.signal] = time.Now().Add(maxSignalDeliveryDelay)
		}
	}
}

// handleSignal records a signal received by the guard. These signals come from the terminal or were
// sent to the whole group or service, so the command has received them too.
func (s *supervisor) handleSignal(sig syscall.Signal) {
	s.signalReceivedAt[sig], s.signalRelayAt[sig] = time.Now(), time.Time{}
	if isStopSignal(sig) {
		s.recordStopSignal(sig)
	}
}

func (s *supervisor) signalProcessTree(sig syscall.Signal) {
	signaled := s.processes.signalAll(sig)
	if isStopSignal(sig) {
		s.processes.trackPIDs(signaled...) // otherwise a process orphaned by the signal could be mistaken for a daemon
		s.recordStopSignal(sig)
	}
}

// recordStopSignal records a stop signal and resumes any suspended processes so that they can handle it.
func (s *supervisor) recordStopSignal(sig syscall.Signal) {
	s.lastStopSignal = sig
	s.processes.signalAll(syscall.SIGCONT)
}

// handleDueTimers relays due signals and enforces the deadline. It returns the time until the next check.
func (s *supervisor) handleDueTimers() time.Duration {
	next := time.Hour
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
	}
	if !s.mainProcExitedAt.IsZero() {
		next = min(next, maxSignalDeliveryDelay/signalPollsAfterExit)
	}
	if s.killedAtDeadline {
		return next
	}
	mono, boot := s.killDeadline.timeRemaining()
	if min(mono, boot) <= 0 {
		s.killedAtDeadline = true
		s.processes.killAll()
		return next
	}
	next = min(next, mono) // Go timers use the monotonic clock
	if !s.deadlineAlarm.arm(s.killDeadline.bootTimeNanos) {
		next = min(next, boot, clockPollInterval)
	}
	return max(next, time.Millisecond)
}

// canKillRemainingProcs reports whether the remaining processes can be killed now that the main process
// has exited. After a stop signal, it allows the grace period if any process may still be handling
// the signal. Otherwise it waits briefly, in case the main process was terminated by a signal that
// has not reached the guard yet.
func (s *supervisor) canKillRemainingProcs() bool {
	if isOnlyChildProcess(s.processes.mainPID) {
		return true
	}
	others := s.processes.listPIDs()
	if len(others) == 0 && time.Since(s.mainProcExitedAt) < maxSignalDeliveryDelay/2 {
		return false // lockstep may still ask us to track another process
	}
	if len(others) == 0 || s.killedAtDeadline || time.Since(s.mainProcExitedAt) > max(s.childGracePeriod, maxSignalDeliveryDelay) {
		return true
	}
	if s.lastStopSignal == 0 {
		// Count polls, because a slow scan or a stall can use up the window before the signal is read.
		return s.pollsSinceExit >= signalPollsAfterExit
	}
	return !slices.ContainsFunc(others, func(pid int) bool { return pid > 0 && hasSignalHandler(pid, s.lastStopSignal) })
}

func (s *supervisor) killAllAndReportExit() int {
	if !isOnlyChildProcess(s.processes.mainPID) {
		s.processes.killAll()
	}
	ws, err := reapChild(s.processes.mainPID)
	if err != nil {
		return 1
	}
	last := guardReport{reportKindExited, uint32(ws)}
	switch {
	// Check the status too: on a busy machine, the guard can wake up late for a command that exited in time.
	case s.killedAtDeadline && ws.Signaled() && ws.Signal() == syscall.SIGKILL:
		last.kind = reportKindTimedOut
	case s.stopRequested:
		last.kind = reportKindStoppedOnRequest
	}
	_ = last.send(s.reportPipe)
	// Resume lockstep so that it can release the lock. It may be suspended with no shell left to resume it.
	_ = syscall.Kill(os.Getppid(), syscall.SIGCONT)
	return 0
}
