package lockcmd

import (
	"strings"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/guard"
	"lockstep/internal/prose"
)

// electionPrefix is prepended to election names that do not start with a slash.
const electionPrefix = "/elections/"

func electCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	f := lockFlags{commandPath: "lockstep elect"}
	var identity string
	cmd := &cobra.Command{
		Use:   "elect NAME [flags] -- CMD [ARGS...]",
		Short: "Run a command on the elected leader",
		Long: `Join a leader election and run CMD if elected. Other candidates wait, and one takes over when
the leader exits or fails. CMD must run in the foreground, and is stopped before a new leader is
elected.

The leader holds the lock /elections/NAME, or NAME itself if it starts with a slash. Environment
variables and exit codes are the same as for "lockstep lock". Exit code 76 means that leadership
was lost.`,
		Example: `  lockstep elect scheduler -- ./scheduler --listen :8080
  lockstep elect scheduler --as "$(hostname):8080" -- ./scheduler --listen :8080
  lockstep get /elections/scheduler     # prints the leader
  until lockstep elect scheduler -- ./scheduler; do sleep 1; done     # rejoin after losing leadership`,
		Args: func(cmd *cobra.Command, args []string) error {
			dash := cmd.ArgsLenAtDash()
			switch {
			case dash < 0 && len(args) > 1:
				return cli.Usagef("lockstep elect: missing -- before the command; try: lockstep elect %s -- %s ...",
					prose.SafeShellArg(args[0], "PATH"), prose.SafeShellArg(args[1], "CMD"))
			case len(args) == 0 || dash == 0 || args[0] == "":
				return cli.Usagef("lockstep elect: NAME is missing; usage: %s", cmd.UseLine())
			case dash < 0 || len(args) == dash:
				return cli.Usagef("lockstep elect: CMD is missing; usage: %s", cmd.UseLine())
			case dash > 1:
				return cli.Usagef("lockstep elect: unexpected argument %q: only one NAME is allowed", args[1])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if identity == "" {
				return cli.Usagef("lockstep elect: --as is empty: specify the name or address to publish")
			}
			if len(identity) > client.MaxValueBytes {
				return cli.Usagef("lockstep elect: --as is too long: %d bytes (maximum %d)", len(identity), client.MaxValueBytes)
			}
			f.lockValue = []byte(identity)
			path := args[0]
			if !strings.HasPrefix(path, "/") {
				path = electionPrefix + path
			}
			if err := cli.CheckPath("lockstep elect", path); err != nil {
				return err
			}
			return runUnderLocks(cmd.Context(), conn, out, []client.LockRequest{{Path: path}}, args[1:], f)
		},
	}
	cmd.SetFlagErrorFunc(explainFlagError)
	flags := cmd.Flags()
	flags.StringVar(&identity, "as", cli.ProcessName(), "name or address to publish as the lock value while this process is the leader")
	flags.Lookup("as").DefValue = "HOST[PID]" // keep the build machine's hostname out of the man page
	flags.DurationVar(&f.ttl, "ttl", defaultSessionTTL, "session TTL; the leader is replaced after this long without a heartbeat")
	flags.DurationVar(&f.revokeGrace, "yield", defaultRevokeGrace, "time between SIGTERM and SIGKILL when leadership is revoked")
	flags.DurationVar(&f.lockDelay, "delay", 0, "time to wait before replacing a failed leader, so that in-flight writes can finish")
	f.stopSignal.register(flags)
	flags.BoolVar(&f.killDaemons, "kill-daemons", guard.CanKillDaemons(), killDaemonsFlagHelp)
	return cmd
}
