package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// endGracefully closes a session at the client's request.
func (e *Engine) endGracefully(s *session, _ *EndSession) Result {
	e.endSession(s, true /* ended by its client */)
	return &Done{Position: e.position()}
}

// endSession marks a session as ended and cleans up as many of its grants and waiters as the entry's
// budget allows. Any remaining waiters can no longer be granted.
func (e *Engine) endSession(s *session, ended bool) {
	s.becomeExpired(ended)
	kind := EventSessionExpired
	if ended {
		kind = EventSessionEnded
	}
	e.emit(Event{Kind: kind, Session: s.id, Client: s.client})
	cow.Insert(&e.ending, 0, s.id, struct{}{})
	e.free(s)
}

// freePending continues cleaning up ended sessions, in ID order, until the entry's budget is spent.
func (e *Engine) freePending() {
	for e.freeable > 0 && e.moves > 0 {
		id, _, found := cow.Min(&e.ending)
		if !found {
			return
		}
		testprobe.Reached(testprobe.EngineFreedInPortions)
		s, _ := cow.Get(&e.sessions, id)
		e.free(e.touchSession(s))
	}
}

// free removes an ended session's waiters, then its grants, and finally the session record. Waiters
// are removed first so that they do not block other requests when the grants are released.
func (e *Engine) free(s *session) {
	reason := EndSessionExpired
	if s.ended {
		reason = EndSessionEnded
	}
	for s.waiters > 0 && e.freeable > 0 && e.moves > 0 {
		testprobe.Reached(testprobe.EngineDiedWaiting)
		e.freeable--
		_, w, _ := cow.Min(&s.own.waits)
		e.spend(movesPerEnd * movesOf(w))
		e.endWait(w, reason)
	}
	for s.grants > 0 && e.freeable > 0 && e.moves > 0 {
		e.freeable--
		token, path := s.firstGrant()
		e.spend(lockpath.Depth(path))
		if !e.leaveBehind(s, path, token, reason) {
			e.endGrant(path, token, reason)
		}
	}
	if e.freeable == 0 || e.moves == 0 {
		return // out of budget, so a later entry will finish the cleanup
	}
	e.freeable--
	e.emit(Event{Kind: EventSessionDeleted, Session: s.id})
	cow.Delete(&e.ending, 0, s.id)
	cow.Delete(&e.sessions, e.generation, s.id)
	delete(e.bySecret, s.secretHash)
	e.keeps(s, -int(s.memory))
	s.user.Sessions--
	e.forgetUser(s.user)
	e.digest.dropSession(s)
}
