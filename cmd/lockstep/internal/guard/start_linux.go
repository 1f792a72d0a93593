package guard

import (
	"errors"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// firstOwnFD is the lowest file descriptor of the guard's pipes. Lower ones belong to the command. Under
// a limit that leaves none above it (ulimit -n), the pipes get the lowest free ones.
const firstOwnFD = 256

// Process is a command that runs under a guard. Its methods are safe for concurrent use.
type Process struct {
	guard    int
	command  tree
	requests *os.File
	reports  *os.File
	ended    chan Status
	// stopDeputy is nil while the guard has no deputy.
	stopDeputy func()

	mu sync.Mutex
	// until is the deadline that the guard knows.
	until deadline
	// over: the command has ended and its process IDs may have been reused.
	over bool
}

// Start starts the command in the process group of this process, under a guard that kills it at a
// deadline. Renew replaces the deadline.
func Start(spec Spec, until time.Time) (*Process, error) {
	// If the guard is killed, this process adopts what the command leaves behind.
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
	// From here on, only the guard holds the other ends of the pipes, so they close when it ends.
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
	s := setup{program: self(), grace: spec.Grace, scratch: spec.Scratch, killDaemons: spec.KillDaemons}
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

// started waits for the guard's first report.
func (p *Process) started(spec Spec) error {
	first, err := receiveReport(p.reports)
	switch {
	case err != nil:
		return os.NewSyscallError("the guard process ended before it started the command", err)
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

// follow waits for the guard's last report.
func (p *Process) follow() {
	defer p.reap()
	defer p.close()
	last, err := receiveReport(p.reports)
	if err != nil {
		// The guard was killed. The command's first process died with it, and this process has adopted
		// the others.
		p.reap()
		p.command.adopter = os.Getpid()
		p.command.kill()
		last.value = uint32(syscall.SIGKILL)
	}
	p.mu.Lock()
	p.over = true
	p.mu.Unlock()
	p.ended <- Status{
		WaitStatus: syscall.WaitStatus(last.value), Overdue: last.kind == overdue, StopRequested: last.kind == stoppedOnRequest,
		Unguarded: err != nil,
	}
	close(p.ended)
}

func (p *Process) close() {
	p.requests.Close()
	p.reports.Close()
}

func (p *Process) reap() {
	if p.stopDeputy != nil { // first, because the guard's ID may then be reused
		p.stopDeputy()
		p.stopDeputy = nil
	}
	_, _ = reap(p.guard)
}

// Renew sets the deadline. If the guard is gone, Renew does nothing: the command has ended, too.
func (p *Process) Renew(until time.Time) {
	d := at(until)
	p.mu.Lock()
	defer p.mu.Unlock()
	// Clocks that differ in rate change the deadline a little all the time, and each message wakes the guard.
	if !d.near(p.until) {
		p.until = d
		_ = request{until: d}.send(p.requests)
	}
}

// Ended delivers how the command ended, after all its processes have.
func (p *Process) Ended() <-chan Status { return p.ended }

// Signal sends sig to every process of the command. One that is told to stop cannot become a daemon any more.
func (p *Process) Signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isStopSignal(sig) && !p.over {
		p.command.keep(p.command.members()...)
	}
	_ = request{signal: sig}.send(p.requests)
}

// Relay passes a signal that this process has received to the command, unless the command has received
// it, too: a terminal and a service manager send signals to all processes.
func (p *Process) Relay(sig syscall.Signal, received time.Time) {
	_ = request{signal: sig, relayed: true, until: at(received)}.send(p.requests)
}

// Kill ends every process of the command at once, including stopped ones.
func (p *Process) Kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.over {
		p.command.kill()
	}
}

// Running reports whether the command's first process has not ended yet.
func (p *Process) Running() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.over && p.command.running()
}

// Has reports whether a process belongs to the command. Its daemons do only with Spec.KillDaemons. If keep is set, the
// process is killed with the command even if it becomes a daemon later.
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

// HasForeignProcess reports whether the command has a process of another user, which this one may not stop.
func (p *Process) HasForeignProcess() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.over && p.command.hasForeignProcess()
}
