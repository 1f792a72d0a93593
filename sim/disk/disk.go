package disk

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"sync"

	"github.com/jonboulle/clockwork"

	"lockstep/nodes/group/raftwire"
)

// Disk is a node's simulated disk. It is safe for concurrent use, but its random behavior depends on call order.
type Disk struct {
	device *device

	mu      sync.Mutex
	storage *fileStorage
	// openHandle belongs to the process that has the disk open, or is nil.
	openHandle *ProcessHandle
}

type openedStores struct {
	raftwire.Stores
	closeFunc func() error
}

// ProcessHooks connects a disk to the process that opens it.
type ProcessHooks struct {
	// WaitWhilePaused, if set, is called before and after each disk operation. It blocks while the process is
	// paused and may terminate the calling goroutine.
	WaitWhilePaused func()
}

// New returns an empty disk. clock must report true simulation time, and rng must not be shared.
func New(cfg Config, clock clockwork.Clock, rng *rand.Rand) (*Disk, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.SegmentSize = cmp.Or(cfg.SegmentSize, defaultSegmentSize)
	dev := &device{cfg: cfg, clock: clock, rng: rng}
	return &Disk{device: dev, storage: newFileStorage(dev)}, nil
}

// Open opens the disk for a process. Call it from one of that process's goroutines, because it blocks
// while the disk is stalled and never returns if the process crashes. It returns ErrInUse if the disk
// is already open, and fails if the data is corrupt.
func (d *Disk) Open(hooks ProcessHooks) (*ProcessHandle, error) {
	h := &ProcessHandle{disk: d, waitWhilePaused: hooks.WaitWhilePaused, exitedCh: make(chan struct{})}
	d.mu.Lock()
	if d.openHandle != nil {
		d.mu.Unlock()
		return nil, ErrInUse
	}
	d.openHandle = h
	storage := d.storage
	d.mu.Unlock()

	h.waitOrExitGoroutine()
	opened, err := storage.openStores(h)
	if err == nil {
		h.setStores(opened)
	} else {
		h.markExited()
	}
	if !errors.Is(err, errProcessExited) && err != nil {
		return nil, err
	}
	h.waitOrExitGoroutine()
	return h, nil
}

// Crash simulates a crash of the process that has the disk open, if any. Goroutines with calls in
// progress exit. Use SetCrashKind to choose which unsynced writes survive.
func (d *Disk) Crash() {
	d.mu.Lock()
	h := d.openHandle
	d.mu.Unlock()
	if h != nil {
		h.markExited()
	}
	d.currentStorage().applyCrash(d.device.currentCrashKind())
}

func (d *Disk) detachHandle(h *ProcessHandle) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.openHandle == h {
		d.openHandle = nil
	}
}
