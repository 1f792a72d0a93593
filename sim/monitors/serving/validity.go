package serving

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/linearizability/history"
)

var (
	// A grant is valid for at most the TTL less the grace period, from the sending of an acknowledged heartbeat. That heartbeat counts
	// only if the client has the events up to the position in its response, and the grant still existed there.
	validityNeedsAHeartbeat = newRule("ValidityNeedsAHeartbeat")
	// A hold is valid for at most 98 % of its remaining time, from the first sending of the request whose response states that time.
	holdsCountFromTheRequest = newRule("HoldsCountFromTheRequest")
	// A client stops relying on a grant before it sends the release, the downgrade, the response to a revocation, or the session's end.
	seenAfterValidity = newRule("SeenAfterValidity")
)

// validity holds the responses that allow a client to rely on its grants, and the requests by which it has given them up.
type validity struct {
	renewals []renewal
	// holds says until when it may rely on each hold.
	holds map[*grant]instant
	// released, revoked and ended say when it first released each grant, answered each revocation, and gave up the session.
	released map[*grant]instant
	revoked  map[uint64]instant
	ended    instant
	// conversions holds the last conversion of each token.
	conversions map[uint64]*attempt
}

func newValidity() validity {
	return validity{
		holds: map[*grant]instant{}, released: map[*grant]instant{}, revoked: map[uint64]instant{}, conversions: map[uint64]*attempt{},
	}
}

// renewal is an acknowledged heartbeat, or the opening of the session.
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

// reliable returns the part of a time that is certain although the rates of two clocks differ by 1 % from true time.
func reliable(d time.Duration) time.Duration { return d - d/50 }

func (t *tenant) learnHold(told *lockstepv1.Grant, asked instant, remaining int64) {
	if g := t.log.grants[told.GetToken()]; g != nil && g.timed {
		t.holds[g] = max(t.holds[g], asked+reliable(time.Duration(remaining)))
	}
}

// renounce records what a request gives up.
func (t *tenant) renounce(a *attempt) {
	switch body := bodyOf(a.frame).(type) {
	case *lockstepv1.Release:
		g := t.log.grants[body.GetToken()]
		t.released[g] = cmp.Or(t.released[g], a.sent)
	case *lockstepv1.RevocationSeen:
		t.revoked[body.GetNumber()] = cmp.Or(t.revoked[body.GetNumber()], a.sent)
	case *lockstepv1.EndSession:
		t.ended = cmp.Or(t.ended, a.sent)
	case *lockstepv1.Convert:
		if !t.responded[a.sequence] {
			t.conversions[body.GetToken()] = a
		}
	}
}

// reliesOn checks a client's statement that a grant is valid.
func (t *tenant) reliesOn(v history.Valid) {
	g, now := t.log.grants[v.Token], t.now()
	if g == nil {
		return // the reference-model oracle reports it
	}
	// The client may have made its statement before something else that it did at the same instant.
	past := func(at instant) bool { return at != 0 && at < now }
	t.require(viewIsOfTheLog, g.began.Compare(t.received) <= 0, "%s relies on token %d from %v, and has its events only up to %v",
		t.name, v.Token, g.began, t.received)
	t.require(viewIsOfTheLog, !past(t.seenAt) || !g.endedBy(t.seen), "%s relies on token %d, which ended at %v, and has seen %v",
		t.name, v.Token, g.ended, t.seen)

	asked := cmp.Or(v.Boot, now)
	var until instant
	for _, r := range t.renewals {
		if r.grantsChanged.Compare(t.received) <= 0 && !g.endedBy(r.grantsChanged) {
			until = max(until, r.sent+r.length)
		}
	}
	t.require(validityNeedsAHeartbeat, v.For <= until-asked, "%s relies on token %d for %v, and its heartbeats allow %v",
		t.name, v.Token, v.For, until-asked)
	if g.timed {
		t.require(holdsCountFromTheRequest, v.For <= t.holds[g]-asked, "%s relies on token %d for %v, and its hold allows %v",
			t.name, v.Token, v.For, t.holds[g]-asked)
	}

	givenUp := past(t.ended) || past(t.revoked[g.revocation]) || past(t.released[g]) && !g.reentered
	if c := t.conversions[v.Token]; c != nil && past(c.sent) && v.Mode == history.Exclusive {
		givenUp = givenUp || c.frame.GetConvert().GetMode() != lockstepv1.Mode_MODE_EXCLUSIVE
	}
	t.require(seenAfterValidity, !givenUp, "%s relies on token %d after it has sent the request that gives it up", t.name, v.Token)
}
