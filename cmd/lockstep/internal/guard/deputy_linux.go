package guard

import (
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// SIGKILL or SIGSTOP for the process group, as from `timeout -s KILL`, misses the command's daemons. So with Spec.KillDaemons, the guard
// leaves the group. It must still know which signals the command has received through the group. Its deputy stays there and tells it.

// deputyName is the name of the deputy in process lists. init recognizes the deputy's process by it.
const deputyName = "lockstep-deputy"

// deputy passes signals on to the guard until its standard input ends. It closes its standard output once it is ready.
func deputy(guard string) int {
	pid, err := strconv.Atoi(guard)
	if err != nil || pid <= 0 {
		return 1
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, ForwardedSignals()...)
	signal.Ignore(suspending...)
	go func() {
		for sig := range signals {
			_ = syscall.Kill(pid, sig.(syscall.Signal)) // fails only if the guard has ended
		}
	}()
	os.Stdout.Close()
	_, _ = os.Stdin.Read(make([]byte, 1))
	return 0
}

// startDeputy returns when the deputy of a guard is ready. stop ends it. So does the end of this process.
func startDeputy(guard int) (stop func(), err error) {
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
	pid, err := syscall.ForkExec(self(), []string{deputyName, "of", strconv.Itoa(guard)}, &syscall.ProcAttr{
		Files: []uintptr{input.Fd(), output.Fd()},
	})
	output.Close()
	if err != nil {
		alive.Close()
		return nil, os.NewSyscallError("start the guard's deputy", err)
	}
	_, _ = ready.Read(make([]byte, 1))
	return func() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may be stopped
		_, _ = reap(pid)
		alive.Close()
	}, nil
}
