package world

import (
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/nodes/splitbrain"
	"lockstep/sim/disk"
)

func (w *World) findMachine(name string) (*machine, error) {
	if n, err := w.findNode(name); err == nil {
		return &n.machine, nil
	}
	c, err := w.findClient(name)
	if err != nil {
		return nil, err
	}
	return &c.machine, nil
}

// Crash implements fault.ProcessControl.
func (w *World) Crash(name string, unsynced fault.UnsyncedWrites) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.findMachine(name)
	if err != nil || m.sandbox == nil {
		return err
	}
	w.recordProcessEvent(name, history.ProcessCrashed, "")
	if n, err := w.findNode(name); err == nil {
		n.terminateProcess(crashKindByUnsyncedWrites[unsynced])
	}
	if c, err := w.findClient(name); err == nil {
		c.terminateProcess()
	}
	return nil
}

var crashKindByUnsyncedWrites = map[fault.UnsyncedWrites]disk.CrashKind{
	fault.UnsyncedWritesKept: disk.CrashKeepsWrites, fault.UnsyncedWritesLost: disk.CrashLosesWrites,
	fault.UnsyncedWritesTorn: disk.CrashTearsWrites,
}

// StartNode implements fault.ProcessControl. It starts a node on its current disk contents.
func (w *World) StartNode(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.findNode(name)
	if err != nil {
		return err
	}
	if n.sandbox != nil {
		if n.shutdown == nil {
			return nil
		}
		w.recordProcessEvent(name, history.ProcessCrashed, "was stopping")
		n.terminateProcess(disk.CrashKeepsWrites)
	}
	n.startProcess()
	return nil
}

// Stop implements fault.ProcessControl. It begins a clean shutdown.
func (w *World) Stop(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c, err := w.findClient(name); err == nil {
		c.beginShutdown()
		return nil
	}
	n, err := w.findNode(name)
	if err != nil || n.sandbox == nil {
		return err
	}
	n.beginShutdown()
	return nil
}

// Pause implements fault.ProcessControl.
func (w *World) Pause(name string, how fault.PauseMode) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.findMachine(name)
	if err == nil {
		m.pause(how)
	}
	return err
}

// Resume implements fault.ProcessControl.
func (w *World) Resume(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.findMachine(name)
	if err != nil {
		return err
	}
	if c, err := w.findClient(name); err == nil {
		c.deliverFaultCommands()
	}
	m.resume()
	return nil
}

// SetPreemption implements fault.ProcessControl.
func (w *World) SetPreemption(node string, p fault.Preemption) error {
	n, err := w.findNode(node)
	if err == nil {
		n.clocks.SetPreemptHook(func() { w.ioDelays.sleepWithProbability(p.ProbabilityPPM, p.MaxPause) })
		n.setImpairment("preemption", &n.isPreempted, p != fault.Preemption{})
		n.applyDelay.Store(int64(p.ApplyDelay))
		n.exhaustResources(p.ExhaustedResources)
		w.mu.Lock()
		n.timersDelayedUntil = n.faultEffectsUntil
		w.mu.Unlock()
	}
	return err
}

// SetClockRate implements fault.ClockControl.
func (w *World) SetClockRate(name string, rate fault.ClockRate) error {
	m, err := w.findMachine(name)
	if err == nil {
		m.clocks.SetRate(million + int64(rate))
	}
	return err
}

// JumpWallClock implements fault.ClockControl.
func (w *World) JumpWallClock(name string, d time.Duration) error {
	m, err := w.findMachine(name)
	if err == nil {
		w.deps.Recorder.Record(history.ClockJump{Name: name, Offset: d})
		m.clocks.JumpWallClock(d)
	}
	return err
}

// SetDiskQuality implements fault.DiskControl.
func (w *World) SetDiskQuality(name string, q fault.DiskQuality) error {
	n, err := w.findNode(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	n.hasFailingDisk = q.FailSyncs || q.NoSpace
	n.hadFailingDisk = n.hadFailingDisk || n.hasFailingDisk
	w.mu.Unlock()
	n.setImpairment(history.ImpairmentBadDisk, &n.hasBadDisk, q != fault.DiskQuality{})
	n.setImpairment(history.ImpairmentSlowDisk, &n.hasSlowDisk, q.SyncDelay >= plan.SlowSyncThreshold)
	n.disk.ClearFaults()
	n.disk.SlowDownSyncs(q.SyncDelay)
	if q.FailSyncs {
		n.disk.FailSyncs()
	}
	if q.NoSpace {
		n.disk.FillToCapacity()
	}
	if q.StallIO {
		n.disk.Stall()
	}
	return nil
}

// CorruptDisk implements fault.DiskControl.
func (w *World) CorruptDisk(name string, c fault.DiskCorruption) error {
	n, err := w.findNode(name)
	if err == nil {
		w.mu.Lock()
		w.expectSplitBrain(splitbrain.KindCopiedDisk, name) // a log without its last batch looks like a stale disk copy
		w.mu.Unlock()
		w.deps.Monitors.RecordDiskCorruption(name)
		target := disk.CorruptAny
		if c.InLogHeader {
			target = disk.CorruptLogHeader
		}
		var location string
		if c.ZeroesSector {
			location = n.disk.ZeroSector(target)
		}
		if location == "" {
			location = n.disk.CorruptByte(target)
		}
		w.deps.Logger.Info("corrupted a disk", "node", name, "location", location)
	}
	return err
}
