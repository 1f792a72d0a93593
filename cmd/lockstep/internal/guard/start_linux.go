package guard

import (
	"errors"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// minGuardPipeFD is the lowest file descriptor used for the guard's pipes. Lower descriptors are reserved
// for the command, unless the open file limit is too low to allow this.
const minGuardPipeFD = 256

// Process is a command that runs under a guard. Its methods are safe for concurrent use.
type Process struct {
	guardPID     int
	processes    processTree
	requestPipe  *os.File
	reportPipe   *os.File
	exitStatusCh chan ExitStatus
	// stopSignalForwarder is nil if no forwarder is running.
	stopSignalForwarder func()

	mu sync.Mutex
	// killDeadline is the last deadline sent to the guard.
	killDeadline dualClockDeadline
	// hasExited is set once the command has exited, after which its PIDs may be reused.
	hasExited bool
}

// Start starts the command in the current process group, under a guard that kills it at the given
// deadline. Use SetDeadline to change the deadline.
func Start(spec CommandSpec, until time.Time) (*Process, error) {
	// Become a subreaper so that we inherit the command's processes if the guard is killed.
	prctl(prSetChildSubreaper, 1)
	p := &Process{exitStatusCh: make(chan ExitStatus, 1)}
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
	if spec.KillDaemons {
		p.stopSignalForwarder, err = startSignalForwarder(p.guardPID)
	}
	if err == nil {
		p.SetDeadline(until) // the guard waits for a deadline before it starts the command
		err = p.awaitCommandStart(spec)
	}
	if err != nil {
		p.closePipes()
		p.reapGuard()
		return nil, err
	}
	go p.awaitExitReport()
	return p, nil
}

func (p *Process) startGuard(spec CommandSpec, guardRequests, guardReports *os.File) error {
	s := guardConfig{
		lockstepPath: executablePath(), childGracePeriod: spec.ChildGracePeriod, stopGracePeriod: spec.StopGracePeriod,
		scratchDir: spec.ScratchDir, killDaemons: spec.KillDaemons,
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
	p.processes.unixSessionID, err = getsid()
	return err
}

// awaitExitReport waits for the guard to report the exit status, and sends it to p.exitStatusCh.
func (p *Process) awaitExitReport() {
	defer p.reapGuard()
	defer p.closePipes()
	last, err := receiveReport(p.reportPipe)
	if err != nil {
		// The guard was killed, which also killed the main process. The remaining processes have been
		// reparented to us.
		p.reapGuard()
		p.processes.subreaperPID = os.Getpid()
		p.processes.killAll()
		last.value = uint32(syscall.SIGKILL)
	}
	p.mu.Lock()
	p.hasExited = true
	p.mu.Unlock()
	p.exitStatusCh <- ExitStatus{
		WaitStatus: syscall.WaitStatus(last.value),
		TimedOut:   last.kind == reportKindTimedOut, StopRequested: last.kind == reportKindStoppedOnRequest,
		GuardDied: err != nil,
	}
	close(p.exitStatusCh)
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

// Signal sends sig to all of the command's processes. A process that is sent a stop signal can no
// longer escape by daemonizing.
func (p *Process) Signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isStopSignal(sig) && !p.hasExited {
		p.processes.trackPIDs(p.processes.listPIDs()...)
	}
	_ = guardRequest{signal: sig}.send(p.requestPipe)
}

// RelaySignal forwards a signal to the command, unless the command already received it directly from a
// terminal or service manager.
func (p *Process) RelaySignal(sig syscall.Signal, received time.Time) {
	_ = guardRequest{signal: sig, isRelayedSignal: true, deadline: newDualClockDeadline(received)}.send(p.requestPipe)
}

// Kill immediately kills all of the command's processes, including suspended ones.
func (p *Process) Kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.hasExited {
		p.processes.killAll()
	}
}

// IsRunning reports whether the command's main process is still running.
func (p *Process) IsRunning() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.hasExited && p.processes.isMainRunning()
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

// HasOtherUserProcess reports whether the command has a process that cannot be signaled because another
// user owns it.
func (p *Process) HasOtherUserProcess() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.hasExited && p.processes.hasOtherUserProcess()
}
