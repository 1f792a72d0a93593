package client

import (
	"cmp"
	"slices"
)

// grantSet holds the grants that a session has at the position up to which it has seen its events. Guarded by Session.mu.
type grantSet struct {
	byLock map[ownedLock]*held
	// watched holds the grants whose context is yet to be cancelled.
	watched map[*held]struct{}
}

// ownedLock identifies a grant at one position: an owner never has two grants on a lock.
type ownedLock struct {
	owner OwnerID
	path  string
}

func newGrantSet() grantSet {
	return grantSet{byLock: make(map[ownedLock]*held), watched: make(map[*held]struct{})}
}

// at returns an owner's grant on a lock, or nil.
func (g *grantSet) at(owner OwnerID, path string) *held { return g.byLock[ownedLock{owner, path}] }

// find returns the grant that has or had a token, or nil if it has ended.
func (g *grantSet) find(owner OwnerID, path string, token Token) *held {
	if h := g.at(owner, path); h != nil && h.info.holding() <= token && token <= h.info.Token {
		return h
	}
	return nil
}

// has reports whether h has not been removed. Another grant may have taken its place.
func (g *grantSet) has(h *held) bool { return g.at(h.owner, h.path) == h }

func (g *grantSet) remove(h *held) {
	if g.has(h) {
		delete(g.byLock, ownedLock{h.owner, h.path})
	}
}

// adopt records that the session has a grant. The grant may be new, known, or converted from a known one.
func (g *grantSet) adopt(s *Session, info GrantInfo) *held {
	h := g.at(info.Owner, info.Path)
	if h != nil && h.info.holding() == info.holding() {
		if info.Token > h.info.Token { // otherwise a conversion that is in progress may have reduced the mode
			h.info = info
		}
		return h
	}
	if h != nil {
		h.loseLocked(h.unknown())
	}
	h = &held{session: s, path: info.Path, owner: info.Owner, info: info, capped: info.Until != 0, holdKnown: info.Until == 0}
	g.byLock[ownedLock{h.owner, h.path}] = h
	return h
}

// acquisitions returns the unreleased acquisitions of valid and recoverable grants, ordered by token.
func (g *grantSet) acquisitions() []*Grant {
	var all []*Grant
	for _, h := range g.byLock {
		if h.endCause == nil {
			all = append(all, h.handles...)
		}
	}
	slices.SortStableFunc(all, func(a, b *Grant) int { return cmp.Compare(a.held.info.Token, b.held.info.Token) })
	return all
}
