package serving

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/linearizability/history"
)

var (
	// A grant is valid for at most the TTL minus the grace period after an acknowledged heartbeat was
	// sent. The client must have received all events through the position in the response, and the grant
	// must still exist at that position. It must not be revoked there, unless its holder may yield.
	ruleValidityRequiresHeartbeat = newRule("ValidityRequiresHeartbeat")
	// A grant with a hold limit is valid for at most 98% of its reported remaining time, measured from when the request was first sent.
	ruleHoldLimitCountsFromRequest = newRule("HoldLimitCountsFromRequest")
	// A client stops relying on a grant before it releases or downgrades it, responds to a revocation,
	// or closes the session.
	ruleGrantInvalidatedBeforeRelease = newRule("GrantInvalidatedBeforeRelease")
)

// validityTracker tracks the responses that extend a client's grants and the requests that release them.
type validityTracker struct {
	renewals      []sessionRenewal
	holdDeadlines map[*loggedGrant]bootTime
	// These record when the client first released a grant, responded to a revocation, or closed the
	// session.
	releasedAtByGrant map[*loggedGrant]bootTime
	revocationAckedAt map[uint64]bootTime
	sessionClosedAt   bootTime
	// conversionsByToken holds the most recent Convert request for each fencing token.
	conversionsByToken map[uint64]*requestAttempt
}

func newValidityTracker() validityTracker {
	return validityTracker{
		holdDeadlines: map[*loggedGrant]bootTime{}, releasedAtByGrant: map[*loggedGrant]bootTime{},
		revocationAckedAt: map[uint64]bootTime{}, conversionsByToken: map[uint64]*requestAttempt{},
	}
}

// sessionRenewal records a successful heartbeat or OpenSession request, either of which starts a validity period.
type sessionRenewal struct {
	sentAt          bootTime
	validFor        time.Duration
	grantsChangedAt engine.Position
}

type ttlAndGraceGetter interface {
	GetTtlNs() int64
	GetGraceNs() int64
}

func (v *validityTracker) recordRenewal(sentAt bootTime, t ttlAndGraceGetter, grantsChanged engine.Position) {
	v.renewals = append(v.renewals, sessionRenewal{sentAt, time.Duration(t.GetTtlNs() - t.GetGraceNs()), grantsChanged})
}

// subtractDriftMargin shortens d to allow for two clocks that each drift by up to 1%.
func subtractDriftMargin(d time.Duration) time.Duration { return d - d/50 }

func (cs *clientSession) recordHoldDeadline(reported *lockstepv1.Grant, sentAt bootTime, remaining int64) {
	if g := cs.log.grantsByToken[reported.GetToken()]; g != nil && g.hasHoldLimit {
		cs.holdDeadlines[g] = max(cs.holdDeadlines[g], sentAt+subtractDriftMargin(time.Duration(remaining)))
	}
}

func (cs *clientSession) recordReleases(a *requestAttempt) {
	switch body := frameBody(a.frame).(type) {
	case *lockstepv1.Release:
		g := cs.log.grantsByToken[body.GetToken()]
		cs.releasedAtByGrant[g] = cmp.Or(cs.releasedAtByGrant[g], a.sentAt)
	case *lockstepv1.AckRevocation:
		cs.revocationAckedAt[body.GetRevocationNumber()] = cmp.Or(cs.revocationAckedAt[body.GetRevocationNumber()], a.sentAt)
	case *lockstepv1.EndSession:
		cs.sessionClosedAt = cmp.Or(cs.sessionClosedAt, a.sentAt)
	case *lockstepv1.Convert:
		if !cs.completedSequences[a.sequence] {
			cs.conversionsByToken[body.GetToken()] = a
		}
	}
}

// checkValidityClaim checks that a client is entitled to treat a grant as valid for as long as it claims.
func (cs *clientSession) checkValidityClaim(v history.ValidityCheck) {
	g, now := cs.log.grantsByToken[v.Token], cs.now()
	if g == nil {
		return // the reference-model oracle reports unknown tokens
	}
	// Events with the same timestamp may have happened in either order.
	isPast := func(when bootTime) bool { return when != 0 && when < now }
	// Without a yield callback, a grant is lost as soon as the client learns of its revocation.
	mayYield := cs.yieldingLocks[sessionLock{v.Session, v.Path}] || cs.yieldingLocks[sessionLock{0, v.Path}]
	isLostAsOf := func(pos engine.Position) bool { return g.hasEndedAsOf(pos) || !mayYield && g.isRevokedAsOf(pos) }
	cs.require(ruleClientGrantsMatchLog, g.issuePosition.Compare(cs.grantUpdatePosition) <= 0,
		"%s relies on token %d from %v, but received events only through %v",
		cs.name, v.Token, g.issuePosition, cs.grantUpdatePosition)
	cs.require(ruleClientGrantsMatchLog, !isPast(cs.seenPositionUpdatedAt) ||
		!isLostAsOf(cs.maxSeenPosition), "%s relies on token %d, which ended or was revoked at %v, and has seen %v",
		cs.name, v.Token, cmp.Or(g.endPosition, g.revocationPosition), cs.maxSeenPosition)

	checkedAt := cmp.Or(v.BootTime, now)
	var validUntil bootTime
	for _, r := range cs.renewals {
		if r.grantsChangedAt.Compare(cs.grantUpdatePosition) <= 0 && !isLostAsOf(r.grantsChangedAt) {
			validUntil = max(validUntil, r.sentAt+r.validFor)
		}
	}
	cs.require(ruleValidityRequiresHeartbeat, v.ValidFor <= validUntil-checkedAt,
		"%s relies on token %d for %v, but its heartbeats allow only %v",
		cs.name, v.Token, v.ValidFor, validUntil-checkedAt)
	if g.hasHoldLimit {
		cs.require(ruleHoldLimitCountsFromRequest, v.ValidFor <= cs.holdDeadlines[g]-checkedAt,
			"%s relies on token %d for %v, but its hold allows only %v",
			cs.name, v.Token, v.ValidFor, cs.holdDeadlines[g]-checkedAt)
	}

	isReleased := isPast(cs.sessionClosedAt) || isPast(cs.revocationAckedAt[g.firstRevocationID]) ||
		isPast(cs.releasedAtByGrant[g]) && !g.wasReentered
	if c := cs.conversionsByToken[v.Token]; c != nil && isPast(c.sentAt) && v.Mode == history.Exclusive {
		isReleased = isReleased || c.frame.GetConvert().GetMode() != lockstepv1.Mode_MODE_EXCLUSIVE
	}
	cs.require(ruleGrantInvalidatedBeforeRelease, !isReleased, "%s relies on token %d after sending a request to release it", cs.name, v.Token)
}
