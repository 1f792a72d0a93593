package sandbox

import (
	"runtime"
	"sync"
)

// Sandbox gates the external calls of one process. It is safe for concurrent use.
type Sandbox struct {
	mu     sync.Mutex
	paused chan struct{} // closed at Resume; nil while the process runs
	closed bool
	// waiting holds the functions deferred while the process was paused, in order.
	waiting []func()
}

// New returns a Sandbox for a running process.
func New() *Sandbox { return &Sandbox{} }

// Pass blocks while the process is paused. If the process has crashed, Pass runs the calling goroutine's
// deferred calls and terminates it. The caller must not hold any lock shared with other processes.
// It must not run inside sync.OnceFunc or sync.OnceValue either, which turn the exit into a panic. sync.Once is safe.
func (g *Sandbox) Pass() {
	if !g.await() {
		runtime.Goexit()
	}
}

// await blocks while the process is paused. It returns false if the process has crashed.
func (g *Sandbox) await() bool {
	for {
		g.mu.Lock()
		closed, paused := g.closed, g.paused
		g.mu.Unlock()
		if paused == nil {
			return !closed
		}
		<-paused
	}
}

// Defer calls f immediately if the process is running, on Resume if it is paused, and never if it has
// crashed. It is used for asynchronous events such as timers.
func (g *Sandbox) Defer(f func()) {
	g.mu.Lock()
	switch {
	case g.closed:
		g.mu.Unlock()
	case g.paused != nil:
		g.waiting = append(g.waiting, f)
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
	if g.paused == nil && !g.closed {
		g.paused = make(chan struct{})
	}
}

// Resume unblocks any waiting calls and then runs the deferred functions in order.
func (g *Sandbox) Resume() {
	g.mu.Lock()
	if g.paused == nil {
		g.mu.Unlock()
		return
	}
	close(g.paused)
	g.paused = nil
	waiting := g.waiting
	g.waiting = nil
	g.mu.Unlock()
	for _, f := range waiting {
		go f()
	}
}

// Close crashes the process. Blocked and future calls never return, and deferred functions are dropped.
func (g *Sandbox) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed, g.waiting = true, nil
	if g.paused != nil {
		close(g.paused)
		g.paused = nil
	}
}

// Paused reports whether the process is paused.
func (g *Sandbox) Paused() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.paused != nil
}

// Closed reports whether the process has crashed.
func (g *Sandbox) Closed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closed
}
