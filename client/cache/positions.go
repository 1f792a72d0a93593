package cache

import (
	"slices"

	"lockstep/client"
)

type clusterPositions []client.Position

func positionsFromReadInfo(read client.ReadInfo) clusterPositions {
	all := clusterPositions{read.Position}
	for _, part := range read.Clusters {
		all = all.mergeMax(part.Position)
	}
	return all
}

func (ps clusterPositions) indexOfCluster(cluster string) int {
	return slices.IndexFunc(ps, func(p client.Position) bool { return p.Cluster() == cluster })
}

// isAtLeast reports whether ps is at least as recent as others. It returns false if others includes an
// unknown cluster, since the path may have moved there.
func (ps clusterPositions) isAtLeast(others clusterPositions) bool {
	for _, other := range others {
		if i := ps.indexOfCluster(other.Cluster()); i < 0 || ps[i].Compare(other) < 0 {
			return false
		}
	}
	return true
}

// mergeMax returns the per-cluster maximum of ps and others. It may modify ps.
func (ps clusterPositions) mergeMax(others ...client.Position) clusterPositions {
	for _, other := range others {
		switch i := ps.indexOfCluster(other.Cluster()); {
		case i < 0:
			ps = append(ps, other)
		case ps[i].Compare(other) < 0:
			ps[i] = other
		}
	}
	return ps
}
