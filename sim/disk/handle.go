package disk

import (
	"runtime"
	"sync"

	"lockstep/nodes/group/raftwire"
)

// ProcessHandle is a process's handle to a disk, valid from Open until Close or Crash. After that, any call to
// its stores terminates the calling goroutine.
type ProcessHandle struct {
	disk            *Disk
	waitWhilePaused func()
	exitedCh        chan struct{}
	exitOnce        sync.Once

	mu     sync.Mutex
	stores openedStores
}

// Stores returns the stores for raftwire.Open.
func (h *ProcessHandle) Stores() raftwire.Stores {
	log := &logStoreWrapper{h, h.stores.Log.(logStore)}
	return raftwire.Stores{Log: log, Stable: &stableStoreWrapper{h, h.stores.Stable}, Snapshots: &snapshotStoreWrapper{h, h.stores.Snapshots}}
}

// Close simulates a clean exit, which leaves all writes visible. No calls may be in progress. Close
// always returns, even after a crash.
func (h *ProcessHandle) Close() error {
	h.mu.Lock()
	closeStores := h.stores.closeFunc
	h.stores.closeFunc = nil
	h.mu.Unlock()
	var err error
	if closeStores != nil {
		err = closeStores()
	}
	h.markExited()
	return err
}

// setStores saves the opened stores unless the process has already exited.
func (h *ProcessHandle) setStores(opened openedStores) {
	h.mu.Lock()
	h.stores = opened
	h.mu.Unlock()
	if h.hasExited() {
		h.closeStores()
	}
}

func (h *ProcessHandle) markExited() {
	h.exitOnce.Do(func() {
		close(h.exitedCh)
		h.disk.detachHandle(h)
		h.closeStores()
	})
}

// closeStores releases the stores after the process exits. Any resulting writes are rejected.
func (h *ProcessHandle) closeStores() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stores.closeFunc != nil {
		// A call that is being aborted may hold the stores' locks.
		go h.stores.closeFunc()
		h.stores.closeFunc = nil
	}
}

func (h *ProcessHandle) hasExited() bool {
	select {
	case <-h.exitedCh:
		return true
	default:
		return false
	}
}

// waitOrExitGoroutine blocks while the process is paused, and terminates the calling goroutine if the process has
// exited. It runs before and after each store call.
func (h *ProcessHandle) waitOrExitGoroutine() {
	if h.hasExited() {
		runtime.Goexit()
	}
	if h.waitWhilePaused != nil {
		h.waitWhilePaused()
	}
	if h.hasExited() {
		runtime.Goexit()
	}
}
