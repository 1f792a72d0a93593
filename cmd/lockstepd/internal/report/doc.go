// Package report writes a node's bug report for "lockstep report". A report has the node's recent
// events and its state, but no secrets or values. It needs no quorum, and never blocks the node.
package report
