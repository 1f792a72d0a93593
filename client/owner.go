package client

import (
	"errors"
	"fmt"
	"sync"
)

// ownerSlot lends a handle's owner to one request at a time, and to the resulting grant. Concurrent requests get new
// owners, so that the users of a handle exclude each other. The owner stays the same from one request to the next,
// because deadlock schemes compare its age.
type ownerSlot struct {
	owner OwnerID
	// shared is set if WithOwner chose the owner, which all requests then share.
	shared bool

	// mu may be held while Session.mu is taken, not the other way round.
	mu sync.Mutex
	// asking is set while a request of owner is in progress.
	asking bool
	// holds is what owner has acquired last, or nil.
	holds interface{ over() bool }
}

func (s *Session) newOwnerSlot(o *lockOptions) *ownerSlot {
	if last := s.cluster.lastOwner.Load(); uint64(o.owner) > last {
		o.wrong = fmt.Sprintf("the owner is %d: choose a number from 1 to %d, or one that this client has assigned",
			o.owner, firstAutomaticOwner-1)
	}
	if o.owner != 0 {
		return &ownerSlot{owner: o.owner, shared: true}
	}
	return &ownerSlot{owner: s.cluster.newOwner()}
}

// take returns the owner for a request. The caller must call settle with the outcome.
func (l *ownerSlot) take(s *Session) OwnerID {
	if l.shared {
		return l.owner
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.asking || l.holds != nil && !l.holds.over() {
		return s.cluster.newOwner()
	}
	l.asking, l.holds = true, nil
	return l.owner
}

// settle ends a request. After an unknown outcome the owner is never lent again.
func (l *ownerSlot) settle(owner OwnerID, got interface{ over() bool }, err error) {
	if l.shared || owner != l.owner {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asking = errors.Is(err, ErrOutcomeUnknown)
	if err == nil {
		l.holds = got
	}
}

// over reports whether this process has released or lost the grant.
func (g *Grant) over() bool {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.release != nil || g.held.endCause != nil
}

func (g *Grants) over() bool {
	for _, one := range g.grants {
		if !one.over() {
			return false
		}
	}
	return true
}
