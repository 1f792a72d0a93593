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

	// Guarded by world.mu. sandbox belongs to the current process, and is nil if no process is running.
	sandbox     *sandbox.Sandbox
	isSuspended bool
	// leakCheckRoots holds the objects from which the leak check starts scanning the current process.
	leakCheckRoots []any
	// faultEffectsUntil is the last time at which healed faults may still delay the process.
	faultEffectsUntil time.Duration
	// incarnation counts the processes started so far.
	incarnation uint64
}

func (w *World) newMachine(name string) machine {
	c := w.plan.ClockSkewOf(name)
	return machine{name: name, world: w, clocks: clock.NewHost(w.deps.Clock, million+int64(c.Rate), c.WallOffset)}
}

// pause pauses the running process, if any. The caller holds world.mu.
func (m *machine) pause(how fault.PauseMode) {
	if m.sandbox == nil || m.sandbox.IsPaused() {
		return
	}
	m.sandbox.Pause()
	m.world.net.hostsByName[m.name].setPaused(true)
	m.world.net.tcp.Pause(m.name)
	m.world.net.udp.Pause(m.name)
	if how == fault.PauseModeMachine {
		m.clocks.Suspend()
		m.isSuspended = true
	}
	m.world.recordProcessEvent(m.name, history.ProcessPaused, "")
}

// resume resumes the process. The caller holds world.mu.
func (m *machine) resume() {
	if m.sandbox == nil || !m.sandbox.IsPaused() {
		return
	}
	m.wakeFromSuspend()
	m.faultEffectsUntil = max(m.faultEffectsUntil, m.world.Now())
	m.world.recordProcessEvent(m.name, history.ProcessResumed, "")
	m.world.net.tcp.Resume(m.name)
	m.world.net.udp.Resume(m.name)
	m.world.net.hostsByName[m.name].setPaused(false)
	m.sandbox.Resume()
}

func (m *machine) wakeFromSuspend() {
	if m.isSuspended {
		m.clocks.Resume()
		m.isSuspended = false
	}
}

// kill terminates the process immediately, like SIGKILL. The caller holds world.mu.
func (m *machine) kill() {
	m.wakeFromSuspend()
	m.sandbox.Close()
	if m.world.plan.Settings.CloseConnsOnExit {
		m.world.net.tcp.Kill(m.name)
	} else {
		m.world.net.tcp.Crash(m.name)
	}
	m.world.net.udp.Crash(m.name)
	m.world.net.hostsByName[m.name].closeProcessNetwork()
	m.sandbox, m.leakCheckRoots = nil, nil
}
