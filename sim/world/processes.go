package world

import (
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/nodes/splitbrain"
	"lockstep/sim/disk"
)

func (w *World) machine(name string) (*machine, error) {
	if n, err := w.node(name); err == nil {
		return &n.machine, nil
	}
	c, err := w.client(name)
	if err != nil {
		return nil, err
	}
	return &c.machine, nil
}

// Crash implements fault.Processes.
func (w *World) Crash(name string, unsynced fault.Unsynced) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.machine(name)
	if err != nil || m.gate == nil {
		return err
	}
	w.recordProcess(name, history.ProcessCrashed, "")
	if n, err := w.node(name); err == nil {
		n.end(crashes[unsynced])
	}
	if c, err := w.client(name); err == nil {
		c.end()
	}
	return nil
}

// crashes maps fault options to disk crash kinds.
var crashes = map[fault.Unsynced]disk.CrashKind{
	fault.UnsyncedKept: disk.CrashKeepsWrites, fault.UnsyncedLost: disk.CrashLosesWrites, fault.UnsyncedTorn: disk.CrashTearsWrites,
}

// Start implements fault.Processes. It starts a node on its current disk contents.
func (w *World) Start(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.node(name)
	if err != nil {
		return err
	}
	if n.gate != nil {
		if n.stopping == nil {
			return nil
		}
		w.recordProcess(name, history.ProcessCrashed, "was stopping")
		n.end(disk.CrashKeepsWrites)
	}
	n.start()
	return nil
}

// Stop implements fault.Processes. It begins a clean shutdown.
func (w *World) Stop(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c, err := w.client(name); err == nil {
		c.stop()
		return nil
	}
	n, err := w.node(name)
	if err != nil || n.gate == nil {
		return err
	}
	n.beginStop()
	return nil
}

// Pause implements fault.Processes.
func (w *World) Pause(name string, how fault.Pausing) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.machine(name)
	if err == nil {
		m.pause(how)
	}
	return err
}

// Resume implements fault.Processes.
func (w *World) Resume(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.machine(name)
	if err != nil {
		return err
	}
	if c, err := w.client(name); err == nil {
		c.deliver()
	}
	m.resume()
	return nil
}

// Preempt implements fault.Processes.
func (w *World) Preempt(node string, p fault.Preemption) error {
	n, err := w.node(node)
	if err == nil {
		n.clocks.SetPreemptHook(func() { w.delays.draw(p.Share, p.Max) })
		n.impair("preemption", &n.preempted, p != fault.Preemption{})
		n.lag.Store(int64(p.Apply))
		n.useUp(p.Shares)
		w.mu.Lock()
		n.lateTimersUntil = n.delayedUntil
		w.mu.Unlock()
	}
	return err
}

// SetRate implements fault.Clocks.
func (w *World) SetRate(name string, rate fault.Rate) error {
	m, err := w.machine(name)
	if err == nil {
		m.clocks.SetRate(million + int64(rate))
	}
	return err
}

// JumpWall implements fault.Clocks.
func (w *World) JumpWall(name string, d time.Duration) error {
	m, err := w.machine(name)
	if err == nil {
		w.deps.Record.Record(history.ClockJump{Name: name, Offset: d})
		m.clocks.JumpWallClock(d)
	}
	return err
}

// SetDisk implements fault.Disks.
func (w *World) SetDisk(name string, q fault.DiskQuality) error {
	n, err := w.node(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	n.failingDisk = q.FailSyncs || q.Full
	n.hadFailingDisk = n.hadFailingDisk || n.failingDisk
	w.mu.Unlock()
	n.impair("bad disk", &n.badDisk, q != fault.DiskQuality{})
	n.impair(history.ImpairmentSlowDisk, &n.slowDisk, q.SyncDelay >= plan.SlowSync)
	n.disk.ClearFaults()
	n.disk.SlowDownSyncs(q.SyncDelay)
	if q.FailSyncs {
		n.disk.FailSyncs()
	}
	if q.Full {
		n.disk.Fill()
	}
	if q.Stall {
		n.disk.Stall()
	}
	return nil
}

// Rot implements fault.Disks.
func (w *World) Rot(name string) error {
	n, err := w.node(name)
	if err == nil {
		w.mu.Lock()
		w.suspect(splitbrain.KindCopiedDisk, name) // a truncated log looks like a stale disk copy
		w.mu.Unlock()
		w.deps.Monitors.Rotted(name)
		n.disk.CorruptByte(disk.CorruptAny)
	}
	return err
}
