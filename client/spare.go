package client

import "sync/atomic"

// spares has the memory of a session's last acquire and release, for the next ones. They are two thirds of the garbage of a pair.
//
// Only a plain request is reused: one that was sent once, and was decided by its answer before anybody lost patience. Timers,
// sweeps and cancellations may still refer to any other.
type spares struct {
	acquire spare[acquire]
	release spare[release]
}

// spare holds at most one unused T. It is safe for concurrent use.
type spare[T any] struct{ kept atomic.Pointer[T] }

// take returns a zero T.
func (s *spare[T]) take() *T {
	if t := s.kept.Swap(nil); t != nil {
		return t
	}
	return new(T)
}

// keep takes a T to which nothing refers any more.
func (s *spare[T]) keep(t *T) {
	var zero T
	*t = zero
	s.kept.Store(t)
}

// conclude is discard for a call whose answer has arrived. It reports whether the link had the call only for its first sending.
func (l *link) conclude(c *call) (plain bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	plain = c.conn != nil && c.attempts == 1 && !c.late && !c.renewed
	l.discardLocked(c)
	return plain
}

// reportedRelease takes the place of a grant's release whose memory is reused. It never changes.
var reportedRelease = &release{request: request{decided: true}, reported: true}

// retireLocked is called after the answer to a request for which conclude has reported true. An acquire is reused when its caller
// has the grant.
func (r *request) retireLocked() {
	r.plain = r.decided && !r.abandoned && r.err == nil
	if done, is := r.decider.(*release); is && r.plain && done.reported && done.disposes == nil {
		done.grant.release = reportedRelease
		r.session.spares.release.keep(done)
	}
}
