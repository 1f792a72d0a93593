//go:build !linux

package system

import "time"

func newBootClock(fallback func() time.Duration) func() time.Duration { return fallback }
