package engine

import "lockstep/internal/testprobe"

// A persistent grant outlives its session, which is useful when a failed job needs manual inspection
// before other work can continue. Once the session ends, the grant keeps its token but has no owner.
// It lasts until its hold expires or it is revoked by an operator or by the original principal.

// leaveBehind detaches a persistent grant from its ended session. It returns false if the grant should
// end instead, because it is not persistent or is being revoked.
func (e *Engine) leaveBehind(s *session, path string, token Token, reason EndReason) bool {
	l, _ := e.findLock(path)
	if g, _ := l.holders.get(token); !g.persistent || g.terms().revocation != 0 {
		return false
	}
	testprobe.Reached(testprobe.EngineLeftAGrantBehind)
	l = e.touchLock(l)
	g, _ := l.holders.get(token)
	s.removeGrant(l, g)
	s.grants--
	s.user.Grants--
	e.charge(s.user, -shareOf(path), -g.memory())
	e.addLeftover(OrphanedResource{path, OrphanedGrant, token}, s.user)
	e.charge(s.user, shareOf(path), g.memory())
	s.grantsChanged = e.emit(Event{
		Kind: EventOrphaned, Path: path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: token, Reason: reason, Client: s.client,
	})
	l.holders.change(e.generation, token, func(g *grant) { g.session, g.owner = 0, 0 })
	e.runRecords.interruptRun(token)
	return true
}
