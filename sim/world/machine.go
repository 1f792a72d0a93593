package world

import (
	"time"

	"lockstep/chaos/fault"
	"lockstep/linearizability/history"
	"lockstep/sim/clock"
	"lockstep/sim/sandbox"
)

// machine holds the host name and clocks, which persist across process restarts.
type machine struct {
	name   string
	world  *World
	clocks *clock.Host

	// Guarded by world.mu. gate is the current process's sandbox, or nil if no process is running.
	gate      *sandbox.Sandbox
	suspended bool
	// roots holds the objects from which the leak check starts scanning the current process.
	roots []any
	// delayedUntil is the last time at which healed faults may still delay the process.
	delayedUntil time.Duration
	// incarnation counts the processes started so far.
	incarnation uint64
}

func (w *World) newMachine(name string) machine {
	c := w.plan.Clock(name)
	return machine{name: name, world: w, clocks: clock.NewHost(w.deps.Clock, million+int64(c.Rate), c.Wall)}
}

// pause pauses the running process, if any. The caller holds world.mu.
func (m *machine) pause(how fault.Pausing) {
	if m.gate == nil || m.gate.Paused() {
		return
	}
	m.gate.Pause()
	m.world.net.hosts[m.name].setPaused(true)
	m.world.net.tcp.Pause(m.name)
	m.world.net.udp.Pause(m.name)
	if how == fault.PauseMachine {
		m.clocks.Suspend()
		m.suspended = true
	}
	m.world.recordProcess(m.name, history.ProcessPaused, "")
}

// resume resumes the process. The caller holds world.mu.
func (m *machine) resume() {
	if m.gate == nil || !m.gate.Paused() {
		return
	}
	m.wake()
	m.delayedUntil = max(m.delayedUntil, m.world.Now())
	m.world.recordProcess(m.name, history.ProcessResumed, "")
	m.world.net.tcp.Resume(m.name)
	m.world.net.udp.Resume(m.name)
	m.world.net.hosts[m.name].setPaused(false)
	m.gate.Resume()
}

func (m *machine) wake() {
	if m.suspended {
		m.clocks.Resume()
		m.suspended = false
	}
}

// kill terminates the process immediately, like SIGKILL. The caller holds world.mu.
func (m *machine) kill() {
	m.wake()
	m.gate.Close()
	if m.world.plan.Settings.HangUp {
		m.world.net.tcp.Kill(m.name)
	} else {
		m.world.net.tcp.Crash(m.name)
	}
	m.world.net.udp.Crash(m.name)
	m.world.net.hosts[m.name].leave()
	m.gate, m.roots = nil, nil
}
