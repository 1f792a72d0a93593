//go:build unix

package fdlimit

import "syscall"

const (
	// filesNeededAtStartup counts the executable and two files for the runtime poller.
	filesNeededAtStartup = 3
	// exitTooManyOpenFiles is the same exit code as in package cli.
	exitTooManyOpenFiles = 71
)

func init() {
	for range filesNeededAtStartup {
		fd, err := syscall.Dup(syscall.Stderr)
		if err == syscall.EMFILE {
			_, _ = syscall.Write(syscall.Stderr, []byte("lockstep: the open file limit is too low; raise it with `ulimit -n 1024`\n"))
			syscall.Exit(exitTooManyOpenFiles)
		}
		if err == nil {
			defer syscall.Close(fd)
		}
	}
}
