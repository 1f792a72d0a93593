// Package oracle checks recorded histories for violations of Lockstep's guarantees. Each oracle checks
// one guarantee, using only the history and the documented semantics, and imports no server code. An
// inconclusive check is never treated as a pass.
//
// The reference model oracle is the exception: it compares the cluster with a second implementation of
// the same design, so it would miss a mistake in that design. The other oracles state the guarantees
// directly, and would catch one.
package oracle
