//go:build unix && !linux

package guard

import (
	"os/signal"
	"syscall"
	"time"
)

// DieOf ends this process by a signal. It returns if the signal does not end it.
func DieOf(sig syscall.Signal) {
	signal.Reset(sig)
	_ = syscall.Kill(syscall.Getpid(), sig)
	time.Sleep(100 * time.Millisecond) // the signal may reach another thread
}
