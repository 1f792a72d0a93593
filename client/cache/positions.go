package cache

import (
	"slices"

	"lockstep/client"
)

// positions holds one log position per cluster.
type positions []client.Position

func positionsOf(read client.ReadInfo) positions {
	all := positions{read.Position}
	for _, part := range read.Clusters {
		all = all.raise(part.Position)
	}
	return all
}

func (ps positions) index(cluster string) int {
	return slices.IndexFunc(ps, func(p client.Position) bool { return p.Cluster() == cluster })
}

// reach reports whether ps is at least as recent as others. It returns false if others includes an
// unknown cluster, since the path may have moved there.
func (ps positions) reach(others positions) bool {
	for _, other := range others {
		if i := ps.index(other.Cluster()); i < 0 || ps[i].Compare(other) < 0 {
			return false
		}
	}
	return true
}

// raise returns the per-cluster maximum of ps and others. It may modify ps.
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
