package guard

import (
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// Sending SIGKILL or SIGSTOP to the process group, as `timeout -s KILL` does, would disable the
// guard but miss the command's processes in other groups. To prevent this, the guard leaves the process
// group. A helper, the forwarder, remains in the group and forwards the signals it receives to the guard.

// signalForwarderArgv0 is the forwarder's argv[0], which init uses to detect that it is the forwarder.
const signalForwarderArgv0 = "lockstep-deputy"

// runSignalForwarder forwards signals to the guard until standard input is closed. It signals readiness by closing
// standard output.
func runSignalForwarder(guardPID string) int {
	setProcessName(signalForwarderArgv0)
	pid, err := strconv.Atoi(guardPID)
	if err != nil || pid <= 0 {
		return 1
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, ForwardedSignals()...)
	signal.Ignore(jobControlSignals...)
	go func() {
		for sig := range signals {
			_ = syscall.Kill(pid, sig.(syscall.Signal)) // fails only if the guard has exited
		}
	}()
	os.Stdout.Close()
	_, _ = os.Stdin.Read(make([]byte, 1))
	return 0
}

// startSignalForwarder waits until the forwarder is ready. It runs until stop is called or this process
// exits.
func startSignalForwarder(guardPID int) (stop func(), err error) {
	input, alive, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer input.Close()
	ready, output, err := os.Pipe()
	if err != nil {
		alive.Close()
		return nil, err
	}
	defer ready.Close()
	pid, err := syscall.ForkExec(executablePath(), []string{signalForwarderArgv0, "of", strconv.Itoa(guardPID)}, &syscall.ProcAttr{
		Files: []uintptr{input.Fd(), output.Fd()},
	})
	output.Close()
	if err != nil {
		alive.Close()
		return nil, os.NewSyscallError("start the guard's deputy", err)
	}
	_, _ = ready.Read(make([]byte, 1))
	return func() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // SIGKILL works even if the forwarder is suspended
		_, _ = reapChild(pid)
		alive.Close()
	}, nil
}
