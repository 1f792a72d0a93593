//go:build !unix

package configfile

import "io/fs"

// fileOwnerUID always returns false on systems without user IDs.
func fileOwnerUID(fs.FileInfo) (uid int, known bool) { return 0, false }
