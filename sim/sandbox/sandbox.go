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
func (g *Sandbox) WaitIfPaused() {
	if !g.waitUntilRunning() {
		runtime.Goexit()
	}
}

// waitUntilRunning blocks while the process is paused. It returns false if the process has crashed.
func (g *Sandbox) waitUntilRunning() bool {
	for {
		g.mu.Lock()
		closed, resumeCh := g.closed, g.resumeCh
		g.mu.Unlock()
		if resumeCh == nil {
			return !closed
		}
		<-resumeCh
	}
}

// RunWhenUnpaused calls f immediately if the process is running, on Resume if it is paused, and never if it has
// crashed. It is used for asynchronous events such as timers.
func (g *Sandbox) RunWhenUnpaused(f func()) {
	g.mu.Lock()
	switch {
	case g.closed:
		g.mu.Unlock()
	case g.resumeCh != nil:
		g.deferredFuncs = append(g.deferredFuncs, f)
		g.mu.Unlock()
	default:
		g.mu.Unlock()
		f()
	}
}

// Pause blocks the process until Resume. Pausing a paused process has no effect.
func (g *Sandbox) Pause() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumeCh == nil && !g.closed {
		g.resumeCh = make(chan struct{})
	}
}

// Resume unblocks any waiting calls and then runs the deferred functions in order.
func (g *Sandbox) Resume() {
	g.mu.Lock()
	if g.resumeCh == nil {
		g.mu.Unlock()
		return
	}
	close(g.resumeCh)
	g.resumeCh = nil
	deferred := g.deferredFuncs
	g.deferredFuncs = nil
	g.mu.Unlock()
	for _, f := range deferred {
		go f()
	}
}

// Close crashes the process. Blocked and future calls never return, and deferred functions are dropped.
func (g *Sandbox) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed, g.deferredFuncs = true, nil
	if g.resumeCh != nil {
		close(g.resumeCh)
		g.resumeCh = nil
	}
}

// IsPaused reports whether the process is paused.
func (g *Sandbox) IsPaused() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.resumeCh != nil
}

// IsClosed reports whether the process has crashed.
func (g *Sandbox) IsClosed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closed
}
