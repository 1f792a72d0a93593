package guard

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// minGuardPipeFD is the lowest file descriptor used for the guard's pipes. Lower descriptors are reserved
// for the command, unless the open file limit is too low to allow this. A process starts with a table of 64
// descriptors, and growing it blocks a multithreaded process for an RCU grace period, 15 ms or more.
const minGuardPipeFD = 60

// fallbackScanInterval is how often lockstep itself looks for daemons, in case the guard is killed.
const fallbackScanInterval = 250 * time.Millisecond

// Process is a command that runs under a guard. Its methods are safe for concurrent use.
type Process struct {
	guardPID     int
	processes    processTree
	requestPipe  *os.File
	reportPipe   *os.File
	exitStatusCh chan ExitStatus
	survivorsCh  chan string
	// stopSignalForwarder is nil if no forwarder is running.
	stopSignalForwarder func()
	reportsLeftovers    bool

	mu sync.Mutex
	// killDeadline is the last deadline sent to the guard.
	killDeadline dualClockDeadline
	// hasExited is set once the command has exited, after which its PIDs may be reused.
	hasExited bool
	// wasKilled is set by Kill. hadLeftovers is set if it found processes after the main process had exited,
	// and killedLeftovers describes those that it could kill.
	wasKilled, hadLeftovers bool
	killedLeftovers         string
	// daemons and firstStopAt, the time of the first stop signal, are only needed if the guard is killed.
	daemons     daemonLog
	firstStopAt time.Time
}

// Start starts the command in the current process group, under a guard that kills it at the given
// deadline. Use SetDeadline to change the deadline.
func Start(spec CommandSpec, until time.Time) (*Process, error) {
	// Become a subreaper so that we inherit the command's processes if the guard is killed.
	prctl(prSetChildSubreaper, 1)
	p := &Process{
		exitStatusCh: make(chan ExitStatus, 1), survivorsCh: make(chan string, 1), daemons: daemonLog{},
		reportsLeftovers: spec.LeftoverGracePeriod > 0,
	}
	guardRequests, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer guardRequests.Close()
	reports, guardReports, err := os.Pipe()
	if err != nil {
		requests.Close()
		return nil, err
	}
	defer guardReports.Close()
	p.requestPipe, p.reportPipe = requests, reports
	if err := p.startGuard(spec, guardRequests, guardReports); err != nil {
		p.closePipes()
		return nil, err
	}
	// Close our copies of the guard's pipe ends so that we can detect when it exits.
	guardReports.Close()
	guardRequests.Close()
	p.stopSignalForwarder, err = startSignalForwarder(p.guardPID)
	if err == nil {
		p.SetDeadline(until) // the guard waits for a deadline before it starts the command
		err = p.awaitCommandStart(spec)
	}
	if err != nil {
		p.closePipes()
		p.reapGuard()
		return nil, err
	}
	if p.processes.needsDaemonLog() {
		go p.recordDaemonsUntilExit()
	}
	go p.awaitExitReport()
	return p, nil
}

func (p *Process) startGuard(spec CommandSpec, guardRequests, guardReports *os.File) error {
	s := guardConfig{
		lockstepPath: executablePath(), childGracePeriod: spec.ChildGracePeriod, stopGracePeriod: spec.StopGracePeriod,
		leftoverGracePeriod: spec.LeftoverGracePeriod, stopSignal: spec.StopSignal, scratchDir: spec.ScratchDir, killDaemons: spec.KillDaemons,
	}
	for _, pipe := range []struct {
		from *os.File
		to   *int
	}{{guardRequests, &s.requestFD}, {guardReports, &s.reportFD}} {
		fd, err := fcntl(int(pipe.from.Fd()), syscall.F_DUPFD, minGuardPipeFD)
		if err != nil {
			fd, err = fcntl(int(pipe.from.Fd()), syscall.F_DUPFD, 3)
		}
		if err != nil {
			return os.NewSyscallError("open the guard's pipes", err)
		}
		defer syscall.Close(fd)
		*pipe.to = fd
	}
	var err error
	p.guardPID, err = syscall.ForkExec(s.lockstepPath, append(s.encodeArgs(spec.Path), spec.Args...), &syscall.ProcAttr{
		Env: spec.Env, Files: []uintptr{spec.StdioFiles[0].Fd(), spec.StdioFiles[1].Fd(), spec.StdioFiles[2].Fd()},
	})
	if err != nil {
		return os.NewSyscallError("start the guard process", err)
	}
	return nil
}

func (p *Process) awaitCommandStart(spec CommandSpec) error {
	first, err := receiveReport(p.reportPipe)
	switch {
	case err != nil:
		return os.NewSyscallError("the guard process exited before starting the command", err)
	case first.kind == reportKindStartFailed:
		return &os.PathError{Op: "start", Path: spec.Path, Err: syscall.Errno(first.value)}
	case first.kind != reportKindStarted:
		return errors.New("the guard process sent an unexpected first message, " + strconv.Itoa(int(first.kind)))
	}
	p.processes = processTree{subreaperPID: p.guardPID, mainPID: int(first.value), includeDaemons: spec.KillDaemons}
	p.processes.useProcessGroup = !hasProcessTable()
	p.processes.unixSessionID, err = getsid(0)
	return err
}

func (p *Process) recordDaemonsUntilExit() {
	for pause, isDone := fallbackScanInterval, false; !isDone; {
		time.Sleep(pause)
		began := time.Now()
		children := readGuardChildPIDs(p.guardPID) // may be slow, so do not block Kill
		pause = pauseAfterScan(began, fallbackScanInterval)
		p.mu.Lock()
		p.daemons.recordDaemons(p.processes, children)
		isDone = p.hasExited
		p.mu.Unlock()
	}
}

// awaitExitReport waits for the guard to report the exit status, and sends it to p.exitStatusCh.
func (p *Process) awaitExitReport() {
	defer p.reapGuard()
	defer p.closePipes()
	status := p.receiveReports()
	if status.GuardDied {
		p.killAllWithoutGuard()
	}
	p.mu.Lock()
	p.hasExited = true
	if status.StoppedLeftovers == "" && p.hadLeftovers { // they exited before the guard noticed the kill
		status.StoppedLeftovers, status.TimedOut = p.killedLeftovers, status.TimedOut || status.WaitStatus == 0
	}
	p.mu.Unlock()
	p.exitStatusCh <- status
	close(p.exitStatusCh)
}

func (p *Process) receiveReports() (status ExitStatus) {
	for {
		report, err := receiveReport(p.reportPipe)
		switch {
		case err != nil:
			return ExitStatus{WaitStatus: syscall.WaitStatus(syscall.SIGKILL), GuardDied: true}
		case report.kind == reportKindAwaitingLeftovers:
			status.LeftoversAwaitedAt = time.Now()
		case report.kind == reportKindStoppedLeftovers:
			status.StoppedLeftovers = report.text
		case report.kind == reportKindSurvivors:
			p.reportSurvivors(report.text)
		default:
			status.WaitStatus = syscall.WaitStatus(report.value)
			status.TimedOut, status.StopRequested = report.kind == reportKindTimedOut, report.kind == reportKindStoppedOnRequest
			return status
		}
	}
}

// killAllWithoutGuard takes over after the guard was killed, which also killed the main process. The
// remaining processes have been reparented to us.
func (p *Process) killAllWithoutGuard() {
	p.reapGuard()
	p.mu.Lock()
	p.recordStopLocked()
	p.processes.subreaperPID = os.Getpid()
	p.processes.markInterrupted(p.daemons.idsSeenBy(p.firstStopAt.Add(-maxSignalDeliveryDelay)))
	processes := p.processes
	processes.trackedPIDs = slices.Clone(processes.trackedPIDs)
	p.mu.Unlock()
	reapGroup := func() { _, _ = syscall.Wait4(-processes.mainPID, nil, syscall.WNOHANG, nil) } // scans skip other zombies
	processes.killAllAndWait(reapGroup, p.reportSurvivors)
}

func (p *Process) recordStopLocked() {
	if p.firstStopAt.IsZero() {
		p.firstStopAt = time.Now()
	}
}

func (p *Process) reportSurvivors(description string) {
	select {
	case p.survivorsCh <- description:
	default: // the guard had already reported them when it was killed
	}
}

func (p *Process) closePipes() {
	p.requestPipe.Close()
	p.reportPipe.Close()
}

func (p *Process) reapGuard() {
	if p.stopSignalForwarder != nil { // stop it first, before the guard's PID can be reused
		p.stopSignalForwarder()
		p.stopSignalForwarder = nil
	}
	_, _ = reapChild(p.guardPID)
}

// SetDeadline updates the deadline. It has no effect once the guard and the command have exited.
func (p *Process) SetDeadline(until time.Time) {
	d := newDualClockDeadline(until)
	p.mu.Lock()
	defer p.mu.Unlock()
	// Clock drift causes constant small changes to the deadline. Skip them to avoid waking the guard.
	if !d.isWithinMillisecond(p.killDeadline) {
		p.killDeadline = d
		_ = guardRequest{deadline: d}.send(p.requestPipe)
	}
}

// Done returns a channel that receives the status once all of the command's processes have exited.
func (p *Process) Done() <-chan ExitStatus { return p.exitStatusCh }

// Survivors returns a channel that receives a description of the processes that are still running after
// SIGKILL, if any. Done waits for them.
func (p *Process) Survivors() <-chan string { return p.survivorsCh }

// Signal sends sig to all of the command's processes. A process that is sent a stop signal can no
// longer escape by daemonizing.
func (p *Process) Signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isStopSignal(sig) && !p.hasExited {
		p.recordStopLocked()
		p.processes.trackPIDs(p.processes.listPIDs()...)
	}
	_ = guardRequest{signal: sig}.send(p.requestPipe)
}

// RelaySignal forwards a signal to the command, unless the command already received it directly from a
// terminal or service manager.
func (p *Process) RelaySignal(sig syscall.Signal, received time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isStopSignal(sig) {
		p.recordStopLocked()
	}
	_ = guardRequest{signal: sig, isRelayedSignal: true, deadline: newDualClockDeadline(received)}.send(p.requestPipe)
}

// Kill immediately kills all of the command's processes, including suspended ones. It ends the deadline.
func (p *Process) Kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasExited {
		return
	}
	p.recordStopLocked()
	if p.reportsLeftovers && !p.hadLeftovers && !p.processes.isMainRunning() {
		leftovers := p.processes.listProcesses()
		p.hadLeftovers, p.killedLeftovers = len(leftovers) > 0, describeKillable(leftovers)
	}
	if !p.wasKilled {
		p.processes.recordNestedDaemons()
	}
	p.processes.killAll() // the guard may be suspended
	if !p.wasKilled {     // the guard may know of more processes
		p.wasKilled = true
		_ = guardRequest{deadline: newDualClockDeadline(time.Now())}.send(p.requestPipe)
	}
}

// IsRunning reports whether the command's main process is still running.
func (p *Process) IsRunning() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.hasExited && p.processes.isMainRunning()
}

// HasWorkLeft reports whether the main process is running, or leftover processes that the guard waits for.
func (p *Process) HasWorkLeft() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.hasExited && (p.processes.isMainRunning() || p.reportsLeftovers && len(p.processes.listPIDs()) > 0)
}

// HasProcess reports whether a process belongs to the command. Daemons are only included if
// CommandSpec.KillDaemons is set. If track is true, the process will be killed along with the
// command even if it later daemonizes.
func (p *Process) HasProcess(pid int, track bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasExited || !p.processes.hasProcess(pid) {
		return false
	}
	if !track {
		return true
	}
	p.processes.trackPIDs(pid)
	return guardRequest{pidToTrack: pid}.send(p.requestPipe) == nil
}

// DescribeOtherUserProcesses describes the command's processes that cannot be signaled because another user
// owns them. It returns "" if there are none.
func (p *Process) DescribeOtherUserProcesses() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasExited {
		return ""
	}
	return describeProcesses(p.processes.listOtherUserProcesses())
}
