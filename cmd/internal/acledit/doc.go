// Package acledit edits access control lists, and predicts who loses which rights. It talks to
// no cluster.
package acledit
