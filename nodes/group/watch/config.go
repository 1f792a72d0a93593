package watch

import (
	"errors"
	"fmt"
	"time"
)

// Config sets the limits for the event history and for watch streams. Use DefaultConfig for default values.
type Config struct {
	// MaxHistoryEvents and MaxHistoryBytes limit the in-memory history by number of events and by
	// total size. Old events are dropped when either limit is reached.
	MaxHistoryEvents, MaxHistoryBytes int
	// MaxStreamWatches is the maximum number of watches per stream.
	MaxStreamWatches int
	// MaxFrameEvents is the maximum number of events per frame. MaxLocksPerListingFrame is the
	// maximum number of locks in each frame of a watch's initial snapshot.
	MaxFrameEvents, MaxLocksPerListingFrame int
	// ProgressInterval is how often idle watches receive a position update.
	ProgressInterval time.Duration
	// WriteTimeout is how long a watcher may leave a frame unread before the node resets its
	// stream.
	WriteTimeout time.Duration
}

// DefaultConfig returns the default limits, which retain up to 65,536 events or 32 MiB of history.
func DefaultConfig() Config {
	return Config{
		MaxHistoryEvents: 65536, MaxHistoryBytes: 32 << 20, MaxStreamWatches: 1024,
		MaxFrameEvents: 256, MaxLocksPerListingFrame: 256,
		ProgressInterval: time.Second, WriteTimeout: 30 * time.Second,
	}
}

// Validate returns an error describing every invalid field.
func (c Config) Validate() error {
	var problems []error
	for _, f := range [...]struct {
		name         string
		value, limit int
	}{
		{"MaxHistoryEvents", c.MaxHistoryEvents, 1 << 24},
		{"MaxHistoryBytes", c.MaxHistoryBytes, 1 << 32},
		{"MaxStreamWatches", c.MaxStreamWatches, 1 << 20},
		{"MaxFrameEvents", c.MaxFrameEvents, maxFrameItems},
		{"MaxLocksPerListingFrame", c.MaxLocksPerListingFrame, maxFrameItems},
	} {
		if f.value < 1 || f.value > f.limit {
			problems = append(problems, fmt.Errorf("watch: %s %d is outside the range 1..%d", f.name, f.value, f.limit))
		}
	}
	if c.ProgressInterval <= 0 {
		problems = append(problems, fmt.Errorf("watch: ProgressInterval %v must be positive", c.ProgressInterval))
	}
	if c.WriteTimeout <= 0 {
		problems = append(problems, fmt.Errorf("watch: WriteTimeout %v must be positive", c.WriteTimeout))
	}
	return errors.Join(problems...)
}
