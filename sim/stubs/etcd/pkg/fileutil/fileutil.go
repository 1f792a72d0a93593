// Package fileutil replaces the package of github.com/coreos/etcd in the simulated world, where the
// original does not compile. raft-wal uses it for real files, which do not exist there. Every call
// fails.
package fileutil

import (
	"errors"
	"os"
)

// Preallocate always returns an error.
func Preallocate(*os.File, int64, bool) error {
	return errors.New("fileutil: not available in the simulation")
}
