//go:build unix && !linux

package guard

import (
	"os"
	"slices"
	"sync"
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
	stopSignal    syscall.Signal
	survivorsCh   chan string

	mu sync.Mutex
	// otherUserProcesses lists the processes that a signal could not reach. They cannot be found again once
	// their parent has exited.
	otherUserProcesses []processEntry
}

// Start starts the command in the current process group.
func Start(spec CommandSpec, _ time.Time) (*Process, error) {
	pid, err := startProcess(spec.Path, spec.Args, &syscall.ProcAttr{
		Env: spec.Env, Files: []uintptr{spec.StdioFiles[0].Fd(), spec.StdioFiles[1].Fd(), spec.StdioFiles[2].Fd()},
	})
	if err != nil {
		return nil, &os.PathError{Op: "start", Path: spec.Path, Err: err}
	}
	p := &Process{
		processes:    processTree{subreaperPID: os.Getpid(), mainPID: pid, unixSessionID: -1},
		exitStatusCh: make(chan ExitStatus, 1), survivorsCh: make(chan string, 1), stopSignal: spec.StopSignal,
	}
	go p.awaitExit()
	return p, nil
}

func (p *Process) awaitExit() {
	ws, _ := reapChild(p.processes.mainPID)
	if survivors := p.DescribeOtherUserProcesses(); survivors != "" {
		p.survivorsCh <- survivors
	}
	for len(p.runningOtherUserProcesses()) > 0 {
		time.Sleep(maxSurvivorPollInterval)
	}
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
	p.signalAll(sig)
}

func (p *Process) signalAll(sig syscall.Signal) {
	p.recordOtherUserProcesses()
	p.processes.signalAll(replaceSIGTERM(sig, p.stopSignal))
}

func (p *Process) recordOtherUserProcesses() {
	found := p.processes.listOtherUserProcesses()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, process := range found {
		if !slices.ContainsFunc(p.otherUserProcesses, func(known processEntry) bool { return known.pid == process.pid }) {
			p.otherUserProcesses = append(p.otherUserProcesses, process)
		}
	}
}

func (p *Process) runningOtherUserProcesses() []processEntry {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.otherUserProcesses = slices.DeleteFunc(p.otherUserProcesses, func(known processEntry) bool { return !known.isOwnedByOtherUser() })
	return slices.Clone(p.otherUserProcesses)
}

// Survivors returns a channel that receives a description of the processes that could not be stopped, if
// any. Done waits for them.
func (p *Process) Survivors() <-chan string { return p.survivorsCh }

// HasWorkLeft is the same as IsRunning, because leftover processes cannot be found on this platform.
func (p *Process) HasWorkLeft() bool { return p.IsRunning() }

// IsRunning reports whether the command's main process is still running.
func (p *Process) IsRunning() bool { return p.processes.isMainRunning() }

// HasProcess reports whether a process belongs to the command. Daemons are excluded.
func (p *Process) HasProcess(pid int, _ bool) bool { return p.processes.hasProcess(pid) }

// RelaySignal forwards a signal to the command. It skips SIGINT and SIGQUIT, which the terminal sends to the
// command directly.
func (p *Process) RelaySignal(sig syscall.Signal, _ time.Time) {
	if sig != syscall.SIGINT && sig != syscall.SIGQUIT {
		p.signalAll(sig)
	}
}

// Kill immediately kills all of the command's processes, including suspended ones.
func (p *Process) Kill() {
	p.recordOtherUserProcesses()
	p.processes.killAll()
}

// DescribeOtherUserProcesses describes the processes that a signal could not reach because another user
// owns them. It returns "" if there are none.
func (p *Process) DescribeOtherUserProcesses() string {
	return describeProcesses(p.runningOtherUserProcesses())
}

// EnclosingScratchDir always returns "" on this platform.
func EnclosingScratchDir() string { return "" }
