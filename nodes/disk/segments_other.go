//go:build !linux

package disk

import (
	"os"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// logFiles returns the files of the log.
func logFiles() types.VFS { return fs.New() }

// knownIntact is the fast path of verifyPath, which only Linux has.
func knownIntact(string, os.FileInfo) bool { return false }
