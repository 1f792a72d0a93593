package world

import (
	"time"

	"lockstep/chaos/fault"
	"lockstep/linearizability/history"
	"lockstep/sim/clock"
	"lockstep/sim/sandbox"
)

// machine is the part of a simulated machine that outlives its processes: a name, which is also its
// host name on the network, and clocks.
type machine struct {
	name   string
	world  *World
	clocks *clock.Process

	// Guarded by world.mu. gate belongs to the current process, and is nil without one.
	gate      *sandbox.Sandbox
	suspended bool
	// roots are the objects of the current process in which the census looks for leaks.
	roots []any
	// delayedUntil is until when faults of the machine that have healed may delay its process.
	delayedUntil time.Duration
	// incarnation counts the processes started so far.
	incarnation uint64
}

func (w *World) newMachine(name string) machine {
	c := w.plan.Clock(name)
	return machine{name: name, world: w, clocks: clock.NewProcess(w.deps.Clock, million+int64(c.Rate), c.Wall)}
}

// pause pauses the process, if one runs. The caller holds world.mu.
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
		m.clocks.Wake()
		m.suspended = false
	}
}

// kill ends the process like a kill: none of its later actions has an effect. The caller holds
// world.mu.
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
