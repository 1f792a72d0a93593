package stores

import "errors"

// ErrCorrupt is returned by Open and the snapshot store when a file is corrupt.
var ErrCorrupt = errors.New("disk: corrupt data")
