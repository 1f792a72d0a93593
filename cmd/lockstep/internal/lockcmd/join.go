package lockcmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/members"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/guard"
	"lockstep/internal/prose"
)

// nameSlack is how much longer than its TTL the session of a crashed member may keep the name, as during a change of leader.
const nameSlack = 10 * time.Second

func joinCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	f := lockFlags{joins: true, waitSet: true, conflictCode: cli.ExitNotAcquired}
	var as string
	cmd := &cobra.Command{
		Use:        "join GROUP NAME [flags] -- CMD [ARGS...]",
		SuggestFor: []string{"register"},
		Short:      "Run a command as a member of a group of processes",
		Long: `Runs CMD, and lists it as NAME in the group at the path GROUP for as long as it runs. The member
holds the lock GROUP/NAME, whose value is the text of --as. To add a node to the cluster, see
"lockstep members add" instead.

CMD is stopped before others see the member go, as with "lockstep lock", and gets the same
environment and exit codes. After a crash, the old process keeps the name for up to --ttl, and
lockstep waits for that. 75 means that the name is in use, or the group frozen, when --wait ends.

While somebody holds GROUP/.gate, the group is frozen: new members wait. A member whose CMD
exits with 0 by itself stays listed meanwhile, for at most --ttl. Any other end counts at once.`,
		Example: `  lockstep join /workers "$(hostname)" --as "$(hostname):8080" -- ./worker --listen :8080
  lockstep locks /workers     # the members
  lockstep watch /workers
  lockstep lock /workers/.gate -- ./rebalance     # nobody joins meanwhile`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 2 || len(args) == 2 {
				return cli.Usagef("lockstep join: want GROUP and NAME, then -- and the command: %s", cmd.UseLine())
			}
			return cli.CheckPath("lockstep join", args[0])
		},
		ValidArgsFunction: cli.CompletePath(conn),
		RunE: func(cmd *cobra.Command, args []string) error {
			at, err := members.Path(args[0], args[1])
			if err != nil {
				return cli.Usagef("lockstep join: %w", err)
			}
			if err := cli.CheckPath("lockstep join", at); err != nil {
				return err
			}
			if as == "" || len(as) > client.MaxValue {
				return cli.Usagef("lockstep join: --as has %d bytes: want 1 to %d", len(as), client.MaxValue)
			}
			if f.wait < 0 {
				return cli.Usagef("lockstep join: --wait %v is negative: want a time such as 30s", f.wait)
			}
			if cmd.Flags().Changed("wait") {
				f.joinBy = time.Now().Add(f.wait)
			} else {
				f.wait = f.ttl + nameSlack
			}
			f.value, f.began = []byte(as), time.Now()
			err = runLocked(cmd.Context(), conn, out, []client.LockRequest{{Path: at}}, args[2:], f)
			if errors.As(err, new(conflict)) {
				hint := "give each process its own NAME; after a restore, an old session keeps it for minutes: lockstep explain " + prose.ShellQuote(at)
				return &cli.Error{Text: at + ": " + members.ErrNameInUse.Error(), Code: cli.ExitNotAcquired, Hint: hint}
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&as, "as", cli.ProcessName(), "address or other text that others see with the name")
	flags.Lookup("as").DefValue = "HOST[PID]" // the man page must not name the machine that built it
	flags.DurationVar(&f.wait, "wait", 0, "give up after this long (default: --ttl plus 10s for the name, and no limit for a frozen group)")
	flags.DurationVar(&f.ttl, "ttl", defaultTTL, "session TTL: the member is removed after this long without a heartbeat")
	flags.DurationVar(&f.yield, "yield", defaultYield, "how long CMD may take to stop after the member's lock is revoked")
	flags.BoolVar(&f.killDaemons, "kill-daemons", guard.CanKillDaemons(), killDaemonsUsage)
	return cmd
}

// enterGroup makes the job a member, once its group is not frozen.
func (j *job) enterGroup(ctx context.Context) (err error) {
	defer showProgress(j.out, progressDelay, "waiting to join: "+j.frozenHint())()
	var wait []client.LockOption
	if by := j.flags.joinBy; !by.IsZero() {
		wait = append(wait, client.WithWait(max(time.Until(by), time.Millisecond)))
	}
	j.member, err = members.Enter(ctx, j.client, j.held[0], j.flags.value, wait...)
	if errors.Is(err, client.ErrTimeout) && ctx.Err() == nil {
		return &cli.Error{Text: "the wait to join is over", Code: cli.ExitNotAcquired, Hint: j.frozenHint()}
	}
	return err
}

// leaveGroup waits for a frozen group, but no longer than a member that has crashed would stay in it.
func (j *job) leaveGroup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, j.flags.ttl)
	defer cancel()
	defer context.AfterFunc(j.revoked, cancel)()
	defer showProgress(j.out, progressDelay, "waiting to leave: "+j.frozenHint())()
	_ = j.member.Leave(ctx) // otherwise the member goes with its session
}

func (j *job) frozenHint() string {
	return "the group may be frozen; see: lockstep explain " + prose.ShellQuote(lockpath.Parent(j.held[0].Path())+"/.gate")
}
