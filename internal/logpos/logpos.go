// Package logpos defines the contents of a client.Position. Users of the client cannot see it: only the
// packages of this module can convert a position to a [Position].
package logpos

import "cmp"

// Position is a point in the history of the service's locks: an index in the log, and the number of an
// event at that index, from 1.
type Position struct {
	index uint64
	n     uint32
	// cluster has the log. It is empty without a federation.
	cluster string
}

// At returns the point of event n at an index.
func At(index uint64, n uint32) Position { return Position{index: index, n: n} }

// In returns the same point in the log of a cluster.
func (p Position) In(cluster string) Position { return Position{p.index, p.n, cluster} }

// Cluster returns the name that In has set.
func (p Position) Cluster() string { return p.cluster }

// Index returns the index in the log.
func (p Position) Index() uint64 { return p.index }

// N returns the number of the event at the index.
func (p Position) N() uint32 { return p.n }

// Compare returns -1, 0 or +1 if p is before, equal to or after q.
func (p Position) Compare(q Position) int {
	if c := cmp.Compare(p.index, q.index); c != 0 {
		return c
	}
	return cmp.Compare(p.n, q.n)
}
