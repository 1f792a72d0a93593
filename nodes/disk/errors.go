//go:build unix

package disk

import (
	"errors"

	"lockstep/nodes/disk/stores"
)

var (
	// ErrLocked is returned by Open when another process has the directory open.
	ErrLocked = errors.New("disk: directory is in use by another process")
	// ErrIdentityMismatch is returned by Open if the directory belongs to a different cluster, node or epoch.
	ErrIdentityMismatch = errors.New("disk: directory belongs to another node or cluster")
	// ErrUnsupportedFormat is returned by Open and ReadIdentity if this binary does not know the data format.
	ErrUnsupportedFormat = errors.New("disk: unsupported data format")
	// ErrCorrupt is returned by Open and the snapshot store when data is corrupt.
	ErrCorrupt = stores.ErrCorrupt
	// ErrDataLost is returned by VerifyFiles and by writes if a file was deleted, moved, replaced or hidden
	// by a mount while the directory was open.
	ErrDataLost = errors.New("disk: the data directory was changed while in use")
	// ErrNotEmpty is returned by Create and CheckEmpty if the directory is not empty.
	ErrNotEmpty = errors.New("disk: directory is not empty")
	// ErrNoSpace is returned by Open when the file system has less free space than Config.MinFreeBytes.
	ErrNoSpace = errors.New("disk: not enough free space")
)
