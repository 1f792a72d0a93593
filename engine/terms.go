package engine

import "time"

// terms holds the fields of a grant that are zero in most grants.
type terms struct {
	waiter WaiterID
	until  LogTime
	delay  time.Duration
	// first is the token that the grant had before its first conversion; 0 if it was never converted.
	first Token
	// revocation is the number of the grant's revocation; 0 if it is not being revoked.
	revocation uint64
	permits    uint32
	source     *Source
}

func (g *grant) terms() terms {
	if g.rare == nil {
		return terms{}
	}
	return *g.rare
}

// setTerms never writes to the old terms, because copies of the grant share them, also those in views.
func (g *grant) setTerms(t terms) {
	g.rare = nil
	if t != (terms{}) {
		g.rare = new(terms)
		*g.rare = t
	}
}

// amend changes some of the terms.
func (g *grant) amend(change func(*terms)) {
	t := g.terms()
	change(&t)
	g.setTerms(t)
}
