package guard

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// listenPIDEnvVar is the variable that identifies the recipient of systemd's activation sockets.
// See sd_listen_fds(3).
const listenPIDEnvVar = "LISTEN_PID"

// listenPIDShimArgv0 is argv[0] for a shim that sets LISTEN_PID to its own PID and then execs the command.
// Without it, the command would ignore the sockets that systemd passed to lockstep.
const listenPIDShimArgv0 = "lockstep-adopt"

func execWithListenPID(path string, args []string) {
	_ = os.Setenv(listenPIDEnvVar, strconv.Itoa(os.Getpid()))
	if err := syscall.Exec(path, args, os.Environ()); errors.Is(err, syscall.ENOEXEC) { // see startProcess
		_ = syscall.Exec(shellPath, shellArgsForScript(path, args), os.Environ())
	}
	os.Exit(126) // the shell's exit code for a file that cannot be executed
}

// executablePath returns the path to the current executable, even if /proc is not mounted.
func executablePath() string {
	const link = "/proc/self/exe"
	if _, err := os.Stat(link); err == nil {
		return link
	}
	name := os.Args[0]
	path := os.Getenv("PATH") + ":"
	dirStart := 0
	for i := range path {
		if path[i] == ':' {
			if file := path[dirStart:i] + "/" + name; !slices.Contains([]byte(name), '/') && isRegularFile(file) {
				return file
			}
			dirStart = i + 1
		}
	}
	return name
}

func isRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
