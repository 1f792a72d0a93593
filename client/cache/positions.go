package cache

import (
	"slices"

	"lockstep/client"
)

// positions has a position for each cluster that a response or event comes from. Without a federation there is one.
type positions []client.Position

func positionsOf(read client.ReadInfo) positions {
	all := positions{read.Position}
	for _, part := range read.Parts {
		all = all.raise(part.Position)
	}
	return all
}

func (ps positions) index(cluster string) int {
	return slices.IndexFunc(ps, func(p client.Position) bool { return p.Cluster() == cluster })
}

// reach reports whether a response at ps is certainly not older than others. Nothing is certain about another cluster, to which the
// path may have moved.
func (ps positions) reach(others positions) bool {
	for _, other := range others {
		if i := ps.index(other.Cluster()); i < 0 || ps[i].Compare(other) < 0 {
			return false
		}
	}
	return true
}

// raise returns the later position of each cluster. It may change ps.
func (ps positions) raise(others ...client.Position) positions {
	for _, other := range others {
		switch i := ps.index(other.Cluster()); {
		case i < 0:
			ps = append(ps, other)
		case ps[i].Compare(other) < 0:
			ps[i] = other
		}
	}
	return ps
}
