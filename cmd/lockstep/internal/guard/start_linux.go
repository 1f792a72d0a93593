package guard

import (
	"errors"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// firstOwnFD is the lowest file descriptor used for the guard's pipes. Lower descriptors are reserved
// for the command, unless the open file limit is too low to allow this.
const firstOwnFD = 256

// Process is a command that runs under a guard. Its methods are safe for concurrent use.
type Process struct {
	guard    int
	command  tree
	requests *os.File
	reports  *os.File
	ended    chan Status
	// stopDeputy is nil if no deputy is running.
	stopDeputy func()

	mu sync.Mutex
	// until is the last deadline sent to the guard.
	until deadline
	// over is set once the command has exited, after which its PIDs may be reused.
	over bool
}

// Start starts the command in the current process group, under a guard that kills it at the given
// deadline. Use Renew to change the deadline.
func Start(spec Spec, until time.Time) (*Process, error) {
	// Become a subreaper so that we inherit the command's processes if the guard is killed.
	prctl(prSetChildSubreaper, 1)
	p := &Process{ended: make(chan Status, 1)}
	theirRequests, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirRequests.Close()
	reports, theirReports, err := os.Pipe()
	if err != nil {
		requests.Close()
		return nil, err
	}
	defer theirReports.Close()
	p.requests, p.reports = requests, reports
	if err := p.begin(spec, theirRequests, theirReports); err != nil {
		p.close()
		return nil, err
	}
	// Close our copies of the guard's pipe ends so that we can detect when it exits.
	theirReports.Close()
	theirRequests.Close()
	if spec.KillDaemons {
		p.stopDeputy, err = startDeputy(p.guard)
	}
	if err == nil {
		p.Renew(until) // the guard waits for a deadline before it starts the command
		err = p.started(spec)
	}
	if err != nil {
		p.close()
		p.reap()
		return nil, err
	}
	go p.follow()
	return p, nil
}

// begin starts the guard process.
func (p *Process) begin(spec Spec, theirRequests, theirReports *os.File) error {
	s := setup{program: self(), grace: spec.Grace, stopGrace: spec.StopGrace, scratch: spec.Scratch, killDaemons: spec.KillDaemons}
	for _, pipe := range []struct {
		from *os.File
		to   *int
	}{{theirRequests, &s.requests}, {theirReports, &s.reports}} {
		fd, err := fcntl(int(pipe.from.Fd()), syscall.F_DUPFD, firstOwnFD)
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
	p.guard, err = syscall.ForkExec(s.program, append(s.arguments(spec.Path), spec.Args...), &syscall.ProcAttr{
		Env: spec.Env, Files: []uintptr{spec.Files[0].Fd(), spec.Files[1].Fd(), spec.Files[2].Fd()},
	})
	if err != nil {
		return os.NewSyscallError("start the guard process", err)
	}
	return nil
}

// started waits for the guard to report whether the command has started.
func (p *Process) started(spec Spec) error {
	first, err := receiveReport(p.reports)
	switch {
	case err != nil:
		return os.NewSyscallError("the guard process exited before starting the command", err)
	case first.kind == failed:
		return &os.PathError{Op: "start", Path: spec.Path, Err: syscall.Errno(first.value)}
	case first.kind != started:
		return errors.New("the guard process sent an unexpected first message, " + strconv.Itoa(int(first.kind)))
	}
	p.command = tree{adopter: p.guard, first: int(first.value), daemons: spec.KillDaemons}
	p.command.group = !hasTable()
	p.command.session, err = getsid()
	return err
}

// follow waits for the guard to report the command's exit status, and sends the status to p.ended.
func (p *Process) follow() {
	defer p.reap()
	defer p.close()
	last, err := receiveReport(p.reports)
	if err != nil {
		// The guard was killed, which also killed the main process. The remaining processes have been
		// reparented to us.
		p.reap()
		p.command.adopter = os.Getpid()
		p.command.kill()
		last.value = uint32(syscall.SIGKILL)
	}
	p.mu.Lock()
	p.over = true
	p.mu.Unlock()
	p.ended <- Status{
		WaitStatus: syscall.WaitStatus(last.value), TimedOut: last.kind == timedOut, StopRequested: last.kind == stoppedOnRequest,
		Unguarded: err != nil,
	}
	close(p.ended)
}

func (p *Process) close() {
	p.requests.Close()
	p.reports.Close()
}

func (p *Process) reap() {
	if p.stopDeputy != nil { // stop the deputy first, before the guard's PID can be reused
		p.stopDeputy()
		p.stopDeputy = nil
	}
	_, _ = reap(p.guard)
}

// Renew updates the deadline. It has no effect once the guard and the command have exited.
func (p *Process) Renew(until time.Time) {
	d := at(until)
	p.mu.Lock()
	defer p.mu.Unlock()
	// Clock drift causes constant small changes to the deadline. Skip them to avoid waking the guard.
	if !d.near(p.until) {
		p.until = d
		_ = request{until: d}.send(p.requests)
	}
}

// Ended returns a channel that receives the status once all of the command's processes have exited.
func (p *Process) Ended() <-chan Status { return p.ended }

// Signal sends sig to all of the command's processes. A process that is sent a stop signal can no
// longer escape by daemonizing.
func (p *Process) Signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isStopSignal(sig) && !p.over {
		p.command.keep(p.command.members()...)
	}
	_ = request{signal: sig}.send(p.requests)
}

// Relay forwards a signal to the command, unless the command already received it directly from a
// terminal or service manager.
func (p *Process) Relay(sig syscall.Signal, received time.Time) {
	_ = request{signal: sig, relayed: true, until: at(received)}.send(p.requests)
}

// Kill immediately kills all of the command's processes, including suspended ones.
func (p *Process) Kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.over {
		p.command.kill()
	}
}

// Running reports whether the command's main process is still running.
func (p *Process) Running() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.over && p.command.running()
}

// Has reports whether a process belongs to the command. Daemons are only included if Spec.KillDaemons is set. If
// keep is true, the process will be killed along with the command even if it later daemonizes.
func (p *Process) Has(pid int, keep bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over || !p.command.has(pid) {
		return false
	}
	if !keep {
		return true
	}
	p.command.keep(pid)
	return request{keep: pid}.send(p.requests) == nil
}

// HasForeignProcess reports whether the command has a process that cannot be signaled because another
// user owns it.
func (p *Process) HasForeignProcess() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.over && p.command.hasForeignProcess()
}
