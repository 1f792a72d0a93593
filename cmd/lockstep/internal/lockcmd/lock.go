package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/guard"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/cmd/lockstep/internal/lockedjob"
	"lockstep/engine"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/internal/prose"
)

const (
	// outageReleaseTimeout replaces cli.ReleaseTimeout if the cluster is already unresponsive.
	outageReleaseTimeout = 200 * time.Millisecond
	// defaultRevokeGrace is how long a command may take to stop after its lock is revoked.
	defaultRevokeGrace = 5 * time.Second
	// yieldUntilProcessesExit is the client's limit for stopping after a revocation. It is never reached:
	// lockedjob enforces --yield, and a process that survives SIGKILL must keep the lock.
	yieldUntilProcessesExit = 100 * 365 * 24 * time.Hour
	// holdDeadlineTolerance is the tolerance for comparing session and grant deadlines that were extended by the
	// same heartbeat.
	holdDeadlineTolerance = 100 * time.Millisecond
	// defaultSessionTTL lets a command survive a network outage of 10 seconds.
	defaultSessionTTL = 30 * time.Second
	// ttlToGraceDivisor sets the grace period to a tenth of the TTL. During the grace period, the lock is
	// still held but the command must already have exited. A tenth is plenty for clock drift, and a
	// larger margin would stop commands sooner.
	ttlToGraceDivisor = 10
)

const killDaemonsFlagHelp = "on Linux, kill daemons and leftover processes as soon as CMD exits"

type lockFlags struct {
	shared, tryOnly           bool
	skipIfHeld                bool
	reentrant, isSupersedable bool
	note, linkURL             string
	// mayBeHeldByOuterCommand is set if we cannot determine whether an enclosing command holds the lock.
	mayBeHeldByOuterCommand bool
	conflictExitCode        int
	mode                    string
	maxWait, maxHold, ttl   time.Duration
	permits                 string
	priority                uint32
	lockDelay, revokeGrace  time.Duration
	persistent              bool
	killDaemons             bool
	stopSignal              stopSignalFlag
	// minHoldTime is the minimum time to hold the lock, even if CMD exits sooner.
	minHoldTime            time.Duration
	hasMaxWait, hasMaxHold bool
	// commandPath identifies the command in usage errors, such as "lockstep elect".
	commandPath   string
	waitStartedAt time.Time
	// lockValue is stored while CMD runs; nil leaves the value unchanged.
	lockValue []byte
	// If isGroupMember is set, lockValue is the member's data.
	isGroupMember bool
	// joinDeadline limits the wait for a frozen group. It is zero for no limit.
	joinDeadline time.Time
	// runOnceJob is only set if --once or --once-per was specified.
	runOnceJob *runOnceJob
}

func lockCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	f := lockFlags{commandPath: "lockstep lock"}
	var o runOnceFlags
	cmd := &cobra.Command{
		Use:        "lock PATH... [flags] -- CMD [ARGS...]",
		SuggestFor: []string{"run", "exec"},
		Short:      "Run a command while holding one or more locks",
		Long: `Acquire the lock at PATH, run CMD, and release the lock when CMD exits. If the lock is about to be
lost, CMD receives SIGTERM and then SIGKILL before another client can acquire it. Processes started
through sudo, ssh or docker are not stopped.

On Linux, processes that CMD leaves running, except daemons, have --yield to finish. Otherwise they
are killed and lockstep fails.

Multiple locks are acquired atomically. To set the mode for a single path, add a prefix such as
shared:/a, IX:/b or 2of5:/c.`,
		Annotations: cmdline.FooterAnnotation(`Environment Variables (set for CMD):
  LOCKSTEP_PATH      lock path
  LOCKSTEP_TOKEN     fencing token
  LOCKSTEP_FLOOR     fencing floor; reject tokens at or below the highest floor seen
  LOCKSTEP_PERMIT    permit numbers, if --permits is set (up to 64 non-persistent permits)
  LOCKSTEP_SESSION   session ID
  LOCKSTEP_RUN_ID    run ID, if --once or --once-per is set
  Additional locks use LOCKSTEP_PATH_2, LOCKSTEP_TOKEN_2, and so on.

Environment Variables (read by lockstep):
  LOCKSTEP_LINK      default for --link
  TRACEPARENT        parent span for OpenTelemetry tracing

Exit Codes:
  lockstep exits with the same code or signal as CMD, except in these cases:
  1     CMD succeeded, but left processes running that had to be stopped
  64    invalid usage
  65    an earlier attempt failed or did not finish (see --retry), or the run ID is too old
  69    cluster unavailable
  75    lock not acquired
  76    CMD was stopped because the lock was lost or revoked, or --hold expired
  77    permission denied
  126   CMD is not executable
  127   CMD was not found`),
		Example: `  lockstep lock /backup -- ./backup.sh
  lockstep lock /deploy --try -- make deploy || echo "another deployment is running"
  lockstep lock /cron/report --once-per '0 2 * * *' --time-zone UTC -- ./report.sh     # in every crontab
  lockstep lock /migrations --once v4.2 --retry -- ./migrate.sh
  lockstep lock /reports --shared --wait 30s -- ./report.py
  lockstep lock /crawlers --permits 1/5 -- ./crawl.sh     # at most five at a time
  lockstep lock /accounts/7 /accounts/12 shared:/rates -- ./transfer.sh 7 12
  lockstep lock /orders/eu -- sh -c 'curl -H "Fence: $LOCKSTEP_TOKEN $LOCKSTEP_FLOOR" https://store.example/write'`,
		Args: func(cmd *cobra.Command, args []string) error {
			dash := cmd.ArgsLenAtDash()
			switch {
			case dash < 0 && len(args) > 1:
				return cli.Usagef("lockstep lock: missing -- before the command; try: lockstep lock %s -- %s ...",
					prose.SafeShellArg(args[0], "PATH"), prose.SafeShellArg(args[1], "CMD"))
			case len(args) == 0 || dash == 0:
				return cli.Usagef("lockstep lock: PATH is missing; usage: %s", cmd.UseLine())
			case dash < 0 || len(args) == dash:
				return cli.Usagef("lockstep lock: CMD is missing; usage: %s", cmd.UseLine())
			}
			return nil
		},
		ValidArgsFunction: cli.CompletePaths(conn),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.resolveMaxWait(cmd.Flags())
			f.hasMaxHold = cmd.Flags().Changed("hold")
			f.waitStartedAt = time.Now()
			locks, err := parseLockRequests(out, cmd.CommandPath(), args[:cmd.ArgsLenAtDash()])
			if err != nil {
				return err
			}
			if err := o.validate(cmd.Flags(), f, locks[0]); err != nil {
				return err
			}
			if o.runID != "" || o.schedule != "" {
				f.runOnceJob = &runOnceJob{runOnceFlags: o}
				return runOnce(cmd.Context(), conn, out, locks, args[cmd.ArgsLenAtDash():], f)
			}
			return runUnderLocks(cmd.Context(), conn, out, locks, args[cmd.ArgsLenAtDash():], f)
		},
	}
	cmd.SetFlagErrorFunc(explainFlagError)
	flags := cmd.Flags()
	f.registerCommonFlags(flags)
	o.registerFlags(flags)
	flags.BoolVar(&f.skipIfHeld, "skip", false, "exit silently with code 0 if the lock is held (after --wait, if set)")
	flags.IntVar(&f.conflictExitCode, "conflict-exit-code", cli.ExitNotAcquired,
		"exit code to use if another client holds the lock")
	flags.BoolVar(&f.reentrant, "reentrant", false, "reuse the lock if an enclosing \"lockstep lock\" already holds it")
	flags.StringVar(&f.note, "note", "", "note to show to other users (default: the CI job URL)")
	flags.DurationVar(&f.maxHold, "hold", 0,
		"maximum time to hold the lock; CMD receives SIGTERM up to 25% earlier (default: no limit)")
	flags.DurationVar(&f.minHoldTime, "min-hold", 0,
		"minimum time to hold the lock, even if CMD exits sooner")
	flags.DurationVar(&f.ttl, "ttl", defaultSessionTTL, "session TTL; the lock is released after this long without a heartbeat")
	flags.DurationVar(&f.lockDelay, "delay", 0, "if the lock expires, block new holders for this long so that in-flight writes can finish")
	flags.DurationVar(&f.revokeGrace, "yield", defaultRevokeGrace,
		"time before SIGKILL when the lock is revoked or CMD leaves processes running")
	f.stopSignal.register(flags)
	flags.BoolVar(&f.persistent, "persistent", false, "if CMD fails, keep the lock until it is released with \"lockstep release --force\"")
	flags.BoolVar(&f.killDaemons, "kill-daemons", false, killDaemonsFlagHelp)
	cmdline.GroupFlags(cmd, "Mode", "shared", "mode", "permits", "reentrant")
	cmdline.GroupFlags(cmd, "Wait", "wait", "try", "skip", "conflict-exit-code", "priority", "latest")
	cmdline.GroupFlags(cmd, "Lifetime", "ttl", "hold", "min-hold", "delay", "yield", "stop-signal", "persistent", "kill-daemons")
	cmdline.GroupFlags(cmd, "Run-Once", "once", "once-per", "time-zone", "retry", "rerun", "retain")
	return cmd
}

// registerCommonFlags registers the flags shared by lock and acquire.
func (f *lockFlags) registerCommonFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&f.shared, "shared", false, "acquire a shared (read) lock")
	flags.StringVar(&f.mode, "mode", "", "lock mode: IS, IX, S (same as --shared), SIX or X (the default)")
	flags.DurationVar(&f.maxWait, "wait", 0, "maximum time to wait for the lock (default: --timeout if set, otherwise no limit)")
	flags.BoolVar(&f.tryOnly, "try", false, "fail immediately if the lock is not available")
	flags.StringVar(&f.permits, "permits", "", "use the lock as a semaphore and acquire `N/TOTAL` permits, such as 1/5")
	flags.Uint32Var(&f.priority, "priority", 0,
		"priority from 0 to 1000 (highest), if the queue policy uses priorities")
	flags.StringVar(&f.linkURL, "link", "",
		"job or trace `URL` to show to other users (default: $"+jobLinkEnvVar+" or the CI job URL)")
	flags.BoolVar(&f.isSupersedable, "latest", false,
		"stop waiting if the same principal makes a newer --latest request for the same locks")
}

// maxWaitFromTimeoutFlag returns the value of --timeout if it also limits the wait for a lock, which users of
// flock(1) and consul lock expect. That requires an explicit --timeout and no other flag that decides
// how long to wait. A timeout above the longest supported wait leaves the wait unlimited.
func maxWaitFromTimeoutFlag(flags *pflag.FlagSet) (time.Duration, bool) {
	timeout, err := flags.GetDuration("timeout")
	overridden := slices.ContainsFunc([]string{"wait", "try", "skip", "once-per"}, flags.Changed)
	return timeout, err == nil && flags.Changed("timeout") && !overridden && timeout > 0 && timeout <= engine.MaxWait
}

// resolveMaxWait sets hasMaxWait, and defaults --wait to --timeout.
func (f *lockFlags) resolveMaxWait(flags *pflag.FlagSet) {
	f.hasMaxWait = flags.Changed("wait")
	if timeout, ok := maxWaitFromTimeoutFlag(flags); ok {
		f.maxWait, f.hasMaxWait = timeout, true
	}
}

// usagef returns a usage error prefixed with the command name.
func (f lockFlags) usagef(format string, args ...any) error {
	return cli.Usagef("%s: %s", f.commandPath, fmt.Sprintf(format, args...))
}

func (f lockFlags) validate() error {
	if _, err := client.ParseMode(f.mode); err != nil && f.mode != "" {
		return f.usagef("invalid --mode %s: must be IS, IX, S, SIX or X", f.mode)
	}
	if _, _, err := parsePermits(f.permits); err != nil && f.permits != "" {
		return f.usagef("%v", err)
	}
	if err := lockpath.ValidateLink(f.jobLink(os.Getenv)); err != nil {
		return f.usagef("--link or %s: %v", jobLinkEnvVar, err)
	}
	switch {
	case f.permits != "" && (f.shared || f.mode != ""):
		return f.usagef("--permits cannot be used with --shared or --mode")
	case f.priority > client.MaxPriority:
		return f.usagef("invalid --priority %d: must be between 0 and %d", f.priority, client.MaxPriority)
	case f.mode != "" && f.shared:
		return f.usagef("--shared and --mode cannot be used together")
	case f.tryOnly && f.hasMaxWait:
		return f.usagef("--try and --wait cannot be used together")
	case f.hasMaxWait && f.maxWait < 0:
		return f.usagef("invalid --wait %v: must not be negative", f.maxWait)
	case f.hasMaxHold && f.maxHold <= 0:
		return f.usagef("invalid --hold %v: must be positive; omit it to hold the lock as long as CMD runs", f.maxHold)
	case f.minHoldTime < 0:
		return f.usagef("invalid --min-hold %v: must not be negative", f.minHoldTime)
	case f.hasMaxHold && f.minHoldTime >= f.maxHold:
		return f.usagef("--min-hold %v must be less than --hold %v", f.minHoldTime, f.maxHold)
	case f.revokeGrace <= 0:
		return f.usagef("invalid --yield %v: must be positive", f.revokeGrace)
	case f.lockDelay < 0:
		return f.usagef("invalid --delay %v: must not be negative", f.lockDelay)
	case f.killDaemons && !guard.CanKillDaemons():
		return f.usagef("--kill-daemons requires Linux with /proc mounted for this PID namespace; mount it or omit the flag")
	case f.conflictExitCode < 0 || f.conflictExitCode > 255:
		return f.usagef("invalid --conflict-exit-code %d: must be between 0 and 255", f.conflictExitCode)
	}
	return nil
}

// connectContext returns a context that applies the --wait limit to connecting.
func (f lockFlags) connectContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if f.maxWait > 0 {
		return context.WithTimeout(ctx, f.maxWait+clientTimeoutMargin)
	}
	return context.WithCancel(ctx)
}

func (f lockFlags) isNonBlocking() bool {
	return f.tryOnly || f.mayBeHeldByOuterCommand || f.skipIfHeld && !f.hasMaxWait || f.hasMaxWait && f.maxWait == 0
}

// runUnderLocks runs the command under the requested locks, acquiring any that cannot be borrowed from an
// outer command.
func runUnderLocks(
	ctx context.Context, conn *cli.Connector, out cli.Output, requested []client.LockRequest, command []string, f lockFlags,
) error {
	if err := f.validate(); err != nil {
		return err
	}
	executable, err := lockedjob.LookPath(command[0])
	if err != nil {
		return err
	}
	var borrowed map[string]jobsocket.HeldLock
	if f.reentrant {
		borrowed, err = borrowOuterLocks(ctx, conn, requested, f)
		f.mayBeHeldByOuterCommand = errors.Is(err, jobsocket.ErrOtherUser)
		if err != nil && !f.mayBeHeldByOuterCommand {
			return err
		}
	}
	locks := slices.DeleteFunc(slices.Clone(requested), func(l client.LockRequest) bool { return borrowed[l.Path].Path != "" })
	defer catchSIGPIPE()()
	if len(locks) == 0 {
		return runUnderBorrowedLocks(ctx, out, f.newCommand(executable, command), lockEnvVars(requested, borrowed), f.revokeGrace)
	}
	connectCtx, cancelConnect := f.connectContext(ctx)
	defer cancelConnect()
	c, err := connectWithProgress(connectCtx, conn, out)
	if err != nil {
		return err
	}
	defer c.Close()
	if f.runOnceJob != nil {
		if due, err := f.runOnceJob.resolveRunIDAndCheckDue(connectCtx, out, c, locks[0].Path); !due {
			return err
		}
		f = f.runOnceJob.withRemainingWait(f)
		connectCtx, cancelConnect = f.connectContext(ctx)
		defer cancelConnect()
	}
	var j *lockJob
	err = f.withOwningCluster(ctx, connectCtx, c, locks[0].Path, func(connectCtx context.Context, owner *client.Cluster, f lockFlags) error {
		session, err := owner.NewSession(connectCtx, client.WithTTL(f.ttl), clientext.WithClientKind(f.supersedableSessionTag()),
			client.WithGrace(f.ttl/ttlToGraceDivisor), client.WithLabel(f.sessionLabel(command[0])), withOuterSessions(owner))
		if err != nil {
			return err
		}
		clientapi.Of(session).DisableHoldMargin() // lockedjob already stops the command before the hold expires
		j = &lockJob{conn: conn, out: out, flags: f, client: c, session: session, processesExitedCh: make(chan struct{})}
		j.revokedCtx, j.markRevoked = context.WithCancel(context.Background())
		err = j.acquireLocks(ctx, locks)
		if err != nil {
			j.cleanUp(ctx)
		}
		return err
	})
	if err != nil {
		return applySkipAndExitCodeFlags(out, err, f)
	}
	defer j.cleanUp(ctx)
	j.hasAllLocks.Store(true)
	if due, err := j.recordJobRunStart(ctx); !due {
		return err
	}
	return j.runCommand(ctx, f.newCommand(executable, command), requested, borrowed)
}

// connectWithProgress connects to the cluster and warns if the client certificate is about to expire.
func connectWithProgress(ctx context.Context, conn *cli.Connector, out cli.Output) (*client.Client, error) {
	defer showProgress(out, maxProgressInterval, "no response from the cluster yet; retrying until --timeout")()
	c, err := conn.Open(ctx)
	if err == nil {
		warnIfCertificateExpiring(conn, out, time.Now())
	}
	return c, err
}

// awaitMinHoldTime holds the locks for the remainder of --min-hold after the command exits. It returns
// early if a lock is lost or revoked, or on a stop signal. After Ctrl-C it returns a cli.SignalError
// so that an enclosing shell loop also stops.
func awaitMinHoldTime(ctx context.Context, out cli.Output, grants *client.Grants, remaining time.Duration, revoked <-chan struct{}) error {
	if ctx.Err() != nil {
		return nil //nolint:nilerr // the signal was meant for the command, so keep its exit code
	}
	if cli.IsTerminal(out.Stderr) { // avoid triggering cron email
		out.Notef("command exited; holding the lock for another %v (--min-hold)", remaining.Round(100*time.Millisecond))
	}
	select {
	case <-time.After(remaining):
	case <-revoked:
	case <-grants.Context().Done():
	case <-ctx.Done():
		if cause := context.Cause(ctx); errors.Is(cause, cli.SignalError{Signal: syscall.SIGINT}) {
			return cause
		}
	}
	return nil
}

// acquireInSession acquires the locks as specified by the flags. It may return grants along with an error, in
// which case the caller must release them.
func acquireInSession(
	ctx context.Context, conn *cli.Connector, out cli.Output, c *client.Cluster, session *client.Session,
	locks []client.LockRequest, f lockFlags, options ...client.LockOption,
) (*client.Grants, error) {
	if f.persistent {
		options = append(options, client.WithPersistence())
	}
	if r := f.withDefaultMode(client.LockRequest{}); r.Permits > 0 {
		options = append(options, client.WithPermits(r.Permits, r.TotalPermits))
	} else if f.shared || f.mode != "" {
		options = append(options, client.WithMode(r.Mode))
	}
	if f.maxHold > 0 {
		options = append(options, client.WithHold(f.maxHold))
	}
	if f.lockDelay > 0 {
		options = append(options, client.WithLockDelay(f.lockDelay))
	}
	lock := session.Locks(locks, append(options, client.WithOwner(lockOwnerID), client.WithLink(f.jobLink(os.Getenv)))...)
	w := &waitMonitor{
		out: out, requestTimeout: conn.Timeout, cluster: c, session: session, paths: lock.Paths(),
		quiet: (f.skipIfHeld || f.runOnceJob != nil) && !isInteractive(out), isSupersedable: f.isSupersedable,
	}
	w.setSessionID(session.ID())
	got, err := sendAcquireRequest(withInheritedSpan(ctx), out, w, lock.Acquire, f)
	if err == nil && f.isSupersedable {
		ctx, cancel := postAcquireContext(ctx, got.Context(), f)
		defer cancel()
		err = w.awaitOlderRequestsCanceled(ctx)
	}
	return got, err
}

// sendAcquireRequest calls send to acquire the locks, honoring --wait, --try and --skip.
func sendAcquireRequest[T client.Grants | client.Lease](
	ctx context.Context, out cli.Output, w *waitMonitor, send func(context.Context, ...client.LockOption) (*T, error), f lockFlags,
) (*T, error) {
	c := w.cluster
	if f.isNonBlocking() {
		got, err := send(ctx, client.WithWait(0), client.WithPriority(f.priority))
		if f.mayBeHeldByOuterCommand && isContention(err) { // an enclosing command may be the holder, so do not treat this as contention
			return nil, fmt.Errorf("%s is locked, and --reentrant cannot tell whether an outer command holds it: %w",
				strings.Join(w.paths, ", "), jobsocket.ErrOtherUser)
		}
		// otherwise the command would be skipped silently, every time
		if outerPath := findOuterLockConflict(c, err); outerPath != "" && f.skipIfHeld {
			return nil, fmt.Errorf("cannot wait for %s: %w", strings.Join(w.paths, ", "), newSelfDeadlockError(outerPath))
		}
		return got, explainAcquireError(ctx, out, c, w.paths, err, f)
	}
	request := []client.LockOption{client.WithPriority(f.priority)}
	if f.hasMaxWait {
		request = append(request, client.WithWait(f.maxWait))
	}
	monitoredCtx, stop := w.start(ctx, f.maxWait)
	defer stop()
	got, err := send(monitoredCtx, request...)
	if err != nil && ctx.Err() == nil && monitoredCtx.Err() != nil {
		return nil, fmt.Errorf("stopped waiting for %s: %w", strings.Join(w.paths, ", "), context.Cause(monitoredCtx))
	}
	if outerPath := findOuterLockConflict(c, err); outerPath != "" && errors.Is(err, client.ReasonDeadlock) {
		return nil, fmt.Errorf("cannot wait for %s: %w", strings.Join(w.paths, ", "), newSelfDeadlockError(outerPath))
	}
	if f.skipIfHeld && errors.Is(err, client.ErrTimeout) { // timeout errors do not identify the holder
		got, err = send(ctx, client.WithWait(0), client.WithPriority(f.priority))
	}
	return got, explainAcquireError(ctx, out, c, w.paths, err, f)
}

// warnIfCertificateExpiring warns if the client certificate expires within a week. Cron emails the warning, so it
// is noticed even on unmonitored machines.
func warnIfCertificateExpiring(conn *cli.Connector, out cli.Output, now time.Time) {
	certificate, _ := cli.CheckCertificate(conn.ResolveConfig(), now)
	if until := certificate.ValidUntil; until != nil && until.Sub(now) < 7*24*time.Hour {
		out.Notef("%s: renew it with lockstepd certs renew, or jobs on this machine will fail", certificate.ExpiryWarning)
	}
}

// catchSIGPIPE catches SIGPIPE until stop is called, so that a write to a closed pipe fails and this process can still
// release its locks. Child processes are not affected.
func catchSIGPIPE() (stop func()) {
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	return func() { signal.Stop(broken) }
}
