package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// letGo records a client's acknowledgment of a revocation.
func (k *validityTracker) letGo(l history.Line, e history.Request) {
	for _, g := range k.grants {
		if g.session == e.Command.Session && g.revocation == e.Command.RevocationNumber && g.letGo == 0 {
			g.letGo = l.At
			k.checkStopMargin(l, e.Client, g)
		}
	}
}

// checkStopMargin checks a revocation that the client acknowledges before the application has released
// the grant. The application may still be working, so a full stop margin must have elapsed.
func (k *validityTracker) checkStopMargin(l history.Line, client string, g *keptGrant) {
	s := k.tenants[clientSession{client, g.session}]
	if s == nil || !s.had || len(g.had) == 0 || len(g.releasing) > 0 {
		return
	}
	start := g.lastValid
	_, left := k.surely(client, s.grants, l.At)
	hasLapsed := left <= k.lag || s.lapsed > slices.Min(slices.Collect(maps.Values(g.had)))
	if !g.timed && !hasLapsed { // otherwise an earlier loss may have started the margin
		start = max(start, g.revoked)
	}
	k.checked()
	margin := k.life(g.session).stopMargin
	if waited := l.At - start; time.Duration(float64(waited)*k.rate) < margin-k.lag {
		k.broke([]uint64{l.Seq}, "%s: %s acknowledged a revocation after %v, but its work may run for the stop margin of %v",
			g.path, client, waited, margin)
	}
}

// checkRevokedAcquire checks an acquire that failed with ErrRevoked. The error is valid only if the client held
// the revoked grant at some point during the call. If it had already released the grant, it must retry
// until the server processes the release.
func (k *validityTracker) checkRevokedAcquire(begun, l history.Line, c history.Call) {
	var letGo time.Duration
	for _, g := range k.grants {
		switch {
		case g.session != c.Session || g.owner != c.Owner || g.path != c.Path:
		case g.letGo != 0 && g.letGo+k.lag < begun.At:
			letGo = max(letGo, g.letGo)
		case g.over == 0 || g.over+k.lag >= begun.At:
			return
		}
	}
	k.checked()
	if letGo != 0 {
		k.broke([]uint64{begun.Seq, l.Seq},
			"%s got ErrRevoked for %s, but had already released the revoked grant at %v", c.Worker, c.Path, letGo)
	}
}
