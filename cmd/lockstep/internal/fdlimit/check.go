//go:build unix

package fdlimit

import "syscall"

const (
	// needed is how many files are opened during initialization: the program itself, and two for the runtime's poller.
	needed = 3
	// exitSystem is the exit code for too many open files, as in package cli.
	exitSystem = 71
)

func init() {
	for range needed {
		fd, err := syscall.Dup(syscall.Stderr)
		if err == syscall.EMFILE {
			_, _ = syscall.Write(syscall.Stderr, []byte("lockstep: the limit of open files is too low; raise the limit: ulimit -n 1024\n"))
			syscall.Exit(exitSystem)
		}
		if err == nil {
			defer syscall.Close(fd)
		}
	}
}
