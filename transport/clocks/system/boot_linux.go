package system

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// newBootClock returns a function that reads CLOCK_BOOTTIME. If the kernel lacks this clock or a
// sandbox forbids it, the function uses the fallback. This is decided once, so that readings of the
// two are never mixed.
func newBootClock(fallback func() time.Duration) func() time.Duration {
	var probe unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &probe); err != nil {
		return fallback
	}
	return func() time.Duration {
		var now unix.Timespec
		// Use RawSyscall because the call cannot block. unix.ClockGettime would notify the scheduler and
		// wake the sysmon thread.
		if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&now)), 0); err != 0 {
			panic("clocks: CLOCK_BOOTTIME stopped working: " + err.Error())
		}
		return time.Duration(now.Nano())
	}
}
