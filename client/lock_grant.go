package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/testprobe"
)

// held is the session's record of a grant, shared by all of the owner's acquisitions. Guarded by Session.mu.
type held struct {
	// session, path and owner never change and can be read without Session.mu. A conversion replaces info.
	session *Session
	path    string
	owner   OwnerID
	info    GrantInfo
	// handles are this process's unreleased acquisitions.
	handles []*Grant
	// capped is set if the grant has a hold limit. In that case, hold is the period until the limit, and
	// holdKnown is false until the server has reported the remaining time.
	capped, holdKnown bool
	hold              validity.Span
	// endCause is set once the grant is permanently invalid.
	endCause error
	// endsOnJeopardy is set if the grant is permanently lost as soon as it becomes invalid. Otherwise it
	// enters jeopardy and may recover.
	endsOnJeopardy bool
	// margin is the stop margin timer. It starts when the grant is lost, and again when it is revoked.
	margin clockwork.Timer
	// extensions counts pending Extend requests.
	extensions int
	// reentries counts the running Acquire calls that will share the grant.
	reentries int
	// revoked is set once a revocation has invalidated the grant.
	revoked bool
	// revocation identifies the pending revocation, or is 0 if there is none.
	revocation uint64
	// revoker is the operator who revoked the grant, nil if unknown.
	revoker *Revoker
	// converting is set while a conversion is pending.
	converting bool
	ctx        context.Context
	cancel     context.CancelCauseFunc
}

// remainingLocked returns how much longer the grant is valid.
func (h *held) remainingLocked(now validity.Reading) time.Duration {
	s := h.session
	if s.cause != nil || s.ending || h.endCause != nil || !h.holdKnown {
		return 0
	}
	left := s.lifetime.grantSpan.Remaining(now)
	if !h.capped {
		return left
	}
	return min(left, h.hold.Remaining(now))
}

// setHold records that the hold limit is reached at from plus remaining. from must not be later than
// the time at which the server measured remaining.
func (h *held) setHold(from validity.Reading, remaining time.Duration) {
	h.hold, h.holdKnown = h.holdSpan(from, remaining), true
}

// holdQuery fetches the time left until the hold limit for a lock that was granted after a wait. The
// grant event is not enough, because its delivery delay is unknown.
type holdQuery struct {
	call
	held *held
}

func (h *held) askForHoldLocked() {
	testprobe.Reached(testprobe.ClientAskedWhatRemains)
	s, q := h.session, &holdQuery{held: h}
	q.handler = q
	q.session = s
	q.timed = true
	q.frame.Body = &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
		Session: uint64(s.id), Owner: uint64(h.owner), Path: h.path, Token: uint64(h.info.Token), ForHoldTime: true,
	}}
	s.link.submit(&q.call)
}

// responded implements handler. A grant that has already ended is reported by a separate event.
func (q *holdQuery) responded(_ *call, f *lockstepv1.NodeFrame, _ error) {
	s, h := q.session, q.held
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := f.GetValidated(); v.GetHeld() && !h.holdKnown {
		h.setHold(q.first, time.Duration(v.GetHoldRemainingNs()))
		s.wakeLocked()
	}
}

// overdue implements handler. The query never times out, because the grant cannot become valid without it.
func (q *holdQuery) overdue(*call) bool { return false }

// contextLocked returns the grant's context. It creates a new one if the grant has become valid
// again.
func (h *held) contextLocked(now validity.Reading) context.Context {
	valid := h.remainingLocked(now) > 0
	if h.ctx == nil || valid && h.ctx.Err() != nil {
		h.ctx, h.cancel = context.WithCancelCause(context.Background())
		h.session.grants.watched[h] = struct{}{}
	}
	if valid {
		h.session.armLocked(now)
	} else {
		h.invalidateLocked(h.checkLocked(now))
	}
	return h.ctx
}

// invalidateLocked cancels the grant's context.
func (h *held) invalidateLocked(why error) {
	delete(h.session.grants.watched, h)
	if h.cancel != nil {
		h.cancel(why)
	}
}

// loseLocked removes an ended grant from the session and permanently invalidates it.
func (h *held) loseLocked(why error) {
	h.session.grants.remove(h)
	h.endValidityLocked(why)
}

// endedLocked handles a grant-ended event. by is non-nil only if an operator ended the grant immediately.
func (h *held) endedLocked(reason EndReason, by *Revoker) {
	h.revoker = cmp.Or(by, h.revoker)
	why := h.lost(reason.String() + h.by())
	if reason == EndRevoked || reason == EndBroken || reason == EndWounded {
		why.Reason = ReasonRevoked
	}
	h.loseLocked(why)
}

// unknown returns the error for a grant that ended without the client seeing the event.
func (h *held) unknown() *Error { return h.lost("the grant no longer exists on the server") }

// by returns a " by OPERATOR" suffix for error messages, or "" if the revoker is unknown.
func (h *held) by() string {
	if h.revoker == nil {
		return ""
	}
	return " by " + h.revoker.String()
}

func (h *held) lost(detail string) *Error {
	return &Error{Op: "hold", Path: h.path, Err: ErrLost, Detail: detail}
}

// grantSet holds a session's grants as of the last applied event. Guarded by Session.mu.
type grantSet struct {
	byLock map[ownedLock]*held
	// watched holds the grants whose expiry must be monitored because a context or nested request depends on them.
	watched map[*held]struct{}
	// users counts each owner's running Acquire calls and attached handles.
	users ownerCounts
	// inFlight counts each owner's pending acquires and releases.
	inFlight ownerCounts
}

// ownedLock identifies a grant. An owner has at most one grant per lock at a time.
type ownedLock struct {
	owner OwnerID
	path  string
}

func newGrantSet() grantSet {
	return grantSet{byLock: make(map[ownedLock]*held), watched: make(map[*held]struct{}), users: ownerCounts{}, inFlight: ownerCounts{}}
}

// at returns an owner's grant on a lock, or nil.
func (g *grantSet) at(owner OwnerID, path string) *held { return g.byLock[ownedLock{owner, path}] }

// find returns the grant with the given current or former token, or nil if it has ended.
func (g *grantSet) find(owner OwnerID, path string, token Token) *held {
	if h := g.at(owner, path); h != nil && h.info.holding() <= token && token <= h.info.Token {
		return h
	}
	return nil
}

// has reports whether h is still in the set and has not been replaced.
func (g *grantSet) has(h *held) bool { return g.at(h.owner, h.path) == h }

func (g *grantSet) remove(h *held) {
	if g.has(h) {
		delete(g.byLock, ownedLock{h.owner, h.path})
	}
}

// adopt adds a grant to the set, or updates the existing entry after a conversion.
func (g *grantSet) adopt(s *Session, info GrantInfo) *held {
	h := g.at(info.Owner, info.Path)
	if h != nil && h.info.holding() == info.holding() {
		if info.Token > h.info.Token { // otherwise keep the mode, which a pending conversion may have downgraded
			h.info = info
		}
		return h
	}
	if h != nil {
		h.loseLocked(h.unknown())
	}
	h = &held{session: s, path: info.Path, owner: info.Owner, info: info, capped: info.ExpiresAt != 0, holdKnown: info.ExpiresAt == 0}
	h.endsOnJeopardy = s.isDefault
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
