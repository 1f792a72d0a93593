//go:build unix && !linux

package guard

import (
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// Process is a command without a guard process. A guard needs clocks that processes share, and death
// signals; only Linux has both.
type Process struct {
	command tree
	ended   chan Status
	// stopRequested: Signal asked the command to stop while its first process was running.
	stopRequested atomic.Bool
}

// Start starts the command in the process group of this process.
func Start(spec Spec, _ time.Time) (*Process, error) {
	pid, err := start(spec.Path, spec.Args, &syscall.ProcAttr{
		Env: spec.Env, Files: []uintptr{spec.Files[0].Fd(), spec.Files[1].Fd(), spec.Files[2].Fd()},
	})
	if err != nil {
		return nil, &os.PathError{Op: "start", Path: spec.Path, Err: err}
	}
	p := &Process{command: tree{adopter: os.Getpid(), first: pid, session: -1}, ended: make(chan Status, 1)}
	go p.wait()
	return p, nil
}

func (p *Process) wait() {
	ws, _ := reap(p.command.first)
	p.ended <- Status{WaitStatus: ws, StopRequested: p.stopRequested.Load()}
	close(p.ended)
}

// Renew does nothing.
func (p *Process) Renew(time.Time) {}

// Ended delivers how the command ended.
func (p *Process) Ended() <-chan Status { return p.ended }

// Signal sends sig to every process of the command.
func (p *Process) Signal(sig syscall.Signal) {
	if p.command.running() {
		p.stopRequested.Store(true)
	}
	p.command.signal(sig)
}

// Running reports whether the command's first process has not ended yet.
func (p *Process) Running() bool { return p.command.running() }

// Has reports whether a process belongs to the command. Daemons that the command has started do not.
func (p *Process) Has(pid int, _ bool) bool { return p.command.has(pid) }

// Relay passes a signal that this process has received to the command, except those of the terminal: it sends
// SIGINT and SIGQUIT to the command, too.
func (p *Process) Relay(sig syscall.Signal, _ time.Time) {
	if sig != syscall.SIGINT && sig != syscall.SIGQUIT {
		p.command.signal(sig)
	}
}

// Kill ends every process of the command at once, including stopped ones.
func (p *Process) Kill() { p.command.kill() }

// HasForeignProcess reports whether the command has a process of another user, which this one may not stop.
func (p *Process) HasForeignProcess() bool { return p.command.hasForeignProcess() }

// Scratch returns nothing, because there is no guard to ask.
func Scratch() string { return "" }
