package oracle

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// keptGrant is a grant that clients must consider valid.
type keptGrant struct {
	// over is when the grant ended and revoked is when its revocation started, or 0 if that has not happened.
	over, revoked time.Duration
	timed         bool
	// session, owner and path identify the holder and the lock.
	session, owner uint64
	path           string
	// revocation is the ID of the latest revocation. letGo is when the client acknowledged it, or 0 if it has not.
	revocation uint64
	letGo      time.Duration
	// lastValid is when the application last found the grant valid.
	lastValid time.Duration
	// holds lists the hold limit deadlines reported to each client. A client uses whichever is earliest on its clock, which may jump
	// between responses.
	holds map[string][]keptHold
	// extended is when a client last received a successful extension. lapsed is set if the hold limit may already have expired on the
	// client's clock.
	extended time.Duration
	lapsed   bool
	// These maps are keyed by worker. They record when each worker received the grant, whether it has
	// started releasing the grant, and how long it waits before releasing after a revocation.
	had       map[string]time.Duration
	releasing map[string]bool
	yields    map[string]time.Duration
}

// keptHold pairs a grant's client-side validity period with the log time at which its hold limit expires.
type keptHold struct {
	validity
	until time.Duration
}

// origin returns the token that a grant had before any conversions.
func (k *validityTracker) origin(token uint64) uint64 { return cmp.Or(k.origins[token], token) }

func (k *validityTracker) grant(token uint64) *keptGrant {
	token = k.origin(token)
	g := k.grants[token]
	if g == nil {
		g = &keptGrant{
			holds: map[string][]keptHold{}, had: map[string]time.Duration{}, releasing: map[string]bool{}, yields: map[string]time.Duration{},
		}
		k.grants[token] = g
	}
	return g
}

// wholeOf strips the per-lock suffix that is added to a worker's name in a multi-lock release.
func wholeOf(worker string) string {
	if i := strings.LastIndexByte(worker, '.'); i >= 0 {
		return worker[:i]
	}
	return worker
}

// responded records the hold limit deadlines that a response reports to a client.
func (k *validityTracker) responded(l history.Line, e history.Response) {
	q := k.asked[callName{e.Client, e.Call}]
	note := func(g history.Grant, remaining time.Duration) {
		if g.ExpiresAt == 0 {
			return
		}
		v := validity{seq: q.seq, known: l.At, sent: q.at, length: time.Duration(float64(remaining) * k.share)}
		kept := k.grant(g.Token)
		if q.kind == history.CommandExtend {
			k.extended(kept, e.Client, v, g.ExpiresAt)
		}
		kept.holds[e.Client] = append(kept.holds[e.Client], keptHold{v, g.ExpiresAt})
	}
	if r := e.Result; r.Kind == history.ResultOpened {
		s := k.life(r.Session)
		s.minValidity, s.stopMargin = r.TTL-r.Grace, r.Grace
	}
	if e.Result.Kind == history.ResultGranted {
		for _, g := range e.Result.Grants() {
			note(g, e.Result.HoldRemaining)
		}
	}
	if q.kind == history.CommandGetSession || q.forHold {
		for i, g := range e.View.Grants {
			note(g, e.View.Remaining[i])
		}
	}
}

// extended discards expiry times superseded by an extension.
func (k *validityTracker) extended(g *keptGrant, client string, v validity, until time.Duration) {
	g.holds[client] = slices.DeleteFunc(g.holds[client], func(old keptHold) bool {
		if old.until < until {
			g.extended, g.lapsed = v.known, g.lapsed || k.left(client, old.validity, v.known) <= k.lag
		}
		return old.until < until
	})
}

// onValid verifies the result of a client's validity check.
func (k *validityTracker) onValid(l history.Line, e history.ValidityCheck) {
	s := k.tenants[clientSession{e.Client, e.Session}]
	g := k.grant(e.Token)
	worker := e.Worker
	if e.Held {
		g.lastValid = l.At
	}
	if s == nil || !s.had || g.over != 0 || g.releasing[worker] {
		return
	}
	if _, known := g.had[worker]; !known {
		if !e.Held {
			return // no call has returned the grant to this worker
		}
		g.had[worker] = l.At
	}
	v, left := k.surely(e.Client, s.grants, l.At)
	if g.timed {
		if len(g.holds[e.Client]) == 0 || g.extended != 0 && l.At <= g.extended+k.lag {
			return // the client may not have processed the response yet
		}
		for _, hold := range g.holds[e.Client] {
			if rest := k.left(e.Client, hold.validity, l.At); rest < left {
				v, left = hold.validity, rest
			}
		}
	}
	if left <= k.lag || !e.Held && k.exempt(l, e, s, g, worker) {
		return
	}
	k.checked()
	switch {
	case e.Ended:
		k.broke([]uint64{v.seq, l.Seq},
			"%s: the context for token %d was canceled in %s, but the grant never lapsed and is valid for another %v",
			e.Path, e.Token, e.Worker, left)
	case e.ValidFor < left-k.lag:
		k.broke([]uint64{v.seq, l.Seq}, "%s: %s considers token %d valid for %v at %v, expected %v (request sent at %v, valid for %v)",
			e.Path, e.Worker, e.Token, e.ValidFor, l.At, left, v.sent, v.length)
	}
}

// exempt reports whether a client may treat a grant as lost while its session is valid. This is allowed if the
// grant was revoked, or if its validity lapsed earlier and the application is only being notified now.
func (k *validityTracker) exempt(l history.Line, e history.ValidityCheck, s *keptSession, g *keptGrant, worker string) bool {
	if e.Ended && (g.lapsed || s.lapsed >= g.had[worker]-k.lag) {
		return true
	}
	if g.revoked == 0 {
		return false
	}
	yield := time.Duration(float64(g.yields[worker]) / k.rate)
	return l.At >= g.revoked+yield-k.lag || s.lapsed >= g.revoked
}
