// Package snapshotfile is the compressed, checksummed format of a snapshot. Raft and backup files
// share it, and it does not depend on Raft.
package snapshotfile
