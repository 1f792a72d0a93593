package guard

import (
	"syscall"
	"time"
	"unsafe"
)

// DieOf ends this process by a signal, without a core dump. It returns if the signal does not end it, as
// in process 1 of a container.
func DieOf(sig syscall.Signal) {
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})
	// os/signal cannot restore the default action of every signal: Go prints all goroutines at SIGQUIT.
	// A kernel's sigaction that is all zero stands for the default; no system's is larger than this.
	var action [8]uint64
	const maskSize = 8
	_, _, _ = syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&action)), 0, maskSize, 0, 0)
	_ = syscall.Kill(syscall.Getpid(), sig)
	time.Sleep(100 * time.Millisecond) // the signal may reach another thread
}
