package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// promises tracks the longest validity that each holder could have been given. A restore must keep
// grants that long, because they may have been renewed after the backup. This needs an explicit check
// because simulated restores do not lose entries.
type promises struct {
	now  time.Duration
	ttls map[uint64]time.Duration
	// holders maps tokens to session or lease IDs. longest is the longest hold limit that each lease has had.
	holders map[uint64]uint64
	longest map[uint64]time.Duration
}

func newPromises() *promises {
	return &promises{
		ttls: map[uint64]time.Duration{}, holders: map[uint64]uint64{}, longest: map[uint64]time.Duration{},
	}
}

func (p *promises) entry(e history.Entry) {
	p.now = max(p.now, e.Time)
	for _, r := range e.Results {
		if r.Kind == history.ResultOpened {
			p.ttls[r.Session] = r.TTL
		}
	}
	for _, c := range e.Changes {
		switch c.Kind { //nolint:exhaustive // other changes do not affect holds
		case history.ChangeGranted, history.ChangeExtended, history.ChangeConverted:
			delete(p.holders, c.PreviousToken)
			p.holders[c.Token] = c.Session
			p.longest[c.Session] = max(p.longest[c.Session], c.ExpiresAt-p.now)
		case history.ChangeGrantEnded, history.ChangeOrphaned:
			delete(p.holders, c.Token)
		}
	}
}

// epoch returns the earliest time at which each grant may expire after a restore, keyed by token.
func (p *promises) epoch(e history.Epoch) map[uint64]time.Duration {
	kept := map[uint64]time.Duration{}
	for token, holder := range p.holders {
		if ttl, isSession := p.ttls[holder]; isSession {
			kept[token] = p.now + ttl
		} else {
			kept[token] = p.now + max(p.longest[holder], e.MinLeaseHold)
		}
	}
	return kept
}

// epoch updates the deadlines after a restore. It assumes the worst case, in which every session and
// hold limit was renewed just before the old cluster stopped.
func (t *times) epoch(l history.Line, ttls, kept map[uint64]time.Duration) {
	for session, ttl := range ttls {
		if t.alive[session].expired == 0 {
			t.alive[session] = ackRecord{seq: l.Seq, sending: l.At, ttl: ttl}
		}
	}
	for token, until := range kept {
		if d, timed := t.until[token]; timed && d.at < until {
			t.until[token] = deadline{l.Seq, until}
		}
	}
}
