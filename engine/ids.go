package engine

import (
	"fmt"

	"lockstep/engine/logtime"
)

// SessionID identifies a session within an epoch. IDs start at 1 and are never reused.
type SessionID uint64

// OwnerID identifies an owner within a session. It is chosen by the client and must be nonzero.
type OwnerID uint64

// WaiterID identifies a queued request within an epoch. IDs start at 1.
type WaiterID uint64

// Token is a fencing token. Tokens are nonzero, increase with every grant in the cluster, and are never reused.
type Token uint64

// LogTime is the highest entry timestamp applied so far, in nanoseconds. It never decreases, and it
// does not advance while there is no leader.
type LogTime = logtime.Time

// Position identifies an event by its Raft index and its 1-based number within that entry. The zero
// Position sorts before all others.
type Position struct {
	Index   uint64
	Ordinal uint32
}

// Compare returns -1, 0 or +1 if p is before, at or after q.
func (p Position) Compare(q Position) int {
	switch {
	case p.Index < q.Index || p.Index == q.Index && p.Ordinal < q.Ordinal:
		return -1
	case p == q:
		return 0
	default:
		return 1
	}
}

// String formats a position as index.n.
func (p Position) String() string { return fmt.Sprintf("%d.%d", p.Index, p.Ordinal) }
