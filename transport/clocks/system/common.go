//go:build unix

package system

import (
	"time"

	"golang.org/x/sys/unix"
)

// Common reads a clock that all processes of this machine share and that nobody can set. Only
// differences of its readings have a meaning.
func Common() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic("clocks: no monotonic clock: " + err.Error())
	}
	return time.Duration(now.Nano())
}
