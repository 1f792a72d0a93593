package disk

import (
	"runtime"
	"sync"

	"lockstep/nodes/group/raftwire"
)

// Life is one process's use of a disk, from Open to Close or Crash. After its end, calls through
// its stores never return: they end the calling goroutine, because its process no longer exists.
type Life struct {
	disk *Disk
	pass func()
	// ended is closed when the life ends.
	ended chan struct{}
	once  sync.Once

	mu    sync.Mutex
	inner lifeStores
}

// Stores returns the stores for raftwire.Open.
func (l *Life) Stores() raftwire.Stores {
	log := &logWrapper{l, l.inner.Log.(logStore)}
	return raftwire.Stores{Log: log, Stable: &stableWrapper{l, l.inner.Stable}, Snapshots: &snapshotWrapper{l, l.inner.Snapshots}}
}

// Close ends the life like a clean exit of the process: its writes stay visible. No call may be in
// progress. Close always returns, even after the end of the life.
func (l *Life) Close() error {
	l.mu.Lock()
	shut := l.inner.close
	l.inner.close = nil
	l.mu.Unlock()
	var err error
	if shut != nil {
		err = shut()
	}
	l.end()
	return err
}

// adopt stores the opened stores, unless the life has ended in the meantime.
func (l *Life) adopt(inner lifeStores) {
	l.mu.Lock()
	l.inner = inner
	l.mu.Unlock()
	if l.over() {
		l.closeStores()
	}
}

// end ends the life and wakes the calls that wait for the disk.
func (l *Life) end() {
	l.once.Do(func() {
		close(l.ended)
		l.disk.detach(l)
		l.closeStores()
	})
}

// closeStores closes the stores of an ended life to release their resources. Any writes that this causes
// are rejected.
func (l *Life) closeStores() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inner.close != nil {
		// A call that is being aborted may hold the stores' locks.
		go l.inner.close()
		l.inner.close = nil
	}
}

func (l *Life) over() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}

// check begins or ends a call of the process.
func (l *Life) check() {
	if l.over() {
		runtime.Goexit()
	}
	if l.pass != nil {
		l.pass()
	}
	if l.over() {
		runtime.Goexit()
	}
}
