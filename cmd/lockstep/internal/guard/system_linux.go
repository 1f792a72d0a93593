package guard

import (
	"os"
	"syscall"
	"unsafe"
)

// This file wraps system calls that are missing from package syscall. Importing golang.org/x/sys/unix
// would delay the guard's initialization; see init.

const (
	prSetChildSubreaper = 36
	clockMonotonic      = 1
	clockProcessCPUTime = 2
	clockBootTime       = 7
	timerfdAbsoluteTime = 1 // TFD_TIMER_ABSTIME
)

func prctl(option, value uintptr) {
	_, _, _ = syscall.RawSyscall6(syscall.SYS_PRCTL, option, value, 0, 0, 0, 0) // best effort
}

// setProcessName sets the name that ps(1) shows. It must be called on the main thread.
func setProcessName(name string) {
	text := append([]byte(name), 0)
	_, _, _ = syscall.RawSyscall6(syscall.SYS_PRCTL, syscall.PR_SET_NAME, uintptr(unsafe.Pointer(&text[0])), 0, 0, 0, 0) // best effort
}

// openPIDFD returns a close-on-exec file descriptor that refers to a process.
func openPIDFD(pid int) (fd int, err error) {
	const sysPIDFDOpen = 434
	id, _, errno := syscall.RawSyscall(sysPIDFDOpen, uintptr(pid), 0, 0)
	return int(id), syscallError("pidfd_open", errno)
}

// readExitStatus returns the status of a process that its own parent has reaped. Before Linux 6.15, it always
// reports false.
func readExitStatus(pidFD int) (ws syscall.WaitStatus, hasExited bool) {
	const pidFDGetInfo, pidFDInfoExit = 0xc040ff0b, 1 << 3 // the request for the 64-byte version of struct pidfd_info
	info := struct {
		mask   uint64
		_      [52]byte
		status uint32
	}{mask: pidFDInfoExit}
	_, _, errno := syscall.RawSyscall(syscall.SYS_IOCTL, uintptr(pidFD), pidFDGetInfo, uintptr(unsafe.Pointer(&info)))
	return syscall.WaitStatus(info.status), errno == 0 && info.mask&pidFDInfoExit != 0
}

// getsid returns a process's session ID. PID 0 is this process.
func getsid(pid int) (int, error) {
	id, _, errno := syscall.RawSyscall(syscall.SYS_GETSID, uintptr(pid), 0, 0)
	return int(id), syscallError("getsid", errno)
}

// isSignalIgnored reports whether this process ignores sig. It queries the kernel because signal.Ignored
// misses inherited dispositions for job-control signals.
func isSignalIgnored(sig syscall.Signal) bool {
	const sigIgn, maskBytes = 1, 8
	var action [8]uintptr // the handler is the first field of struct sigaction
	_, _, errno := syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(sig), 0, uintptr(unsafe.Pointer(&action)), maskBytes, 0, 0)
	return errno == 0 && action[0] == sigIgn
}

func fcntl(fd, command, argument int) (int, error) {
	result, _, errno := syscall.RawSyscall(syscall.SYS_FCNTL, uintptr(fd), uintptr(command), uintptr(argument))
	return int(result), syscallError("fcntl", errno)
}

// readClock returns the value of the given system clock in nanoseconds. It returns 0 if the clock is
// unavailable, as in some sandboxes. Deadlines use two clocks, so they still work if one is missing.
func readClock(id uintptr) int64 {
	var now syscall.Timespec
	if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&now)), 0); errno != 0 {
		return 0
	}
	return now.Nano()
}

// newTimerFD creates a timerfd based on CLOCK_BOOTTIME.
func newTimerFD() (fd int, err error) {
	id, _, errno := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockBootTime, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	return int(id), syscallError("timerfd_create", errno)
}

func setTimerFD(fd int, at int64) error {
	when := [2]syscall.Timespec{1: syscall.NsecToTimespec(at)} // one-shot timer
	_, _, errno := syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, uintptr(fd), timerfdAbsoluteTime, uintptr(unsafe.Pointer(&when)), 0, 0, 0)
	return syscallError("timerfd_settime", errno)
}

func syscallError(call string, errno syscall.Errno) error {
	if errno == 0 {
		return nil
	}
	return os.NewSyscallError(call, errno)
}
