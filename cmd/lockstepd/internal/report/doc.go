// Package report writes a node's bug reports: when one of its own alerts begins to fire, and when an operator asks. A report has
// the node's recent events and its state, but no secrets or values. It needs no quorum, and the node never waits for it.
package report
