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
	// must still exist at that position.
	validityNeedsAHeartbeat = newRule("ValidityNeedsAHeartbeat")
	// A grant with a hold limit is valid for at most 98% of its reported remaining time, measured from when the request was first sent.
	holdsCountFromTheRequest = newRule("HoldsCountFromTheRequest")
	// A client stops relying on a grant before it releases or downgrades it, responds to a revocation,
	// or closes the session.
	seenAfterValidity = newRule("SeenAfterValidity")
)

// validity tracks the responses that extend a client's grants and the requests that release them.
type validity struct {
	renewals []renewal
	// holds stores the deadline of each grant that has a hold limit.
	holds map[*grant]instant
	// released, revoked and ended record when the client first released a grant, responded to a
	// revocation, or closed the session.
	released map[*grant]instant
	revoked  map[uint64]instant
	ended    instant
	// conversions holds the most recent Convert request for each fencing token.
	conversions map[uint64]*attempt
}

func newValidity() validity {
	return validity{
		holds: map[*grant]instant{}, released: map[*grant]instant{}, revoked: map[uint64]instant{}, conversions: map[uint64]*attempt{},
	}
}

// renewal records a successful heartbeat or OpenSession request, either of which starts a validity period.
type renewal struct {
	sent          instant
	length        time.Duration
	grantsChanged engine.Position
}

type terms interface {
	GetTtlNs() int64
	GetGraceNs() int64
}

func (v *validity) renew(sent instant, t terms, grantsChanged engine.Position) {
	v.renewals = append(v.renewals, renewal{sent, time.Duration(t.GetTtlNs() - t.GetGraceNs()), grantsChanged})
}

// reliable shortens d to allow for two clocks that each drift by up to 1%.
func reliable(d time.Duration) time.Duration { return d - d/50 }

func (t *clientSession) learnHold(told *lockstepv1.Grant, asked instant, remaining int64) {
	if g := t.log.grants[told.GetToken()]; g != nil && g.timed {
		t.holds[g] = max(t.holds[g], asked+reliable(time.Duration(remaining)))
	}
}

// recordReleases records the grants that a request releases.
func (t *clientSession) recordReleases(a *attempt) {
	switch body := bodyOf(a.frame).(type) {
	case *lockstepv1.Release:
		g := t.log.grants[body.GetToken()]
		t.released[g] = cmp.Or(t.released[g], a.sent)
	case *lockstepv1.AckRevocation:
		t.revoked[body.GetRevocationNumber()] = cmp.Or(t.revoked[body.GetRevocationNumber()], a.sent)
	case *lockstepv1.EndSession:
		t.ended = cmp.Or(t.ended, a.sent)
	case *lockstepv1.Convert:
		if !t.responded[a.sequence] {
			t.conversions[body.GetToken()] = a
		}
	}
}

// reliesOn checks that a client is entitled to treat a grant as valid for as long as it claims.
func (t *clientSession) reliesOn(v history.ValidityCheck) {
	g, now := t.log.grants[v.Token], t.now()
	if g == nil {
		return // the reference-model oracle reports unknown tokens
	}
	// Events with the same timestamp may have happened in either order.
	past := func(at instant) bool { return at != 0 && at < now }
	t.require(viewIsOfTheLog, g.began.Compare(t.received) <= 0, "%s relies on token %d from %v, but received events only through %v",
		t.name, v.Token, g.began, t.received)
	t.require(viewIsOfTheLog, !past(t.seenAt) || !g.endedBy(t.seen), "%s relies on token %d, which ended at %v, and has seen %v",
		t.name, v.Token, g.ended, t.seen)

	asked := cmp.Or(v.BootTime, now)
	var until instant
	for _, r := range t.renewals {
		if r.grantsChanged.Compare(t.received) <= 0 && !g.endedBy(r.grantsChanged) {
			until = max(until, r.sent+r.length)
		}
	}
	t.require(validityNeedsAHeartbeat, v.ValidFor <= until-asked, "%s relies on token %d for %v, but its heartbeats allow only %v",
		t.name, v.Token, v.ValidFor, until-asked)
	if g.timed {
		t.require(holdsCountFromTheRequest, v.ValidFor <= t.holds[g]-asked, "%s relies on token %d for %v, but its hold allows only %v",
			t.name, v.Token, v.ValidFor, t.holds[g]-asked)
	}

	givenUp := past(t.ended) || past(t.revoked[g.revocation]) || past(t.released[g]) && !g.reentered
	if c := t.conversions[v.Token]; c != nil && past(c.sent) && v.Mode == history.Exclusive {
		givenUp = givenUp || c.frame.GetConvert().GetMode() != lockstepv1.Mode_MODE_EXCLUSIVE
	}
	t.require(seenAfterValidity, !givenUp, "%s relies on token %d after sending a request to release it", t.name, v.Token)
}
