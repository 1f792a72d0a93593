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
	// over is when the log ended the grant, revoked when its revocation began; 0 means that it did
	// not.
	over, revoked time.Duration
	timed         bool
	// session and owner hold the grant of the lock at path.
	session, owner uint64
	path           string
	// revocation is the number of the last revocation. letGo is when the client reported that it
	// had released the grant because of it; 0 means that it has not.
	revocation uint64
	letGo      time.Duration
	// holds records until when clients rely on the hold, by client. A client with two answers
	// relies on the one that ends first by its own clock, which may be set in between.
	holds map[string][]keptHold
	// extended is when a client last learned that its extension has moved the end of the hold. lapsed means that the hold
	// may have run out before, by that client's clocks.
	extended time.Duration
	lapsed   bool
	// had is when a worker got the grant in this tenancy. releasing holds the workers that have
	// begun to release it, and yields how long they take to release it after a revocation.
	had       map[string]time.Duration
	releasing map[string]bool
	yields    map[string]time.Duration
}

// keptHold is what a client relies on because of a response that names the log time until as the end of a hold.
type keptHold struct {
	validity
	until time.Duration
}

// origin returns the first token of a grant.
func (k *keeping) origin(token uint64) uint64 { return cmp.Or(k.origins[token], token) }

func (k *keeping) grant(token uint64) *keptGrant {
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

// wholeOf returns a worker's name without the suffix that distinguishes locks released together.
func wholeOf(worker string) string {
	if i := strings.LastIndexByte(worker, '.'); i >= 0 {
		return worker[:i]
	}
	return worker
}

// responded records what a client was told about its remaining holds.
func (k *keeping) responded(l history.Line, e history.Response) {
	q := k.asked[callName{e.Client, e.Call}]
	note := func(g history.Grant, remaining time.Duration) {
		if g.Until == 0 {
			return
		}
		v := validity{seq: q.seq, known: l.At, sent: q.at, length: time.Duration(float64(remaining) * k.share)}
		kept := k.grant(g.Token)
		if q.kind == history.CommandExtend {
			k.extended(kept, e.Client, v, g.Until)
		}
		kept.holds[e.Client] = append(kept.holds[e.Client], keptHold{v, g.Until})
	}
	if r := e.Result; r.Kind == history.ResultOpened {
		k.life(r.Session).minValidity = r.TTL - r.Grace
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

// extended drops the earlier ends of a hold. From the response v to its extension on, a client must rely on the new end.
func (k *keeping) extended(g *keptGrant, client string, v validity, until time.Duration) {
	g.holds[client] = slices.DeleteFunc(g.holds[client], func(old keptHold) bool {
		if old.until < until {
			g.extended, g.lapsed = v.known, g.lapsed || k.left(client, old.validity, v.known) <= k.lag
		}
		return old.until < until
	})
}

// says checks a response to the question whether a grant is held.
func (k *keeping) says(l history.Line, e history.Valid) {
	s := k.tenants[tenant{e.Client, e.Session}]
	g := k.grant(e.Token)
	worker := e.Worker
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
			"%s: the context of token %d has ended in %s, although the grant was valid all the time, and is for %v more",
			e.Path, e.Token, e.Worker, left)
	case e.For < left-k.lag:
		k.broke([]uint64{v.seq, l.Seq}, "%s: %s holds token %d valid for %v at %v, and must for %v: what it sent at %v lasts for %v",
			e.Path, e.Worker, e.Token, e.For, l.At, left, v.sent, v.length)
	}
}

// exempt reports whether a client may consider a grant lost although its session keeps it valid.
// That is so if the client released it because of a revocation, or learns late that the grant was
// invalid for a while.
func (k *keeping) exempt(l history.Line, e history.Valid, s *keptSession, g *keptGrant, worker string) bool {
	if e.Ended && (g.lapsed || s.lapsed >= g.had[worker]-k.lag) {
		return true
	}
	if g.revoked == 0 {
		return false
	}
	yield := time.Duration(float64(g.yields[worker]) / k.rate)
	return l.At >= g.revoked+yield-k.lag || s.lapsed >= g.revoked
}
