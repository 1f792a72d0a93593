package guard

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// listenPID names the process for which systemd has opened sockets. See sd_listen_fds(3).
const listenPID = "LISTEN_PID"

// adoptName is the name of a process that becomes the command, after it has put its own process ID into
// LISTEN_PID: otherwise the command would not take the sockets that systemd opened for lockstep.
const adoptName = "lockstep-adopt"

func adopt(path string, args []string) {
	_ = os.Setenv(listenPID, strconv.Itoa(os.Getpid()))
	if err := syscall.Exec(path, args, os.Environ()); errors.Is(err, syscall.ENOEXEC) { // see start
		_ = syscall.Exec(shellPath, asScript(path, args), os.Environ())
	}
	os.Exit(126) // as a shell does when it cannot run a file
}

// self returns the path of this program, even if /proc is not mounted.
func self() string {
	const link = "/proc/self/exe"
	if _, err := os.Stat(link); err == nil {
		return link
	}
	name := os.Args[0]
	path := os.Getenv("PATH") + ":"
	begins := 0
	for i := range path {
		if path[i] == ':' {
			if file := path[begins:i] + "/" + name; !slices.Contains([]byte(name), '/') && isFile(file) {
				return file
			}
			begins = i + 1
		}
	}
	return name
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
