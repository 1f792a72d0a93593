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
	// memberNameReleaseMargin is how long beyond its TTL a crashed member may hold its name, for
	// example during a failover.
	memberNameReleaseMargin = 10 * time.Second
	unpublishTimeout        = 3 * time.Second
	outageReportInterval    = time.Minute
)

func joinCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	f := lockFlags{commandPath: "lockstep join", isGroupMember: true, hasMaxWait: true, conflictExitCode: cli.ExitNotAcquired}
	var identity string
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
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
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
			memberPath, err := members.Path(args[0], args[1])
			if err != nil {
				return cli.Usagef("lockstep join: %w", err)
			}
			if err := cli.CheckPath("lockstep join", memberPath); err != nil {
				return err
			}
			if identity == "" || len(identity) > client.MaxValueBytes {
				return cli.Usagef("lockstep join: invalid --as length %d: must be between 1 and %d bytes", len(identity), client.MaxValueBytes)
			}
			if f.ttl <= 0 {
				return cli.Usagef("lockstep join: invalid --ttl %v: must be positive", f.ttl)
			}
			if f.maxWait < 0 {
				return cli.Usagef("lockstep join: invalid --wait %v: must not be negative", f.maxWait)
			}
			if cmd.Flags().Changed("wait") {
				f.joinDeadline = time.Now().Add(f.maxWait)
			} else {
				f.maxWait = f.ttl + memberNameReleaseMargin
			}
			f.lockValue, f.waitStartedAt = []byte(identity), time.Now()
			if strict {
				err = runUnderLocks(cmd.Context(), conn, out, []client.LockRequest{{Path: memberPath}}, args[2:], f)
			} else {
				err = runAsGroupMember(cmd.Context(), conn, out, memberPath, args[2:], f)
			}
			if errors.As(err, new(contentionError)) || errors.Is(err, members.ErrNameInUse) {
				hint := "use a unique NAME for each process; after a restore, an old session can hold the name for several minutes; " +
					"to see the holder, run: lockstep explain " +
					prose.SafeShellArg(memberPath, "PATH")
				return &cli.Error{Message: memberPath + ": " + members.ErrNameInUse.Error(), ExitCode: cli.ExitNotAcquired, Hint: hint}
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&identity, "as", cli.ProcessName(), "address or other data to publish for this member")
	flags.Lookup("as").DefValue = "HOST[PID]" // keep the build machine's hostname out of the man page
	flags.DurationVar(&f.maxWait, "wait", 0,
		"maximum time to wait (default: --ttl plus 10s if the name is in use, no limit if the group is frozen)")
	flags.DurationVar(&f.ttl, "ttl", defaultSessionTTL, "session TTL; the member is removed after this long without a heartbeat")
	flags.DurationVar(&f.revokeGrace, "yield", defaultRevokeGrace, "time between SIGTERM and SIGKILL when the name is revoked or lost")
	flags.BoolVar(&strict, "strict", false, "stop CMD during an outage, so that two processes never run with the same name")
	f.stopSignal.register(flags)
	flags.BoolVar(&f.killDaemons, "kill-daemons", guard.CanKillDaemons(), killDaemonsFlagHelp)
	return cmd
}

// runAsGroupMember joins the group and runs the command, which keeps running during cluster outages.
func runAsGroupMember(ctx context.Context, conn *cli.Connector, out cli.Output, memberPath string, args []string, f lockFlags) error {
	if err := f.validate(); err != nil {
		return err
	}
	executable, err := lockedjob.LookPath(args[0])
	if err != nil {
		return err
	}
	defer catchSIGPIPE()()
	conn.ProcessLabel, conn.SessionTTL = f.sessionLabel(args[0]), f.ttl
	member, err := startGroupMember(ctx, conn, out, memberPath, f)
	if err != nil {
		return err
	}
	defer member.close()
	// The command is not running under a new lock, so keep the variables from any enclosing lock.
	outer := slices.DeleteFunc(os.Environ(), func(v string) bool { return !lockEnvVarPattern.MatchString(v) })
	command := f.newCommand(executable, args)
	command.Env = childEnvironment(outer...)
	reason := func() string { return cli.FormatError(context.Cause(member.commandCtx)) }
	outcome, err := lockedjob.Run(command, newNeverExpiringGrant(), lockedjob.Config{
		ValidityWindow: f.ttl, Notef: out.Notef, DescribeLoss: reason, OnBeforeStop: member.unpublishIfJoined,
		RevokedCh: member.commandCtx.Done(), DescribeRevocation: reason, RevokeGrace: f.revokeGrace, LeftoverGrace: f.leftoverGrace(),
	})
	switch {
	case err != nil:
		return err
	case outcome.LockLost:
		return cli.ExitError(cli.ExitLockLost)
	case outcome.Signal != 0:
		return cli.SignalError{Signal: outcome.Signal}
	case outcome.ExitCode == 0:
		if joined := member.stopJoining(); joined != nil {
			leaveGroup(ctx, joined.Context(), out, joined, f.ttl)
		}
	}
	return cli.ExitError(outcome.ExitCode)
}

func (j *lockJob) joinGroupInStrictMode(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(j.revokedCtx, cancel)()
	j.membership, err = j.flags.joinWithProgress(ctx, j.out, j.orderedGrants[0].Path(),
		func(opts ...members.Option) (*members.Membership, error) {
			return members.JoinWithGrant(ctx, j.client, j.orderedGrants[0], j.flags.lockValue, opts...)
		})
	if j.revokedCtx.Err() != nil {
		return cli.ExitError(cli.ExitLockLost) // handleRevocation has printed the reason
	}
	return err
}

func (f lockFlags) joinWithProgress(
	ctx context.Context, out cli.Output, memberPath string, join func(...members.Option) (*members.Membership, error),
) (*members.Membership, error) {
	defer showProgress(out, firstProgressDelay,
		"waiting to join: the name may be in use, or the group may be frozen or moving; see: lockstep locks "+
			prose.SafeShellArg(lockpath.Parent(memberPath), "PATH"))()
	opts := []members.Option{members.WithLockOptions(client.WithWait(f.maxWait), client.WithLink(f.jobLink(os.Getenv)))}
	if !f.joinDeadline.IsZero() {
		opts = append(opts, members.WithWait(max(time.Until(f.joinDeadline), time.Millisecond)))
	}
	member, err := join(opts...)
	if errors.Is(err, client.ErrTimeout) && !errors.Is(err, client.ReasonMoving) && ctx.Err() == nil {
		return nil, &cli.Error{Message: "timed out waiting to join", ExitCode: cli.ExitNotAcquired, Hint: frozenGroupHint(memberPath)}
	}
	return member, err
}

// newRejoinReporter returns a members.OnStatus callback that prints a message when the member is trying
// to rejoin its group and when it succeeds.
func newRejoinReporter(out cli.Output, memberPath string) func(error) {
	var reportedAt time.Time
	return func(err error) {
		switch {
		case err == nil:
			reportedAt = time.Time{}
			out.Notef("%s has rejoined the group", memberPath)
		case time.Since(reportedAt) >= outageReportInterval:
			reportedAt = time.Now()
			out.Notef("trying to rejoin the group (the command is still running): %s", cli.FormatError(err))
		}
	}
}

func unpublishAddress(out cli.Output, member *members.Membership) {
	ctx, cancel := context.WithTimeout(context.Background(), unpublishTimeout)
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
	defer showProgress(out, firstProgressDelay, "waiting to leave: "+frozenGroupHint(member.Grant().Path()))()
	_ = member.Leave(ctx) // on failure, the member is removed when its session ends
}

func frozenGroupHint(member string) string {
	return "the group may be frozen; see: lockstep explain " + prose.SafeShellArg(lockpath.Parent(member)+"/.gate", "PATH")
}
