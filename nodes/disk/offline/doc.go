//go:build unix

// Package offline reads and writes the data directories of nodes that are not running: it begins a new
// epoch in them. Package recovery decides what the new epoch is like.
package offline
