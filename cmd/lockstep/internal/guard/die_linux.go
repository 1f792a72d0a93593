package guard

import (
	"syscall"
	"time"
	"unsafe"
)

// ExitWithSignal terminates this process with sig, without dumping core. It returns if the signal has no
// effect, for example when running as PID 1 in a container.
func ExitWithSignal(sig syscall.Signal) {
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})
	// os/signal cannot restore the default action for every signal (SIGQUIT would dump all goroutines), so call
	// sigaction directly. A zeroed struct selects SIG_DFL, and this buffer is large enough on every platform.
	var action [8]uint64
	const maskSize = 8
	_, _, _ = syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&action)), 0, maskSize, 0, 0)
	_ = syscall.Kill(syscall.Getpid(), sig)
	time.Sleep(100 * time.Millisecond) // the signal may be delivered to another thread
}
