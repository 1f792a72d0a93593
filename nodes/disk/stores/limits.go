package stores

const (
	// RetainedSnapshots is the number of snapshots to retain. The previous one is kept because a transfer to
	// another node may still be in progress.
	RetainedSnapshots    = 2
	maxSnapshotMetaBytes = 4 << 20
	snapshotBufferSize   = 256 << 10
	// resyncChunkSize is the number of bytes that rewriteAndSync rewrites at a time.
	resyncChunkSize = 64 << 10
)
