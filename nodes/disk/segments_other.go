//go:build !linux

package disk

import (
	"os"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

func newLogVFS() types.VFS { return fs.New() }

// isFileUnchangedFast is the fast path for verifyPath. It is only implemented on Linux.
func isFileUnchangedFast(string, os.FileInfo) bool { return false }
