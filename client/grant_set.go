package client

import (
	"cmp"
	"slices"

	"lockstep/internal/probe"
)

// grantSet holds the grants of a session that this client knows of. Guarded by Session.mu.
type grantSet struct {
	byToken map[Token]*held
	// watched holds the grants whose context is yet to be cancelled.
	watched map[*held]struct{}
	// endedEarly holds the tokens of grants whose end was reported before the grant itself.
	endedEarly map[Token]struct{}
}

func newGrantSet() grantSet {
	return grantSet{byToken: make(map[Token]*held), watched: make(map[*held]struct{})}
}

func (g *grantSet) add(h *held) { g.byToken[h.info.Token] = h }

// has reports whether h has not been removed. Another grant may have taken its place.
func (g *grantSet) has(h *held) bool { return g.byToken[h.info.Token] == h }

func (g *grantSet) remove(h *held) {
	if g.has(h) {
		delete(g.byToken, h.info.Token)
	}
}

// convert gives a grant its new mode and token.
func (g *grantSet) convert(h *held, info GrantInfo) {
	if h.info.Token != info.Token {
		delete(g.byToken, h.info.Token)
		g.byToken[info.Token] = h
	}
	h.info = info
}

// former finds the grant whose conversion resulted in info.
func (g *grantSet) former(info GrantInfo) *held {
	if info.First == 0 {
		return nil
	}
	for _, h := range g.byToken {
		if h.info.Token < info.Token && h.info.holding() == info.First {
			probe.Reached(probe.ClientFollowedAConversion)
			return h
		}
	}
	return nil
}

// acquisitions returns the unreleased acquisitions of valid and recoverable grants, ordered by token.
func (g *grantSet) acquisitions() []*Grant {
	var all []*Grant
	for _, h := range g.byToken {
		if h.lowered == nil {
			all = append(all, h.handles...)
		}
	}
	slices.SortStableFunc(all, func(a, b *Grant) int { return cmp.Compare(a.held.info.Token, b.held.info.Token) })
	return all
}

// ended remembers that a grant has ended, because the answer to an unfinished acquire may still
// report it as granted. It returns false if that is too much to remember.
func (g *grantSet) ended(token Token) bool {
	if g.endedEarly == nil {
		g.endedEarly = make(map[Token]struct{})
	}
	g.endedEarly[token] = struct{}{}
	return len(g.endedEarly) != maxEndedEarly
}
