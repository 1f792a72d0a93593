package disk

import (
	"fmt"
	"time"
)

// CrashKind specifies what happens to unsynced writes in a crash.
type CrashKind uint8

const (
	// CrashLosesWrites is a power failure that destroys all unsynced writes.
	CrashLosesWrites CrashKind = iota
	// CrashTearsWrites is a power failure that preserves a random subset of the unsynced data,
	// including partial writes.
	CrashTearsWrites
	// CrashKeepsWrites is a process crash. All writes survive, but unsynced data can still be lost in a later
	// power failure.
	CrashKeepsWrites
)

var crashKindNames = [...]string{CrashLosesWrites: "loses", CrashTearsWrites: "tears", CrashKeepsWrites: "keeps"}

// String returns the name of the crash kind.
func (c CrashKind) String() string {
	if int(c) < len(crashKindNames) {
		return crashKindNames[c]
	}
	return fmt.Sprintf("crash(%d)", uint8(c))
}

// CorruptTarget selects the type of data to corrupt.
type CorruptTarget uint8

const (
	// CorruptAny selects a target at random.
	CorruptAny CorruptTarget = iota
	// CorruptLog selects the log entries.
	CorruptLog
	// CorruptStableStore selects the term and vote.
	CorruptStableStore
	// CorruptSnapshots selects the snapshots.
	CorruptSnapshots
	// CorruptLogHeader selects a frame header in the newest log segment. CorruptAny rarely hits one.
	CorruptLogHeader
)

// SlowDownSyncs adds latency to all subsequent syncs.
func (d *Disk) SlowDownSyncs(latency time.Duration) {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	d.device.extraSyncLatency = latency
}

// FailSyncs makes all subsequent syncs fail. As on Linux, the affected data remains readable but may
// be only partially persisted, and a later successful sync does not persist the rest.
func (d *Disk) FailSyncs() {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	d.device.shouldFailSyncs = true
}

// FillToCapacity fills the disk. Space that is freed later can be reused.
func (d *Disk) FillToCapacity() {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	d.device.maxBytes = max(1, d.device.usedBytes)
}

// Stall blocks all calls until ClearFaults.
func (d *Disk) Stall() {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	if d.device.stallEndedCh == nil {
		d.device.stallEndedCh = make(chan struct{})
	}
}

// CorruptByte permanently corrupts one byte and returns its location, or "" if there is no data.
func (d *Disk) CorruptByte(target CorruptTarget) string {
	storage := d.currentStorage()
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	location := storage.corruptByte(target)
	if location != "" {
		d.device.stats.CorruptedBytes++
	}
	return location
}

// ZeroSector permanently zeroes one sector of the log or of a snapshot, and returns its location, or "" if
// there is none. It spares the end of the log, where a node cannot distinguish the damage from a torn write.
func (d *Disk) ZeroSector(target CorruptTarget) string {
	storage := d.currentStorage()
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	return storage.zeroSector(target)
}

// SetCrashKind sets what a crash does to unsynced writes.
func (d *Disk) SetCrashKind(kind CrashKind) {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	d.device.crashKind = kind
}

// ClearFaults clears all faults. It does not repair the damage done by CorruptByte or ZeroSector.
func (d *Disk) ClearFaults() {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	d.device.extraSyncLatency = 0
	d.device.shouldFailSyncs = false
	d.device.maxBytes = 0
	d.device.crashKind = CrashLosesWrites
	if d.device.stallEndedCh != nil {
		close(d.device.stallEndedCh)
		d.device.stallEndedCh = nil
	}
}

// Stats returns the event counts so far.
func (d *Disk) Stats() Stats {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	return d.device.stats
}

// UsedBytes returns the number of occupied bytes.
func (d *Disk) UsedBytes() int64 {
	d.device.mu.Lock()
	defer d.device.mu.Unlock()
	return d.device.usedBytes
}
