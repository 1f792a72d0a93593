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

// grantRecord is the session's record of a grant, shared by all of the owner's acquisitions.
// Guarded by Session.mu.
type grantRecord struct {
	// session, path and owner never change and can be read without Session.mu. A conversion replaces info.
	session *Session
	path    string
	owner   OwnerID
	info    GrantInfo
	// handles are this process's unreleased acquisitions.
	handles []*Grant
	// If hasHoldLimit is set, holdValidity is the period until the limit, and isHoldTimeKnown is false
	// until the server has reported the remaining time.
	hasHoldLimit, isHoldTimeKnown bool
	holdValidity                  validity.Span
	// endCause is set once the grant is permanently invalid.
	endCause error
	// endsOnJeopardy is set if the grant is permanently lost as soon as it becomes invalid. Otherwise it
	// enters jeopardy and may recover.
	endsOnJeopardy bool
	// hasWarnedOfKeptLock is set once the client has logged that it keeps the grant beyond its stop margin.
	hasWarnedOfKeptLock bool
	// stopMarginTimer starts when the grant is lost, and sets hasStopMarginEnded.
	stopMarginTimer    clockwork.Timer
	hasStopMarginEnded bool
	pendingExtendCount int
	// pendingReentryCount counts the running Acquire calls that will share the grant.
	pendingReentryCount int
	// revoked is set once a revocation has invalidated the grant.
	revoked bool
	// revocationID identifies the pending revocation, or is 0 if there is none.
	revocationID uint64
	// revoker is the operator who revoked the grant, nil if unknown.
	revoker      *Revoker
	isConverting bool
	ctx          context.Context
	cancel       context.CancelCauseFunc
}

func (h *grantRecord) validForLocked(now validity.ClockReading) time.Duration {
	s := h.session
	if s.endCause != nil || s.isEnding || h.endCause != nil || !h.isHoldTimeKnown {
		return 0
	}
	left := s.validity.grantSpan.Remaining(now)
	if !h.hasHoldLimit {
		return left
	}
	return min(left, h.holdValidity.Remaining(now))
}

// setHoldLimit records that the hold limit is reached at from plus remaining. from must not be later than
// the time at which the server measured remaining.
func (h *grantRecord) setHoldLimit(from validity.ClockReading, remaining time.Duration) {
	h.holdValidity, h.isHoldTimeKnown = h.usableHoldSpan(from, remaining), true
}

// holdTimeQuery fetches the time left until the hold limit for a lock that was granted after a wait. The
// grant event is not enough, because its delivery delay is unknown.
type holdTimeQuery struct {
	rpcCall
	grantRecord *grantRecord
}

func (h *grantRecord) queryHoldTimeLocked() {
	testprobe.Reached(testprobe.ClientQueriedRemainingHoldTime)
	s, q := h.session, &holdTimeQuery{grantRecord: h}
	q.handler = q
	q.session = s
	q.tracksSendTime = true
	q.frame.Body = &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
		Session: uint64(s.id), Owner: uint64(h.owner), Path: h.path, Token: uint64(h.info.Token), ForHoldTime: true,
	}}
	s.link.submit(&q.rpcCall)
}

// onResponse implements responseHandler. A grant that has already ended is reported by a separate event.
func (q *holdTimeQuery) onResponse(_ *rpcCall, f *lockstepv1.NodeFrame, _ error) {
	s, h := q.session, q.grantRecord
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := f.GetValidated(); v.GetHeld() && !h.isHoldTimeKnown {
		h.setHoldLimit(q.firstSentAt, time.Duration(v.GetHoldRemainingNs()))
		s.signalChangeLocked()
	}
}

// onTimeout implements responseHandler. The query never times out, because the grant cannot become
// valid without it.
func (q *holdTimeQuery) onTimeout(*rpcCall) bool { return false }

// contextLocked returns the grant's context. It creates a new one if the grant has become valid
// again.
func (h *grantRecord) contextLocked(now validity.ClockReading) context.Context {
	valid := h.validForLocked(now) > 0
	if h.ctx == nil || valid && h.ctx.Err() != nil {
		h.ctx, h.cancel = context.WithCancelCause(context.Background())
		h.session.grants.monitorExpiry(h)
	}
	if valid {
		h.armTimerIfMonitoredLocked(now)
	} else {
		h.cancelContextLocked(h.checkValidLocked(now))
	}
	return h.ctx
}

// armTimerIfMonitoredLocked ensures that the session notices when a monitored grant becomes invalid.
func (h *grantRecord) armTimerIfMonitoredLocked(now validity.ClockReading) {
	if _, isMonitored := h.session.grants.monitoredForExpiry[h]; isMonitored {
		h.session.armValidityTimerLocked(now, h.validForLocked(now))
	}
}

func (h *grantRecord) cancelContextLocked(cause error) {
	delete(h.session.grants.monitoredForExpiry, h)
	delete(h.session.grants.monitoredWithHoldLimit, h)
	if h.cancel != nil {
		h.cancel(cause)
	}
}

// removeAsLostLocked removes an ended grant from the session and permanently invalidates it.
func (h *grantRecord) removeAsLostLocked(cause error) {
	h.session.grants.remove(h)
	h.markLostLocked(cause)
	h.giveUpUnusedHandlesLocked() // its stop margin may have ended earlier
}

// onEndedLocked handles a grant-ended event. by is non-nil only if an operator ended the grant immediately.
func (h *grantRecord) onEndedLocked(reason EndReason, by *Revoker) {
	h.revoker = cmp.Or(by, h.revoker)
	cause := h.newLostError(reason.String() + h.revokerSuffix())
	if reason == EndRevoked || reason == EndBroken || reason == EndWounded {
		cause.Reason = ReasonRevoked
	}
	h.removeAsLostLocked(cause)
}

// newGrantGoneError returns the error for a grant that ended without the client seeing the event.
func (h *grantRecord) newGrantGoneError() *Error {
	return h.newLostError("the grant no longer exists on the server")
}

// revokerSuffix returns a " by OPERATOR" suffix for error messages, or "" if the revoker is unknown.
func (h *grantRecord) revokerSuffix() string {
	if h.revoker == nil {
		return ""
	}
	return " by " + h.revoker.String()
}

func (h *grantRecord) newLostError(detail string) *Error {
	return &Error{Op: "hold", Path: h.path, Err: ErrLost, Detail: detail}
}

// grantSet holds a session's grants as of the last applied event. Guarded by Session.mu.
type grantSet struct {
	byLock map[grantKey]*grantRecord
	// monitoredForExpiry holds the grants whose expiry must be monitored because a context or nested
	// request depends on them.
	monitoredForExpiry map[*grantRecord]struct{}
	// monitoredWithHoldLimit is the subset that can expire individually. The others all expire together.
	monitoredWithHoldLimit map[*grantRecord]struct{}
	// awaitingCollection holds the lost grants that the next forced garbage collection checks, and
	// collected holds those that a later collection found dropped.
	awaitingCollection, collected []*grantRecord
	// refCountsByOwner counts each owner's running Acquire calls and attached handles.
	refCountsByOwner ownerCounts
	// pendingRequestsByOwner counts each owner's pending acquires and releases.
	pendingRequestsByOwner ownerCounts
}

// grantKey identifies a grant. An owner has at most one grant per lock at a time.
type grantKey struct {
	owner OwnerID
	path  string
}

func newGrantSet() grantSet {
	return grantSet{
		byLock: make(map[grantKey]*grantRecord), refCountsByOwner: ownerCounts{}, pendingRequestsByOwner: ownerCounts{},
		monitoredForExpiry: make(map[*grantRecord]struct{}), monitoredWithHoldLimit: make(map[*grantRecord]struct{}),
	}
}

func (g *grantSet) monitorExpiry(h *grantRecord) {
	g.monitoredForExpiry[h] = struct{}{}
	if h.hasHoldLimit {
		g.monitoredWithHoldLimit[h] = struct{}{}
	}
}

// get returns an owner's grant on a lock, or nil.
func (g *grantSet) get(owner OwnerID, path string) *grantRecord {
	return g.byLock[grantKey{owner, path}]
}

// findByToken returns the grant with the given current or former token, or nil if it has ended.
func (g *grantSet) findByToken(owner OwnerID, path string, token Token) *grantRecord {
	if h := g.get(owner, path); h != nil && h.info.firstToken() <= token && token <= h.info.Token {
		return h
	}
	return nil
}

// has reports whether h is still in the set and has not been replaced.
func (g *grantSet) has(h *grantRecord) bool { return g.get(h.owner, h.path) == h }

func (g *grantSet) remove(h *grantRecord) {
	if g.has(h) {
		delete(g.byLock, grantKey{h.owner, h.path})
	}
}

// addOrUpdate adds a grant to the set, or updates the existing entry after a conversion.
func (g *grantSet) addOrUpdate(s *Session, info GrantInfo) *grantRecord {
	h := g.get(info.Owner, info.Path)
	if h != nil && h.info.firstToken() == info.firstToken() {
		if info.Token > h.info.Token { // otherwise keep the mode, which a pending conversion may have downgraded
			h.info = info
		}
		return h
	}
	if h != nil {
		h.removeAsLostLocked(h.newGrantGoneError())
	}
	h = &grantRecord{
		session: s, path: info.Path, owner: info.Owner, info: info, hasHoldLimit: info.ExpiresAt != 0, isHoldTimeKnown: info.ExpiresAt == 0,
	}
	h.endsOnJeopardy = s.isDefault
	g.byLock[grantKey{h.owner, h.path}] = h
	return h
}

// allHandles returns the unreleased acquisitions of valid and recoverable grants, ordered by token.
func (g *grantSet) allHandles() []*Grant {
	var all []*Grant
	for _, h := range g.byLock {
		if h.endCause == nil {
			all = append(all, h.handles...)
		}
	}
	slices.SortStableFunc(all, func(a, b *Grant) int { return cmp.Compare(a.grantRecord.info.Token, b.grantRecord.info.Token) })
	return all
}
