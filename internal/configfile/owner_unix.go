//go:build unix

package configfile

import (
	"io/fs"
	"syscall"
)

// fileOwnerUID returns the user ID of a file's owner.
func fileOwnerUID(info fs.FileInfo) (uid int, known bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return int(stat.Uid), true
}
