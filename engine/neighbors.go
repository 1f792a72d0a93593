package engine

import (
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// MaxNeighbors is the maximum number of descendant locks that Neighbors scans, including locks that
// only store a value.
const MaxNeighbors = 2000

// Neighbors summarizes the ancestors and descendants that would block an exclusive request for a lock.
type Neighbors struct {
	// Held, Closed and Awaited list the paths with holders, lock delays and waiters.
	Held, Closed, Awaited []string
	// Holders lists the first few grants on the locks in Held.
	Holders []Grant
	// ClosedUntil is the log time by which all of the lock delays will have expired.
	ClosedUntil LogTime
	// More is set if there are more than MaxNeighbors descendant locks.
	More bool
}

// Neighbors returns a lock's readable neighbors, listing at most limit holders. The result is empty if
// hierarchy is off.
func (s *FilteredView) Neighbors(path string, limit int) (n Neighbors) {
	if !s.view.rulesOf(path).Hierarchy {
		return n
	}
	for up := range lockpath.Ancestors(path) {
		if l, found := cow.Get(&s.view.locks, up); found && s.Reads(up) {
			n.add(l, limit, func(m Mode) bool { return m != mode.Intent(m) })
		}
	}
	examined := 0
	for _, l := range s.below(path, path+"/") {
		if examined == MaxNeighbors {
			n.More = true
			break
		}
		examined++
		n.add(l, limit, func(Mode) bool { return true })
	}
	return n
}

func (n *Neighbors) add(l *lock, limit int, blocks func(Mode) bool) {
	held, closed, info := false, false, l.besideHolders()
	for g := range l.holders.all() {
		if !blocks(g.mode) {
			continue
		}
		held = true
		if len(n.Holders) >= limit {
			break
		}
		n.Holders = append(n.Holders, l.listed(g))
	}
	for _, d := range info.LockDelays {
		if blocks(d.Mode) {
			closed = true
			n.ClosedUntil = max(n.ClosedUntil, d.ExpiresAt)
		}
	}
	if held {
		n.Held = append(n.Held, l.path)
	}
	if closed {
		n.Closed = append(n.Closed, l.path)
	}
	if info.Waiters > 0 {
		n.Awaited = append(n.Awaited, l.path)
	}
}

// GrantDetails provides additional information about how a grant can end.
type GrantDetails struct {
	// LockDelay is how long the lock remains unavailable if the grant expires or is broken.
	LockDelay time.Duration
	// Key is set if the grant belongs to a key.
	Key bool
	// Final is set if the lease cannot be extended because it was restored from a backup, has lost a
	// grant, or is being revoked.
	Final bool
	// WaitsFor and NestedSessionWaits have the same meaning as in Blocker.
	WaitsFor           string
	NestedSessionWaits bool
	// MayRevoke is set if the access control list lets the principal revoke the grant.
	MayRevoke bool
}

// GrantDetails returns the details of a grant, or the zero value if there is no such grant.
func (s *FilteredView) GrantDetails(path string, token Token) (d GrantDetails) {
	l, found := cow.Get(&s.view.locks, path)
	if !found || !s.Reads(path) {
		return d
	}
	g, found := l.holders.get(token)
	if !found {
		return d
	}
	creator, left := cow.Get(&s.view.left, OrphanedResource{path, OrphanedGrant, token})
	d.LockDelay = g.terms().delay
	d.MayRevoke = s.of.May(authz.Force, path) || left && creator == s.principal
	holder, lives := cow.Get(&s.view.sessions, g.session)
	if !lives {
		return d
	}
	lr := lockReader{state: s.view.state}
	if awaited, nested := lr.awaitedBy(holder, g.owner); s.Reads(awaited) {
		d.WaitsFor, d.NestedSessionWaits = awaited, nested
	}
	if holder.lease != nil {
		d.Key = holder.isKey()
		d.Final = holder.lost != 0
		for _, other := range lr.grantsOf(holder) {
			d.Final = d.Final || other.terms().revocation != 0
		}
	}
	return d
}
