//go:build unix && !linux

package guard

import (
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// Process is a running command. There is no guard on this platform, because the guard relies on
// Linux's shared clocks and parent-death signals.
type Process struct {
	processes    processTree
	exitStatusCh chan ExitStatus
	// stopRequested is set if Signal was called while the main process was running.
	stopRequested atomic.Bool
}

// Start starts the command in the current process group.
func Start(spec CommandSpec, _ time.Time) (*Process, error) {
	pid, err := startProcess(spec.Path, spec.Args, &syscall.ProcAttr{
		Env: spec.Env, Files: []uintptr{spec.StdioFiles[0].Fd(), spec.StdioFiles[1].Fd(), spec.StdioFiles[2].Fd()},
	})
	if err != nil {
		return nil, &os.PathError{Op: "start", Path: spec.Path, Err: err}
	}
	p := &Process{processes: processTree{subreaperPID: os.Getpid(), mainPID: pid, unixSessionID: -1}, exitStatusCh: make(chan ExitStatus, 1)}
	go p.awaitExit()
	return p, nil
}

func (p *Process) awaitExit() {
	ws, _ := reapChild(p.processes.mainPID)
	p.exitStatusCh <- ExitStatus{WaitStatus: ws, StopRequested: p.stopRequested.Load()}
	close(p.exitStatusCh)
}

// SetDeadline is a no-op, because there is no guard to enforce a deadline on this platform.
func (p *Process) SetDeadline(time.Time) {}

// Done returns a channel that receives the command's exit status.
func (p *Process) Done() <-chan ExitStatus { return p.exitStatusCh }

// Signal sends sig to all of the command's processes.
func (p *Process) Signal(sig syscall.Signal) {
	if p.processes.isMainRunning() {
		p.stopRequested.Store(true)
	}
	p.processes.signalAll(sig)
}

// IsRunning reports whether the command's main process is still running.
func (p *Process) IsRunning() bool { return p.processes.isMainRunning() }

// HasProcess reports whether a process belongs to the command. Daemons are excluded.
func (p *Process) HasProcess(pid int, _ bool) bool { return p.processes.hasProcess(pid) }

// RelaySignal forwards a signal to the command. It skips SIGINT and SIGQUIT, which the terminal sends to the
// command directly.
func (p *Process) RelaySignal(sig syscall.Signal, _ time.Time) {
	if sig != syscall.SIGINT && sig != syscall.SIGQUIT {
		p.processes.signalAll(sig)
	}
}

// Kill immediately kills all of the command's processes, including suspended ones.
func (p *Process) Kill() { p.processes.killAll() }

// HasOtherUserProcess reports whether the command has a process that cannot be signaled because another
// user owns it.
func (p *Process) HasOtherUserProcess() bool { return p.processes.hasOtherUserProcess() }

// EnclosingScratchDir always returns "" on this platform.
func EnclosingScratchDir() string { return "" }
