//go:build unix && !linux

package guard

import (
	"os/signal"
	"syscall"
	"time"
)

// ExitWithSignal terminates this process with sig. It returns if the signal has no effect.
func ExitWithSignal(sig syscall.Signal) {
	signal.Reset(sig)
	_ = syscall.Kill(syscall.Getpid(), sig)
	time.Sleep(100 * time.Millisecond) // the signal may be delivered to another thread
}
