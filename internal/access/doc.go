// Package access edits access control lists, and predicts what a change takes from whom. It talks to
// no cluster.
package access
