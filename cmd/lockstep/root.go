package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/internal/version"
	"lockstep/cmd/lockstep/internal/admincmd"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/configcmd"
	"lockstep/cmd/lockstep/internal/inspectcmd"
	"lockstep/cmd/lockstep/internal/lockcmd"
)

// run executes the command line. It returns the exit code, and the signal that should terminate this process, or 0.
func run(args []string, stdout, stderr io.Writer) (code int, by syscall.Signal) {
	out := cli.Output{Stdout: stdout, Stderr: stderr}
	root := rootCommand(out)
	root.SetArgs(args)
	ctx, stop := interruptible(context.Background())
	defer stop()
	cmd, err := root.ExecuteContextC(ctx)
	// If a signal interrupted the command, report the signal and not the error that it caused.
	var own cli.ExitError
	var died cli.SignalError
	//nolint:errorlint // the cause is ours, never wrapped
	if sig, interrupted := context.Cause(ctx).(cli.SignalError); err != nil && interrupted && !errors.As(err, &own) && !errors.As(err, &died) {
		err = sig
	}
	_ = errors.As(err, &died)
	code = cli.Report(out, err)
	if code != cli.ExitOK && printsShellCode(cmd, args) && !cli.IsTerminal(stdout) {
		fmt.Fprintf(stdout, "(exit %d)\n", code) // eval succeeds if it gets nothing, and the script would go on
	}
	return code, died.Signal
}

// printsShellCode reports whether the output of a command is meant for eval. It also scans the arguments, because parsing
// stops at the first invalid flag.
func printsShellCode(cmd *cobra.Command, args []string) bool {
	switch cmd.Name() {
	case "convert", "validate":
		return cmd.Flag("output").Value.String() == string(render.Table)
	case "acquire":
		return cmd.Flag("env").Value.String() == "true" || slices.Contains(args, "--env")
	}
	return false
}

// interruptible returns a context that ends at the first SIGINT, SIGQUIT, SIGTERM or SIGHUP, with a
// cli.SignalError as its cause. A second signal has its default effect. A signal that the caller ignores
// stays ignored.
func interruptible(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	signals := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	go func() {
		select {
		case sig := <-signals:
			cancel(cli.SignalError{Signal: sig.(syscall.Signal)})
		case <-ctx.Done():
		}
		signal.Stop(signals)
	}()
	return ctx, func() { cancel(nil) }
}

func rootCommand(out cli.Output) *cobra.Command {
	root := &cobra.Command{
		Use:   "lockstep",
		Short: "Take locks and see who holds them",
		Long: `lockstep runs commands under distributed locks and shows the state of a Lockstep cluster.

It finds the cluster in /etc/lockstep/client.yaml and ~/.config/lockstep/client.yaml, or in the
file that --config or LOCKSTEP_CONFIG names. --cluster or LOCKSTEP_CLUSTER chooses one of several.
"lockstep config" shows what is used and why, and "lockstep config add" writes the file.

Flags override environment variables, and both override the usual files: --endpoints or
LOCKSTEP_ENDPOINTS names nodes, and --ca, --cert and --key, or LOCKSTEP_CA, LOCKSTEP_CERT and
LOCKSTEP_KEY, name the certificates. Both can also come from the data directory of
"lockstepd dev": --data or LOCKSTEP_DATA, or ./data if there is no file.

Exit codes: 0 success, 64 wrong usage, 69 service unavailable, 75 not acquired, 76 lock lost
while the command ran, 77 not permitted. Otherwise "lockstep lock" exits with the code of its
command: 128 + n if signal n ended it, 127 if it was not found, 126 if it is not executable.`,
		Example: `  lockstep lock /backup -- ./backup.sh
  lockstep locks
  lockstep watch / -o json`,
		PersistentPreRun: func(cmd *cobra.Command, args []string) { cli.WarnOfRedisKeys(out, cmd, args) },
	}
	cmdline.ConfigureRoot(root, out.Stdout, out.Stderr)
	conn := cli.NewConnector(root, out.Stderr)
	addGroup(root, "Use locks:", lockcmd.Commands(conn, out)...)
	addGroup(root, "Look at locks:", inspectcmd.Commands(conn, out)...)
	addGroup(root, "Operate the cluster:", admincmd.Commands(conn, out)...)
	root.AddCommand(configcmd.Command(conn, out), cmdline.ManualCommand("lockstep", version.String()))
	version.AddTo(root, `Prints the version of this program. "lockstep status" shows the versions of the nodes.`, cli.ExactArgs())
	cmdline.ExtendDurationFlags(root)
	return root
}

// addGroup adds commands that the help lists together, under a title.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, c := range commands {
		c.GroupID = title
	}
	root.AddCommand(commands...)
}
