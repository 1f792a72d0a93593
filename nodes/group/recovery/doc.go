// Package recovery decides how a cluster begins its next epoch from a saved state: which tokens, IDs and
// members it has. It reads no clock and opens no directory.
package recovery
