package engine

import "lockstep/engine/mode"

// recordPool holds free lists of lock and lease records.
type recordPool struct {
	freeLocks  []*lock
	freeLeases []*session
}

// allocLock returns an empty lock record, recycled if possible.
func (p *recordPool) allocLock() *lock {
	last := len(p.freeLocks) - 1
	if last < 0 {
		return new(lock)
	}
	l := p.freeLocks[last]
	p.freeLocks = p.freeLocks[:last]
	return l
}

// recycleLock adds a deleted record to the free list, since most locks are deleted and recreated
// between grants. l must be writable, which guarantees that no view references it.
func (p *recordPool) recycleLock(l *lock) {
	l.last.setAll([mode.Last]Token{}) // reuse the token array
	*l = lock{last: l.last}
	if len(p.freeLocks) < maxRecycled {
		p.freeLocks = append(p.freeLocks, l)
	}
}

// allocLease returns a lease record, which may be recycled. The caller must overwrite all of its fields.
func (p *recordPool) allocLease() *session {
	last := len(p.freeLeases) - 1
	if last < 0 {
		return &session{lease: new(lease)}
	}
	s := p.freeLeases[last]
	p.freeLeases = p.freeLeases[:last]
	return s
}

// recycleLease is like recycleLock for a lease.
func (p *recordPool) recycleLease(s *session) {
	if len(p.freeLeases) < maxRecycled {
		p.freeLeases = append(p.freeLeases, s)
	}
}

// maxRecycled is the size of each free list. It is roughly the number of records that a large entry frees.
const maxRecycled = 256
