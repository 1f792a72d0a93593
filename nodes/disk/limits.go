//go:build unix

package disk

const (
	minSegmentSize      = 64 << 10
	maxSegmentSize      = 1 << 30
	maxIdentityFileSize = 64 << 10
)

// Names of the files and directories in a data directory.
const (
	identityFile = "identity.json"
	lockFile     = "lock"
	logDir       = "log"
	snapshotDir  = "snapshots"
)
