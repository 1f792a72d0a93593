package stores

const (
	// KeptSnapshots is the number of snapshots to keep: the newest, and one that may still be being
	// sent to another node.
	KeptSnapshots = 2
	// maxSnapshotMeta is the maximum size of a snapshot's description.
	maxSnapshotMeta = 4 << 20
	// writeBuffer is the size of the buffer for writing a snapshot.
	writeBuffer = 256 << 10
	// resyncChunk is the number of bytes that resync rewrites at once.
	resyncChunk = 64 << 10
)
