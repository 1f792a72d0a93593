package engine

import "slices"

// ownerAge is the saved age of an owner that was chosen as a deadlock victim.
type ownerAge struct {
	owner OwnerID
	age   uint64
}

// ageOf returns an owner's age, a sequence number assigned when it first requests a lock. Lower
// numbers are older. A deadlock victim keeps its age until its next grant, so it eventually becomes
// the oldest and cannot starve.
func (e *Engine) ageOf(s *session, owner OwnerID) uint64 {
	if g, holds := e.anyOf(s, owner); holds {
		return g.age
	}
	for _, kept := range s.ages {
		if kept.owner == owner {
			return kept.age
		}
	}
	e.lastAge++
	return e.lastAge
}

// keepAge saves a deadlock victim's age. If the session already has AgesKept entries, the earliest is
// evicted. s must be writable.
func (s *session) keepAge(owner OwnerID, age uint64) {
	s.unshareClientState()
	s.forgetAge(owner)
	if len(s.ages) == AgesKept {
		s.ages = slices.Delete(s.ages, 0, 1)
	}
	s.ages = append(s.ages, ownerAge{owner, age})
}

// forgetAge discards an owner's saved age after it acquires a lock.
func (s *session) forgetAge(owner OwnerID) {
	if len(s.ages) == 0 {
		return // avoid writing to the shared noClientState
	}
	s.ages = slices.DeleteFunc(s.ages, func(kept ownerAge) bool { return kept.owner == owner })
}

// anyOf returns an arbitrary grant held by owner. All of an owner's grants have the same age.
func (lr *lockReader) anyOf(s *session, owner OwnerID) (*grant, bool) {
	if s.grants == 0 {
		return nil, false
	}
	for k, token := range s.ownedFrom(ownKey{owner: owner}) {
		if k.owner != owner {
			break
		}
		l, _ := lr.findLock(k.path)
		return l.holders.get(token)
	}
	return nil, false
}
