package clocks

import (
	"time"

	"github.com/jonboulle/clockwork"
)

// AllMonotonic returns clocks that all track the monotonic clock, as if the machine were never suspended or
// its time changed. Use it in virtual-time tests, where the kernel's boot clock would keep running in
// real time and expire sessions on a slow machine.
func AllMonotonic() Clocks {
	mono := clockwork.NewRealClock()
	start := mono.Now()
	return Clocks{
		Mono: mono,
		Boot: func() time.Duration { return mono.Since(start) },
		Wall: func() time.Time { return mono.Now().Round(0) },
	}
}
