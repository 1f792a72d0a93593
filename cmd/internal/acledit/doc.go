// Package acledit edits access control lists, and predicts who loses which permissions. It talks to
// no cluster.
package acledit
