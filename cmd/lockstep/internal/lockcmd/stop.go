package lockcmd

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"lockstep/cmd/lockstep/internal/lockedjob"
)

// stopSignalsByName lists the signals that programs use for a graceful shutdown.
var stopSignalsByName = map[string]syscall.Signal{
	"TERM": syscall.SIGTERM, "INT": syscall.SIGINT, "HUP": syscall.SIGHUP, "QUIT": syscall.SIGQUIT,
	"USR1": syscall.SIGUSR1, "USR2": syscall.SIGUSR2, "WINCH": syscall.SIGWINCH,
}

// stopSignalFlag is the value of --stop-signal. The zero value is SIGTERM.
type stopSignalFlag syscall.Signal

var _ pflag.Value = (*stopSignalFlag)(nil)

func (s *stopSignalFlag) register(flags *pflag.FlagSet) {
	flags.Var(s, "stop-signal", "signal to send to CMD in place of SIGTERM, such as INT")
}

func (s *stopSignalFlag) Type() string { return "name" }

func (s *stopSignalFlag) String() string {
	for name, sig := range stopSignalsByName {
		if sig == syscall.Signal(*s) {
			return name
		}
	}
	return "TERM"
}

// Set accepts the same spellings as kill(1), such as INT, SIGINT and 2.
func (s *stopSignalFlag) Set(text string) error {
	for name, sig := range stopSignalsByName {
		if name == strings.TrimPrefix(strings.ToUpper(text), "SIG") || text == strconv.Itoa(int(sig)) {
			*s = stopSignalFlag(sig)
			return nil
		}
	}
	return errors.New("must be TERM, INT, HUP, QUIT, USR1, USR2 or WINCH")
}

// newCommand returns a command that uses this process's standard streams and is stopped as the flags specify.
func (f lockFlags) newCommand(executable string, args []string) lockedjob.Command {
	return lockedjob.Command{
		Path: executable, Args: args, StdioFiles: [3]*os.File{os.Stdin, os.Stdout, os.Stderr},
		KillDaemons: f.killDaemons, StopSignal: syscall.Signal(f.stopSignal),
	}
}

// leftoverGrace returns the value of lockedjob.Config.LeftoverGrace.
func (f lockFlags) leftoverGrace() time.Duration {
	if f.killDaemons {
		return 0
	}
	return f.revokeGrace
}
