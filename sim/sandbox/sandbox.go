package sandbox

import (
	"runtime"
	"sync"
)

// Sandbox gates the external calls of one process. It is safe for concurrent use.
type Sandbox struct {
	mu       sync.Mutex
	resumeCh chan struct{} // closed at Resume; nil while the process runs
	closed   bool
	// deferredFuncs holds the functions deferred while the process was paused, in order.
	deferredFuncs []func()
}

// New returns a Sandbox for a running process.
func New() *Sandbox { return &Sandbox{} }

// WaitIfPaused blocks while the process is paused. If the process has crashed, it runs the calling
// goroutine's deferred calls and terminates it. The caller must not hold any lock shared with other
// processes. It must not run inside sync.OnceFunc or sync.OnceValue either, which turn the exit into a
// panic. sync.Once is safe.
func (s *Sandbox) WaitIfPaused() {
	if !s.waitUntilRunning() {
		runtime.Goexit()
	}
}

// waitUntilRunning blocks while the process is paused. It returns false if the process has crashed.
func (s *Sandbox) waitUntilRunning() bool {
	for {
		s.mu.Lock()
		closed, resumeCh := s.closed, s.resumeCh
		s.mu.Unlock()
		if resumeCh == nil {
			return !closed
		}
		<-resumeCh
	}
}

// RunWhenUnpaused calls f immediately if the process is running, on Resume if it is paused, and never if it has
// crashed. It is used for asynchronous events such as timers.
func (s *Sandbox) RunWhenUnpaused(f func()) {
	s.mu.Lock()
	switch {
	case s.closed:
		s.mu.Unlock()
	case s.resumeCh != nil:
		s.deferredFuncs = append(s.deferredFuncs, f)
		s.mu.Unlock()
	default:
		s.mu.Unlock()
		f()
	}
}

// Pause blocks the process until Resume. Pausing a paused process has no effect.
func (s *Sandbox) Pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resumeCh == nil && !s.closed {
		s.resumeCh = make(chan struct{})
	}
}

// Resume unblocks any waiting calls and then runs the deferred functions in order.
func (s *Sandbox) Resume() {
	s.mu.Lock()
	if s.resumeCh == nil {
		s.mu.Unlock()
		return
	}
	close(s.resumeCh)
	s.resumeCh = nil
	deferred := s.deferredFuncs
	s.deferredFuncs = nil
	s.mu.Unlock()
	for _, f := range deferred {
		go f()
	}
}

// Close crashes the process. Blocked and future calls never return, and deferred functions are dropped.
func (s *Sandbox) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed, s.deferredFuncs = true, nil
	if s.resumeCh != nil {
		close(s.resumeCh)
		s.resumeCh = nil
	}
}

// IsPaused reports whether the process is paused.
func (s *Sandbox) IsPaused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resumeCh != nil
}

// IsClosed reports whether the process has crashed.
func (s *Sandbox) IsClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}
