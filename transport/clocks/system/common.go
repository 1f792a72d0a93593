//go:build unix

package system

import (
	"time"

	"golang.org/x/sys/unix"
)

// SharedMonotonicTime reads the system-wide monotonic clock, whose values can be compared across processes. Only
// differences between readings are meaningful.
func SharedMonotonicTime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic("clocks: no monotonic clock: " + err.Error())
	}
	return time.Duration(now.Nano())
}
