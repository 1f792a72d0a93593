package lockcmd

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/members"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/guard"
	"lockstep/cmd/lockstep/internal/lockedjob"
	"lockstep/internal/prose"
)

const (
	// nameSlack is how long beyond its TTL a crashed member may hold its name, for example during a failover.
	nameSlack = 10 * time.Second
	// withdrawTimeout is the timeout for unpublishing a member's address before its command is stopped.
	withdrawTimeout = 3 * time.Second
	// statusInterval is the minimum time between two reports of the same outage.
	statusInterval = time.Minute
)

func joinCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	f := lockFlags{commandPath: "lockstep join", joins: true, waitSet: true, conflictCode: cli.ExitNotAcquired}
	var as string
	var strict bool
	cmd := &cobra.Command{
		Use:        "join GROUP NAME [flags] -- CMD [ARGS...]",
		SuggestFor: []string{"register"},
		Short:      "Run a command as a member of a group",
		Long: `Register NAME in GROUP for as long as CMD runs. The member holds the lock GROUP/NAME and
publishes --as as its value.

By default, CMD keeps running during a cluster outage and does not receive a fencing token. If the
cluster is unavailable at startup, CMD starts after --timeout and joins when the cluster returns.
Use --strict to provide a token and only run CMD while its lock is held, as "lockstep lock" does.

To add a node to the cluster, use "lockstep members add".`,
		Annotations: cmdline.Footer(`Exit Codes:
  75   timed out because the name is in use or the group is frozen
  76   CMD was stopped because the name was revoked or lost`),
		Example: `  lockstep join /workers "$(hostname)" --as "$(hostname):8080" -- ./worker --listen :8080
  lockstep locks /workers     # list the members
  lockstep watch /workers
  lockstep lock /workers/.gate -- ./rebalance     # freeze the group`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 2 || len(args) == 2 {
				return cli.Usagef("lockstep join: expected GROUP, NAME and a command; usage: %s", cmd.UseLine())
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
				return cli.Usagef("lockstep join: invalid --as length %d: must be between 1 and %d bytes", len(as), client.MaxValue)
			}
			if f.ttl <= 0 {
				return cli.Usagef("lockstep join: invalid --ttl %v: must be positive", f.ttl)
			}
			if f.wait < 0 {
				return cli.Usagef("lockstep join: invalid --wait %v: must not be negative", f.wait)
			}
			if cmd.Flags().Changed("wait") {
				f.joinBy = time.Now().Add(f.wait)
			} else {
				f.wait = f.ttl + nameSlack
			}
			f.value, f.began = []byte(as), time.Now()
			if strict {
				err = runLocked(cmd.Context(), conn, out, []client.LockRequest{{Path: at}}, args[2:], f)
			} else {
				err = runMember(cmd.Context(), conn, out, at, args[2:], f)
			}
			if errors.As(err, new(conflict)) || errors.Is(err, members.ErrNameInUse) {
				hint := "use a unique NAME for each process; after a restore, an old session can hold the name for several minutes; " +
					"to see the holder, run: lockstep explain " +
					prose.SafeShellArg(at, "PATH")
				return &cli.Error{Text: at + ": " + members.ErrNameInUse.Error(), Code: cli.ExitNotAcquired, Hint: hint}
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&as, "as", cli.ProcessName(), "address or other data to publish for this member")
	flags.Lookup("as").DefValue = "HOST[PID]" // keep the build machine's hostname out of the man page
	flags.DurationVar(&f.wait, "wait", 0,
		"maximum time to wait (default: --ttl plus 10s if the name is in use, no limit if the group is frozen)")
	flags.DurationVar(&f.ttl, "ttl", defaultTTL, "session TTL; the member is removed after this long without a heartbeat")
	flags.DurationVar(&f.yield, "yield", defaultYield, "time between SIGTERM and SIGKILL when the name is revoked or lost")
	flags.BoolVar(&strict, "strict", false, "stop CMD during an outage, so that two processes never run with the same name")
	flags.BoolVar(&f.killDaemons, "kill-daemons", guard.CanKillDaemons(), killDaemonsUsage)
	return cmd
}

// runMember joins the group and runs the command, which keeps running during cluster outages. at is
// the path of the member's lock.
func runMember(ctx context.Context, conn *cli.Connector, out cli.Output, at string, args []string, f lockFlags) error {
	if err := f.check(); err != nil {
		return err
	}
	executable, err := lockedjob.LookPath(args[0])
	if err != nil {
		return err
	}
	defer catchSIGPIPE()()
	conn.Label, conn.TTL = f.label(args[0]), f.ttl
	member, err := startMember(ctx, conn, out, at, f)
	if err != nil {
		return err
	}
	defer member.close()
	// The command is not running under a new lock, so keep the variables from any enclosing lock.
	outer := slices.DeleteFunc(os.Environ(), func(v string) bool { return !lockVariable.MatchString(v) })
	command := lockedjob.Command{
		Path: executable, Args: args, Env: environment(outer...), KillDaemons: f.killDaemons,
		Files: [3]*os.File{os.Stdin, os.Stdout, os.Stderr},
	}
	reason := func() string { return cli.Message(context.Cause(member.valid)) }
	outcome, err := lockedjob.Run(command, newEndlessValidity(), lockedjob.Config{
		Window: f.ttl, Notef: out.Notef, LossReason: reason, BeforeStop: member.withdraw,
		Revoked: member.valid.Done(), RevokedReason: reason, Yield: f.yield,
	})
	switch {
	case err != nil:
		return err
	case outcome.Lost:
		return cli.ExitError(cli.ExitLost)
	case outcome.Signal != 0:
		return cli.SignalError{Signal: outcome.Signal}
	case outcome.Code == 0:
		if joined := member.stopJoining(); joined != nil {
			leaveGroup(ctx, joined.Context(), out, joined, f.ttl)
		}
	}
	return cli.ExitError(outcome.Code)
}

// enterGroup joins the group in --strict mode.
func (j *job) enterGroup(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(j.revoked, cancel)()
	j.member, err = j.flags.awaitJoin(ctx, j.out, j.held[0].Path(), func(opts ...members.Option) (*members.Membership, error) {
		return members.Enter(ctx, j.client, j.held[0], j.flags.value, opts...)
	})
	if j.revoked.Err() != nil {
		return cli.ExitError(cli.ExitLost) // yield has printed the reason
	}
	return err
}

// awaitJoin calls join with options derived from the flags, and prints progress while it waits.
func (f lockFlags) awaitJoin(
	ctx context.Context, out cli.Output, at string, join func(...members.Option) (*members.Membership, error),
) (*members.Membership, error) {
	defer showProgress(out, progressDelay,
		"waiting to join: the name may be in use, or the group may be frozen or moving; see: lockstep locks "+
			prose.SafeShellArg(lockpath.Parent(at), "PATH"))()
	opts := []members.Option{members.WithLockOptions(client.WithWait(f.wait), client.WithLink(f.jobLink(os.Getenv)))}
	if !f.joinBy.IsZero() {
		opts = append(opts, members.WithWait(max(time.Until(f.joinBy), time.Millisecond)))
	}
	member, err := join(opts...)
	if errors.Is(err, client.ErrTimeout) && !errors.Is(err, client.ReasonMoving) && ctx.Err() == nil {
		return nil, &cli.Error{Text: "timed out waiting to join", Code: cli.ExitNotAcquired, Hint: frozenHint(at)}
	}
	return member, err
}

// statusReporter returns a members.OnStatus callback that prints a message when the member is trying
// to rejoin its group and when it succeeds.
func statusReporter(out cli.Output, at string) func(error) {
	var reported time.Time
	return func(err error) {
		switch {
		case err == nil:
			reported = time.Time{}
			out.Notef("%s has rejoined the group", at)
		case time.Since(reported) >= statusInterval:
			reported = time.Now()
			out.Notef("trying to rejoin the group (the command is still running): %s", cli.Message(err))
		}
	}
}

// withdrawAddress unpublishes the member's address before its command is stopped.
func withdrawAddress(out cli.Output, member *members.Membership) {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	if err := member.Withdraw(ctx); errors.Is(err, context.DeadlineExceeded) {
		out.Notef("the cluster is unresponsive: stopping the command although its address may still be listed")
	}
}

// leaveGroup leaves the group. If the group is frozen, it waits for up to ttl, which is how long a
// crashed member would remain listed.
func leaveGroup(ctx, revoked context.Context, out cli.Output, member *members.Membership, ttl time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, ttl)
	defer cancel()
	defer context.AfterFunc(revoked, cancel)()
	defer showProgress(out, progressDelay, "waiting to leave: "+frozenHint(member.Grant().Path()))()
	_ = member.Leave(ctx) // on failure, the member is removed when its session ends
}

func frozenHint(member string) string {
	return "the group may be frozen; see: lockstep explain " + prose.SafeShellArg(lockpath.Parent(member)+"/.gate", "PATH")
}
