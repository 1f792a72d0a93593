package client

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// revokeGrant simulates an operator revoking a grant and returns the revocation number.
func (s *fakeService) revokeGrant(path string, token Token) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.findGrant(path, uint64(token))
	if g.GetRevocationNumber() == 0 {
		s.lastID++
		g.RevocationNumber = s.lastID
		x := s.sessions[g.GetSession()]
		x.lastGrantChange = s.nextPosition()
		s.pushEvent(x, &lockstepv1.Event{
			Kind: lockstepv1.EventKind_EVENT_KIND_REVOKING, Position: x.lastGrantChange, Path: path, Owner: g.GetOwner(),
			Token: g.GetToken(), RevocationNumber: g.GetRevocationNumber(),
		})
	}
	return g.GetRevocationNumber()
}

func (s *fakeService) handleRevoke(m *lockstepv1.Revoke) *lockstepv1.NodeFrame {
	g := s.findGrant(m.GetPath(), m.GetToken())
	if g == nil {
		return rejectionFrame(lockstepv1.Reason_REASON_NO_GRANT)
	}
	response := &lockstepv1.Revoked{}
	if m.GetImmediate() {
		s.endGrant(g, lockstepv1.EndReason_END_REASON_BROKEN)
	} else {
		s.lastID++
		g.RevocationNumber = s.lastID
		response.RevocationNumber = g.GetRevocationNumber()
	}
	response.Position = s.nextPosition()
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Revoked{Revoked: response}}
}

func (s *fakeService) handleRevocationSeen(x *fakeSession, number uint64) *lockstepv1.NodeFrame {
	for _, l := range s.locks {
		for _, g := range slices.Clone(l.holders) {
			if g.GetSession() == x.info.GetSession() && g.GetRevocationNumber() == number {
				s.endGrant(g, lockstepv1.EndReason_END_REASON_REVOKED)
			}
		}
	}
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Done{Done: &lockstepv1.Done{Position: s.nextPosition()}}}
}
