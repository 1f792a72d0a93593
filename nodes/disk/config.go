//go:build unix

package disk

import (
	"errors"
	"fmt"
)

// Identity identifies the owner of a directory. It is written once, when the directory is created.
type Identity struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	// Epoch is the epoch of the data. If it is 0 in Config, Open accepts any existing epoch and uses 1
	// for a new directory.
	Epoch uint64 `json:"epoch"`
}

// Config names the directory to open and its owner. Start from DefaultConfig.
type Config struct {
	// Directory is the path of the data directory. It is created if it does not exist.
	Directory string
	Identity  Identity
	// MinFreeBytes is the free disk space required at startup, in bytes.
	MinFreeBytes uint64
	// SegmentSize is the size of a log segment in bytes, from 64 KiB to 1 GiB. Segments are preallocated.
	SegmentSize int
}

// DefaultConfig returns a Config with all fields set except Directory and Identity.
func DefaultConfig() Config {
	return Config{MinFreeBytes: 256 << 20, SegmentSize: 16 << 20}
}

// Validate returns an error if any field is invalid.
func (c Config) Validate() error {
	var problems []error
	reject := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf("disk: "+format, args...))
		}
	}
	reject(c.Directory == "", "Directory is empty")
	reject(c.Identity.Cluster == "", "Identity.Cluster is empty")
	reject(c.Identity.Node == "", "Identity.Node is empty")
	reject(c.SegmentSize < minSegmentSize || c.SegmentSize > maxSegmentSize,
		"SegmentSize %d is outside the range %d..%d", c.SegmentSize, minSegmentSize, maxSegmentSize)
	return errors.Join(problems...)
}
