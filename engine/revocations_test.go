package engine

import "lockstep/engine/cow"

// Revocation describes a pending revocation as reported to the holder.
type Revocation struct {
	Number uint64
	Token  Token
	// Age has the same meaning as Event.OwnerAge.
	Age uint64
}

// SessionRevocations returns a session's pending revocations in order, up to the given maximum.
func (st *state) SessionRevocations(id SessionID, most int) (revocations []Revocation) {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return nil
	}
	for number, token := range cow.All(&s.own.revocations) {
		if len(revocations) == most {
			break
		}
		path, _ := s.grantPath(token)
		l, _ := cow.Get(&st.locks, path)
		g, _ := l.holders.get(token)
		revocations = append(revocations, Revocation{number, token, g.revocationReason.ageAfter(g.age)})
	}
	return revocations
}
