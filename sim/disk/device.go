package disk

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// device models the hardware: its speed, its capacity and its faults. mu guards the device and the
// data on it.
type device struct {
	cfg   Config
	clock clockwork.Clock

	mu               sync.Mutex
	rng              *rand.Rand
	extraSyncLatency time.Duration
	shouldFailSyncs  bool
	// A maxBytes of 0 means unlimited.
	usedBytes, maxBytes int64
	// stallEndedCh is closed when the stall ends. It is nil if the disk is not stalled.
	stallEndedCh chan struct{}
	crashKind    CrashKind
	stats        Stats
}

// Stats counts events since the disk was created.
type Stats struct {
	// Syncs counts all completed syncs, including SlowSyncs and FailedSyncs.
	Syncs, SlowSyncs, FailedSyncs uint64
	// RejectedWrites counts writes that failed because the disk was full. StalledCalls counts calls
	// blocked by a stall.
	RejectedWrites, StalledCalls uint64
	// Crashes counts all crashes. The other three count the unsynced writes that were discarded,
	// partially preserved and fully preserved.
	Crashes, LostWrites, TornWrites, PreservedWrites uint64
	CorruptedBytes                                   uint64
}

func (d *device) waitWhileStalled(h *ProcessHandle) error {
	for counted := false; ; counted = true {
		if h.hasExited() {
			return errProcessExited
		}
		d.mu.Lock()
		stalled := d.stallEndedCh
		if stalled != nil && !counted {
			d.stats.StalledCalls++
		}
		d.mu.Unlock()
		if stalled == nil {
			return nil
		}
		select {
		case <-stalled:
		case <-h.exitedCh:
			return errProcessExited
		}
	}
}

// sleep blocks for the given duration, or longer if the disk is stalled.
func (d *device) sleep(h *ProcessHandle, duration time.Duration) error {
	if duration > 0 {
		timer := d.clock.NewTimer(duration)
		select {
		case <-timer.Chan():
		case <-h.exitedCh:
			timer.Stop()
			return errProcessExited
		}
	}
	return d.waitWhileStalled(h)
}

// sync simulates the sync latency and then calls either onSuccess or onFailure with mu held. onSuccess
// persists everything written before the sync started.
func (d *device) sync(h *ProcessHandle, onSuccess, onFailure func()) error {
	if err := d.waitWhileStalled(h); err != nil {
		return err
	}
	d.mu.Lock()
	duration, slow := d.nextSyncDuration()
	d.mu.Unlock()
	if err := d.sleep(h, duration); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.hasExited() {
		return errProcessExited
	}
	d.stats.Syncs++
	if slow {
		d.stats.SlowSyncs++
	}
	if d.shouldFailSyncs {
		d.stats.FailedSyncs++
		onFailure()
		return ErrSync
	}
	onSuccess()
	return nil
}

func (d *device) nextSyncDuration() (total time.Duration, slow bool) {
	total = d.cfg.SyncTime + d.extraSyncLatency
	if d.cfg.SyncJitter > 0 {
		total += time.Duration(d.rng.Int64N(int64(d.cfg.SyncJitter) + 1))
	}
	return total, d.extraSyncLatency > 0
}

// reserveSpace allocates n bytes, or returns ErrNoSpace if they do not fit. The caller holds mu.
func (d *device) reserveSpace(n int64) error {
	limit := d.maxBytes
	if c := d.cfg.Capacity; c > 0 && (limit == 0 || c < limit) {
		limit = c
	}
	if limit > 0 && n > 0 && d.usedBytes+n > limit {
		d.stats.RejectedWrites++
		return fmt.Errorf("%w: %d of %d bytes are used, %d more are needed", ErrNoSpace, d.usedBytes, limit, n)
	}
	d.usedBytes += n
	return nil
}

func (d *device) currentCrashKind() CrashKind {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.crashKind
}
