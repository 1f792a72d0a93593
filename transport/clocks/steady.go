package clocks

import (
	"time"

	"github.com/jonboulle/clockwork"
)

// Steady returns clocks that all follow the monotonic one, as on a machine that is never suspended and whose wall clock
// is never set. Tests in virtual time need them: the kernel's clock for Boot continues in real time, so that a slow machine
// would end validities that have not ended.
func Steady() Clocks {
	mono := clockwork.NewRealClock()
	start := mono.Now()
	return Clocks{
		Mono: mono,
		Boot: func() time.Duration { return mono.Since(start) },
		Wall: func() time.Time { return mono.Now().Round(0) },
	}
}
