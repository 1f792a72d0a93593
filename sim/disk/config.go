package disk

import (
	"errors"
	"fmt"
	"time"
)

const (
	defaultSegmentSize = 64 << 10
	minSegmentSize     = 4 << 10
)

// Config configures a disk. The zero value is a disk whose syncs take no time.
type Config struct {
	// SegmentSize is the size of a log segment in bytes. It is at least 4 KiB; 0 means 64 KiB.
	SegmentSize int
	// Each sync takes SyncTime plus a random delay of up to SyncJitter. If both are 0, syncs are instant
	// and consume no randomness.
	SyncTime, SyncJitter time.Duration
	// Capacity is the size of the disk in bytes. 0 means unlimited.
	Capacity int64
}

// Validate returns an error that lists every invalid field.
func (c Config) Validate() error {
	var problems []error
	reject := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf("disk: "+format, args...))
		}
	}
	reject(c.SegmentSize != 0 && c.SegmentSize < minSegmentSize, "SegmentSize %d is below %d", c.SegmentSize, minSegmentSize)
	reject(c.SyncTime < 0, "SyncTime %v is negative", c.SyncTime)
	reject(c.SyncJitter < 0, "SyncJitter %v is negative", c.SyncJitter)
	reject(c.Capacity < 0, "Capacity %d is negative", c.Capacity)
	return errors.Join(problems...)
}
