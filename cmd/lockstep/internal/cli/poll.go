package cli

import (
	"context"
	"time"
)

// PollInterval is the polling interval for changes of holders and members.
const PollInterval = 200 * time.Millisecond

// Sleep returns false if ctx ends before the time has passed.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
