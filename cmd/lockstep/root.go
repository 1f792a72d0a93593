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

// runCommandLine executes the command line. It returns the exit code, and the signal that should
// terminate this process, or 0.
func runCommandLine(args []string, stdout, stderr io.Writer) (code int, exitSignal syscall.Signal) {
	out := cli.Output{Stdout: stdout, Stderr: stderr}
	root := rootCommand(out)
	root.SetArgs(args)
	ctx, stop := newSignalContext(context.Background())
	defer stop()
	cmd, err := root.ExecuteContextC(ctx)
	// If a signal interrupted the command, report the signal and not the error that it caused.
	var exitErr cli.ExitError
	var signalErr cli.SignalError
	//nolint:errorlint // the cause is ours, never wrapped
	if sig, interrupted := context.Cause(ctx).(cli.SignalError); err != nil && interrupted &&
		!errors.As(err, &exitErr) && !errors.As(err, &signalErr) {
		err = sig
	}
	_ = errors.As(err, &signalErr)
	code = cli.ReportError(out, err)
	if code != cli.ExitOK && printsShellCode(cmd, args) && !cli.IsTerminal(stdout) {
		fmt.Fprintf(stdout, "(exit %d)\n", code) // make eval fail, since it would succeed on empty output
	}
	return code, signalErr.Signal
}

// printsShellCode reports whether a command's output is meant to be passed to eval. It also looks for
// --env in the raw arguments, because flag parsing stops at the first invalid flag.
func printsShellCode(cmd *cobra.Command, args []string) bool {
	switch cmd.Name() {
	case "convert", "validate":
		return cmd.Flag("output").Value.String() == string(render.FormatTable)
	case "acquire":
		return cmd.Flag("env").Value.String() == "true" || slices.Contains(args, "--env")
	}
	return false
}

// newSignalContext returns a context that is canceled with a cli.SignalError on the first SIGINT,
// SIGQUIT, SIGTERM or SIGHUP. A second signal has its default effect. SIGINT and SIGHUP remain ignored
// if the parent process ignored them.
func newSignalContext(parent context.Context) (context.Context, context.CancelFunc) {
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
		Short: "Run commands under distributed locks",
		Long: `lockstep is the command-line client for Lockstep. Use it to run commands under distributed
locks, inspect locks and sessions, and manage a cluster.

Connection settings come from flags, environment variables, ~/.config/lockstep/client.yaml and
/etc/lockstep/client.yaml, in that order of precedence. If there is no configuration, lockstep
looks for a development cluster in ./data. Run "lockstep config" to see the current settings.`,
		Annotations: cmdline.FooterAnnotation(`Environment Variables:
  LOCKSTEP_ENDPOINTS        default for --endpoints
  LOCKSTEP_CA               default for --ca
  LOCKSTEP_CERT             default for --cert
  LOCKSTEP_KEY              default for --key
  LOCKSTEP_CLUSTER          default for --cluster
  LOCKSTEP_CONFIG           default for --config
  LOCKSTEP_DATA             default for --data
  LOCKSTEP_TRANSPORT        default for --transport
  LOCKSTEP_SERVER_NAME      name to verify in node certificates from an external CA
  LOCKSTEP_ONLY_ENDPOINTS   if true, connect only to the configured endpoints

Exit Codes:
  0    success
  1    general error
  64   invalid usage or configuration
  65   run-once job not started (see "lockstep lock --help")
  69   cluster unavailable
  70   split brain detected
  71   too many open files
  75   lock not acquired, or change rejected
  76   lock lost
  77   permission denied`),
		Example: `  lockstep lock /backup -- ./backup.sh
  lockstep locks
  lockstep watch / -o json`,
		PersistentPreRun: func(cmd *cobra.Command, args []string) { cli.WarnAboutRedisKeys(out, cmd, args) },
	}
	cmdline.ConfigureRootCommand(root, out.Stdout, out.Stderr)
	conn := cli.NewConnector(root, out.Stderr)
	addCommandGroup(root, "Locking Commands:", lockcmd.Commands(conn, out)...)
	addCommandGroup(root, "Inspection Commands:", inspectcmd.Commands(conn, out)...)
	addCommandGroup(root, "Administration Commands:", admincmd.Commands(conn, out)...)
	root.AddCommand(configcmd.Command(conn, out), cmdline.ManPagesCommand("lockstep", version.String()))
	version.AddToCommand(root, `Print the client version. To see node versions, run "lockstep status".`, cli.ExactArgs())
	cmdline.AllowDayAndWeekUnits(root)
	cmdline.DisableOctalIntegers(root)
	return root
}

func addCommandGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, c := range commands {
		c.GroupID = title
	}
	root.AddCommand(commands...)
}
