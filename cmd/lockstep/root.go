package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/internal/manual"
	"lockstep/internal/render"
	"lockstep/internal/span"
	"lockstep/internal/suggest"
	"lockstep/internal/version"
)

// defaultTimeout is that of --timeout.
const defaultTimeout = 10 * time.Second

// app holds the global flags and the output streams of all commands.
type app struct {
	stdout, stderr io.Writer

	data, ca, cert, key, cluster, config string
	transport                            string
	endpoints                            []string
	timeout                              time.Duration
	verbose                              bool
	// anyNode is set by commands that every node can serve. They stay with the nodes of --endpoints.
	anyNode bool
	// upToDate is set by commands that could accept a stale answer, and were not told to.
	upToDate bool
	// label is what the audit log says about this process, instead of its version.
	label string
}

// run executes the command line. It returns the exit code, and the signal of which this process should
// die, or 0.
func run(args []string, stdout, stderr io.Writer) (code int, by syscall.Signal) {
	a := &app{stdout: stdout, stderr: stderr}
	root := a.root()
	root.SetArgs(args)
	ctx, stop := interruptible(context.Background())
	defer stop()
	cmd, err := root.ExecuteContextC(ctx)
	// If a signal interrupted the command, report the signal and not the error that it caused.
	var own codeError
	var died signalError
	//nolint:errorlint // the cause is ours, never wrapped
	if sig, interrupted := context.Cause(ctx).(signalError); err != nil && interrupted && !errors.As(err, &own) && !errors.As(err, &died) {
		err = sig
	}
	_ = errors.As(err, &died)
	code = report(stderr, err)
	if code != exitOK && printsShellCode(cmd, args) && !onTerminal(stdout) {
		fmt.Fprintf(stdout, "(exit %d)\n", code) // eval succeeds if it gets nothing, and the script would go on
	}
	return code, died.signal
}

// printsShellCode reports whether the output of a command is meant for eval. It also reads the arguments, because a wrong
// flag hides those behind it.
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
// signalError as its cause. A second signal has its default effect. A signal that the caller ignores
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
			cancel(signalError{sig.(syscall.Signal)})
		case <-ctx.Done():
		}
		signal.Stop(signals)
	}()
	return ctx, func() { cancel(nil) }
}

// outlivePipes lets writes to a closed pipe fail, until the returned function is called. They would end
// this process otherwise, and it must first release what it holds. Processes that it starts are not
// affected.
func outlivePipes() (stop func()) {
	if signal.Ignored(syscall.SIGPIPE) {
		return func() {}
	}
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	return func() { signal.Stop(broken) }
}

func (a *app) root() *cobra.Command {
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
		PersistentPreRun: a.warnOfKeys,
	}
	suggest.Root(root, a.stdout, a.stderr)
	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.endpoints, "endpoints", nil, "comma-separated addresses of one or more nodes")
	flags.StringVar(&a.data, "data", "", "data `directory` of a \"lockstepd dev\" cluster (default $LOCKSTEP_DATA, else ./data)")
	flags.StringVar(&a.ca, "ca", "", "PEM file with the certificates of the cluster's authorities")
	flags.StringVar(&a.cert, "cert", "", "PEM file of this client's certificate")
	flags.StringVar(&a.key, "key", "", "PEM file of this client's private key")
	flags.StringVar(&a.cluster, "cluster", "", "name of the cluster to use, as in the configuration file; nodes of any other are refused")
	flags.StringVar(&a.config, "config", "", "configuration `file` to read instead of the usual ones (default $LOCKSTEP_CONFIG)")
	flags.StringVar(&a.transport, "transport", "",
		"tcp, quic, or auto for the one that works (default $LOCKSTEP_TRANSPORT, the configuration file, auto)")
	flags.DurationVar(&a.timeout, "timeout", defaultTimeout, "how long to retry while the service does not answer")
	flags.BoolVarP(&a.verbose, "verbose", "v", false, "log connections and retries to standard error")
	_ = root.RegisterFlagCompletionFunc("cluster", a.completeCluster)
	_ = root.RegisterFlagCompletionFunc("transport",
		cobra.FixedCompletions([]string{"auto", "quic", "tcp"}, cobra.ShellCompDirectiveNoFileComp))
	addGroup(root, "Use locks:", a.lockCommand(), a.electCommand(), a.acquireCommand(), a.renewCommand(), a.releaseCommand(),
		a.convertCommand(), a.validateCommand(), a.getCommand(), a.setCommand())
	addGroup(root, "Look at locks:", a.locksCommand(), a.waitersCommand(), a.sessionsCommand(), a.explainCommand(),
		a.deadlocksCommand(), a.historyCommand(), a.watchCommand(), a.topCommand())
	addGroup(root, "Operate the cluster:", a.statusCommand(), a.membersCommand(), a.policyCommand(), a.aclCommand(),
		a.passwordsCommand(), a.backupCommand(), a.benchCommand())
	root.AddCommand(a.configCommand(), manual.Command("lockstep", version.String()))
	version.AddTo(root, `Prints the version of this program. "lockstep status" shows the versions of the nodes.`, exactly())
	span.Everywhere(root)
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

// exactly requires exactly the named arguments.
func exactly(names ...string) cobra.PositionalArgs { return atLeast(len(names), names...) }

// atLeast requires the first n of the named arguments, and allows the others.
func atLeast(n int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < n {
			return usage("%s: %s is missing: %s", cmd.CommandPath(), names[len(args)], cmd.UseLine())
		}
		if len(args) > len(names) {
			return usage("%s: unexpected argument %q: %s", cmd.CommandPath(), args[len(names)], cmd.UseLine())
		}
		if i := slices.Index(names[:len(args)], "PATH"); i >= 0 {
			return checkPath(cmd.CommandPath(), args[i])
		}
		return nil
	}
}

// optional returns an argument, or "" if it is left out.
func optional(args []string, i int) string {
	if i >= len(args) {
		return ""
	}
	return args[i]
}

// atMostPrefix accepts one path prefix, or no argument for all paths. A prefix may end in a slash.
func atMostPrefix(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && args[0] != "/" && checkPath("", strings.TrimSuffix(args[0], "/")) != nil {
		return checkPath(cmd.CommandPath(), args[0])
	}
	return atLeast(0, "PREFIX")(cmd, args)
}

// connected returns the function of a command that only talks to the cluster, as with does.
func (a *app) connected(fn func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error { return fn(ctx, c, args) })
	}
}

// sleep returns false if ctx ends before the time has passed.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// open connects to the cluster.
func (a *app) open(ctx context.Context) (*client.Client, error) { return a.openWith(ctx, 1) }

// openWith connects to the cluster and spreads sessions over the given number of connections.
func (a *app) openWith(ctx context.Context, connections int) (*client.Client, error) {
	if a.timeout <= 0 {
		return nil, usage("lockstep: --timeout %v is not positive: want a time such as 10s", a.timeout)
	}
	options := []client.Option{
		client.WithAgent(cmp.Or(a.label, version.Agent("lockstep"))), client.WithRequestTimeout(a.timeout), client.WithConnections(connections),
		client.WithDataDir(a.data), client.WithTLSFiles(a.ca, a.cert, a.key), client.WithConfigFile(a.config), client.WithCluster(a.cluster),
		client.WithTransport(a.transport),
	}
	if a.anyNode && len(a.endpoints) > 0 {
		options = append(options, client.WithPreferredEndpoints())
	}
	if a.verbose {
		options = append(options, client.WithLogger(slog.New(slog.NewTextHandler(a.stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))))
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	c, err := client.Open(ctx, append(options, client.WithEndpoints(a.endpoints...))...)
	if errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ReasonVersion) {
		if only := a.located().Transport.Value; only != "" && only != "auto" {
			err = fmt.Errorf("%w; only %s was tried, and --transport auto tries both TCP and UDP", err, only)
		}
	}
	return c, err
}
