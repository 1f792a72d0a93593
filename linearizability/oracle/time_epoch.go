package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// promises follows for how long the holder of each grant could be promised its lock. A restore cannot know what happened after its
// backup, so it has to keep the grant for as long. Simulated restores lose no entry, and would otherwise never need that time.
type promises struct {
	now time.Duration
	// ttls has the TTL of each session.
	ttls map[uint64]time.Duration
	// holders has the session or lease of each grant, by token. longest has the longest hold of each lease.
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
		switch c.Kind { //nolint:exhaustive // the other changes promise nothing
		case history.ChangeGranted, history.ChangeExtended, history.ChangeConverted:
			delete(p.holders, c.Previous)
			p.holders[c.Token] = c.Session
			p.longest[c.Session] = max(p.longest[c.Session], c.Until-p.now)
		case history.ChangeGrantEnded, history.ChangeLeftBehind:
			delete(p.holders, c.Token)
		}
	}
}

// epoch returns the log time before which no hold may end, by token.
func (p *promises) epoch(e history.Epoch) map[uint64]time.Duration {
	kept := map[uint64]time.Duration{}
	for token, holder := range p.holders {
		if ttl, isSession := p.ttls[holder]; isSession {
			kept[token] = p.now + ttl
		} else {
			kept[token] = p.now + max(p.longest[holder], e.Hold)
		}
	}
	return kept
}

// epoch assumes the worst: each client had a heartbeat acknowledged, and each hold was extended, just before the old epoch ended.
func (t *times) epoch(l history.Line, ttls, kept map[uint64]time.Duration) {
	for session, ttl := range ttls {
		if t.alive[session].expired == 0 {
			t.alive[session] = heard{seq: l.Seq, sending: l.At, ttl: ttl}
		}
	}
	for token, until := range kept {
		if d, timed := t.until[token]; timed && d.at < until {
			t.until[token] = deadline{l.Seq, until}
		}
	}
}
