package engine

import "lockstep/engine/mode"

// blankLock returns an empty record for a path that gets one.
func (e *Engine) blankLock() *lock {
	last := len(e.blanks) - 1
	if last < 0 {
		return new(lock)
	}
	l := e.blanks[last]
	e.blanks = e.blanks[:last]
	return l
}

// blankLater keeps a deleted record for reuse, because most locks are free between two grants. The
// record was touched, so no view contains it.
func (e *Engine) blankLater(l *lock) {
	l.last.setAll([mode.Last]Token{}) // keeps the memory of the long form
	*l = lock{last: l.last}
	if len(e.blanks) < maxBlanks {
		e.blanks = append(e.blanks, l)
	}
}

// blankLease returns a record for a lease. Its holdings are empty, and its other fields must be overwritten.
func (e *Engine) blankLease() *session {
	last := len(e.blankLeases) - 1
	if last < 0 {
		return &session{lease: new(lease), own: &noHoldings}
	}
	s := e.blankLeases[last]
	e.blankLeases = e.blankLeases[:last]
	return s
}

// maxBlanks is the number of records kept for reuse: about as many as a large entry frees.
const maxBlanks = 256
