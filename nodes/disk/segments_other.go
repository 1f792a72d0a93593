//go:build !linux

package disk

import (
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// logFiles returns the files of the log.
func logFiles() types.VFS { return fs.New() }
