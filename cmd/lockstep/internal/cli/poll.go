package cli

import (
	"context"
	"time"
)

// PollInterval is the polling interval for changes of holders and members.
const PollInterval = 200 * time.Millisecond

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
