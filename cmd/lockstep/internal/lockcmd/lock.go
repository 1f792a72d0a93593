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
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/guard"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/cmd/lockstep/internal/lockedjob"
	"lockstep/internal/clienthooks"
	"lockstep/internal/prose"
)

const (
	// outageEndTimeout replaces cli.EndTimeout if the service has already stopped answering.
	outageEndTimeout = 200 * time.Millisecond
	// defaultYield is how long a command may take to stop after its lock is revoked.
	defaultYield = 5 * time.Second
	// yieldSlack is the extra time for killing a command that did not stop within --yield.
	yieldSlack = 5 * time.Second
	// holdSlack bounds the difference between the ends of two validities that the same heartbeat has extended.
	holdSlack = 100 * time.Millisecond
	// defaultTTL lets a command survive a network outage of 10 seconds.
	defaultTTL = 30 * time.Second
	// graceDivisor sets the grace period to a tenth of the TTL. During it, the lock is still held but the command must be dead.
	// That is ample for clock drift; more would only stop commands earlier.
	graceDivisor = 10
)

const killDaemonsUsage = "also stop the daemons that CMD starts, such as the workers of a crashed server (Linux only)"

type lockFlags struct {
	shared, try bool
	// skip: exit silently with 0 if others hold the lock.
	skip bool
	// reentrant: run CMD at once if this process runs under the lock already. latest: give up for a newer request.
	reentrant, latest bool
	note, link        string
	// outerUnknown: this process cannot find out whether it runs under the lock already.
	outerUnknown bool
	// conflictCode is the exit code if others hold the lock.
	conflictCode    int
	mode            string
	wait, hold, ttl time.Duration
	permits         string
	priority        uint32
	delay, yield    time.Duration
	persistent      bool
	killDaemons     bool
	// minHold is how long the lock is held at least, even if CMD ends earlier.
	minHold          time.Duration
	waitSet, holdSet bool
	// began is when --wait began.
	began time.Time
	// value is the value of the lock while CMD runs; nil leaves the value unchanged.
	value []byte
	// joins: the lock is the name of a member of a group, and value is its data.
	joins bool
	// joinBy, unless it is zero, ends the wait for a frozen group.
	joinBy time.Time
	// once is nil unless the command runs once per run ID.
	once *onceRun
}

func lockCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f lockFlags
	var o onceFlags
	cmd := &cobra.Command{
		Use:        "lock PATH... [flags] -- CMD [ARGS...]",
		SuggestFor: []string{"run", "exec"},
		Short:      "Run a command while holding one or more locks",
		Long: `Waits for the lock at PATH, runs CMD while holding it, releases it, and exits with CMD's
exit code.

Several locks are granted together or not at all. While one of them is unavailable, none is
taken, so the order in which you name them does not matter. A PATH can have a mode as its prefix:
shared:/b, IX:/b, or 2of5:/b for two of five permits. The flags set the mode of the other paths.

CMD finds LOCKSTEP_TOKEN and LOCKSTEP_FLOOR for fencing, LOCKSTEP_PATH and LOCKSTEP_SESSION in
its environment. For several locks, the second has LOCKSTEP_TOKEN_2 and so on, in the order in
which you named them. CMD can call "lockstep convert" and "lockstep validate". A resource that
CMD writes to should reject a token that is not above the highest floor it has seen: only
fencing protects the resource from a CMD that was frozen.

` + onceHelp + `

With --permits 1/3, LOCKSTEP_PERMIT is 1, 2 or 3, and no two commands have the same number at a
time: it can name one of three devices. With 2/3, it has two numbers. Each number is a lock below
PATH/permit. A command with more than 64 permits gets no numbers, nor does one with --persistent.
So write ${LOCKSTEP_PERMIT:?} in scripts.

These variables describe only the locks of this "lockstep lock". When you nest one "lockstep
lock" in another, the inner CMD does not get the variables of the outer locks. They do not prove
that a process runs under a lock, because a daemon that CMD starts keeps them forever. With
--reentrant, CMD runs at once if this process belongs to a command that holds the lock. If it does
not, or if that command lacks some of the locks, lockstep waits for those. Either way, the
variables describe the locks that you named. lockstep refuses to use the lock of an outer command
with --hold, --min-hold, --delay, --persistent or --kill-daemons, or if LOCKSTEP_PERMIT would be
wrong. Only one inner command at a time can use the locks of an outer command. Its background
processes are stopped when it ends, as if it held the locks itself.

If TRACEPARENT names an OpenTelemetry span, nodes that export traces add the wait and the grant
to that trace. CMD inherits the variable.

CMD runs as if lockstep were not there: in the same process group, on the same terminal, with
the same open files. Ctrl-C reaches it directly; a signal that only lockstep receives is passed
on to it. Signals that lockstep's caller ignores stay ignored, as after nohup.

When the lock is about to be lost, CMD gets SIGTERM while a quarter of the lock's validity is
left, and SIGKILL before the lock can be granted to anyone else; lockstep then exits with 76. On
Linux, a guard process sends the SIGKILL even if lockstep is stopped, and kills CMD at once if
lockstep is killed. After "lockstep release PATH --force", CMD gets SIGTERM, and SIGKILL after
--yield. This applies to every process that CMD has started, except daemons, and processes of
root if you are not root: write "sudo lockstep lock", and not "sudo" in CMD. It does not apply to
processes that CMD starts elsewhere, as with ssh, docker run and kubectl exec: run lockstep there.
Processes that are left when CMD ends are killed before the lock is released; after a request to
stop they have up to --yield to finish. With --kill-daemons, all this applies to daemons, too.
Without it, SIGKILL or SIGSTOP to the whole process group disables the guard: processes outside
that group may then outlive the lock.

Exit codes: CMD's own; if a signal ended CMD, lockstep dies of the same signal; 75 not
acquired, 69 service unavailable, 77 not permitted, 64 wrong usage, 127 CMD not found, 126 CMD
not executable. If others hold the lock, 0 with --skip, and N with --conflict-exit-code N.
65 means that the run ID failed before, never finished, or is too old.
76 means that CMD got SIGTERM or SIGKILL because the lock was lost, revoked or at the end of
--hold. That counts even if CMD then exits with 0: its work may be unfinished.
lockstep takes no lock for a CMD that it cannot run.`,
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
				return cli.Usagef("lockstep lock: write -- before the command: lockstep lock %s -- %s ...",
					prose.ShellArg(args[0], "PATH"), prose.ShellArg(args[1], "CMD"))
			case len(args) == 0 || dash == 0:
				return cli.Usagef("lockstep lock: PATH is missing: %s", cmd.UseLine())
			case dash < 0 || len(args) == dash:
				return cli.Usagef("lockstep lock: CMD is missing: %s", cmd.UseLine())
			}
			return nil
		},
		ValidArgsFunction: cli.CompletePaths(conn),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.waitSet = cmd.Flags().Changed("wait")
			f.holdSet = cmd.Flags().Changed("hold")
			f.began = time.Now()
			locks, err := lockRequests(out, cmd.CommandPath(), args[:cmd.ArgsLenAtDash()])
			if err != nil {
				return err
			}
			if err := o.check(cmd.Flags(), f, locks[0]); err != nil {
				return err
			}
			if o.id != "" || o.schedule != "" {
				f.once = &onceRun{onceFlags: o}
				return runOnce(cmd.Context(), conn, out, locks, args[cmd.ArgsLenAtDash():], f)
			}
			return runLocked(cmd.Context(), conn, out, locks, args[cmd.ArgsLenAtDash():], f)
		},
	}
	cmd.SetFlagErrorFunc(unknownFlag)
	flags := cmd.Flags()
	f.define(flags)
	o.define(flags)
	flags.BoolVar(&f.skip, "skip", false, "if others hold the lock, now or until --wait ends, exit with 0 and print nothing "+
		"(on a terminal and in a CI system, it says what it waits for)")
	flags.IntVar(&f.conflictCode, "conflict-exit-code", cli.ExitNotAcquired,
		"exit code if others hold the lock, now with --try or until --wait ends")
	flags.BoolVar(&f.reentrant, "reentrant", false, "run CMD at once if this process runs under the lock already")
	flags.StringVar(&f.note, "note", "", "text that others see while you hold the lock or wait for it, "+
		"such as \"release 4.2, ask in #ops\" (default: the job's URL in a CI system)")
	flags.DurationVar(&f.hold, "hold", 0,
		"hold the lock at most this long; CMD gets SIGTERM up to a quarter of it earlier (default: as long as CMD runs)")
	flags.DurationVar(&f.minHold, "min-hold", 0,
		"hold the lock at least this long, to keep the starts of two runs apart")
	flags.DurationVar(&f.ttl, "ttl", defaultTTL, "session TTL: the service frees the lock after this long without a heartbeat")
	flags.DurationVar(&f.delay, "delay", 0, "lock delay: if the lock is lost, keep it closed this long so that CMD's last writes can settle")
	flags.DurationVar(&f.yield, "yield", defaultYield, "how long CMD may take to stop after the lock is revoked")
	flags.BoolVar(&f.persistent, "persistent", false, "if CMD fails, keep the path locked until \"lockstep release\" clears it")
	flags.BoolVar(&f.killDaemons, "kill-daemons", false, killDaemonsUsage)
	return cmd
}

// define defines the flags that lock and acquire have in common.
func (f *lockFlags) define(flags *pflag.FlagSet) {
	flags.BoolVar(&f.shared, "shared", false, "share the lock with other shared holders")
	flags.StringVar(&f.mode, "mode", "", "lock mode: IS, IX, S (same as --shared), SIX or X (the default)")
	flags.DurationVar(&f.wait, "wait", 0, "give up after waiting this long (default: wait forever)")
	flags.BoolVar(&f.try, "try", false, "fail at once if the lock is not free")
	flags.StringVar(&f.permits, "permits", "", "take permits of a counting lock, such as 1/5 for one of five")
	flags.Uint32Var(&f.priority, "priority", 0,
		"0 to 1000, higher is served first if the namespace's policy uses priorities (see lockstep policy)")
	flags.StringVar(&f.link, "link", "", "http or https URL of your job or trace, which others see while you hold the lock "+
		"(default: $"+linkVariable+", or the job's URL in a CI system)")
	flags.BoolVar(&f.latest, "latest", false,
		"stop waiting if a newer request of the same principal, also with --latest, asks for the same locks: only the latest deployment runs")
}

func (f lockFlags) check() error {
	if _, err := client.ParseMode(f.mode); err != nil && f.mode != "" {
		return cli.Usagef("lockstep lock: --mode %s: no such mode: want IS, IX, S, SIX or X", f.mode)
	}
	if _, _, err := parsePermits(f.permits); err != nil && f.permits != "" {
		return err
	}
	if err := lockpath.ValidateLink(f.jobLink(os.Getenv)); err != nil {
		return cli.Usagef("lockstep lock: --link or %s: %v", linkVariable, err)
	}
	switch {
	case f.permits != "" && (f.shared || f.mode != ""):
		return cli.Usagef("lockstep lock: a counting lock has no modes: remove --permits, or --shared and --mode")
	case f.priority > client.MaxPriority:
		return cli.Usagef("lockstep lock: --priority %d: want 0 to %d", f.priority, client.MaxPriority)
	case f.mode != "" && f.shared:
		return cli.Usagef("lockstep lock: --shared and --mode both set the mode: choose one")
	case f.try && f.waitSet:
		return cli.Usagef("lockstep lock: --try does not wait, but --wait does: choose one")
	case f.waitSet && f.wait < 0:
		return cli.Usagef("lockstep lock: --wait %v is negative: want a time such as 30s, or use --try", f.wait)
	case f.holdSet && f.hold <= 0:
		return cli.Usagef("lockstep lock: --hold %v is not positive: omit it to hold the lock as long as CMD runs", f.hold)
	case f.minHold < 0:
		return cli.Usagef("lockstep lock: --min-hold %v is negative: want a time such as 30s", f.minHold)
	case f.holdSet && f.minHold >= f.hold:
		return cli.Usagef("lockstep lock: --min-hold %v is not less than --hold %v", f.minHold, f.hold)
	case f.yield <= 0:
		return cli.Usagef("lockstep lock: --yield %v is not positive: want a time such as 5s", f.yield)
	case f.delay < 0:
		return cli.Usagef("lockstep lock: --delay %v is negative: want a time such as 10s", f.delay)
	case f.killDaemons && !guard.CanKillDaemons():
		return cli.Usagef("lockstep: --kill-daemons needs Linux, with the /proc of this PID namespace: mount it, or omit the flag")
	case f.conflictCode < 0 || f.conflictCode > 255:
		return cli.Usagef("lockstep lock: --conflict-exit-code %d: want 0 to 255", f.conflictCode)
	}
	return nil
}

// connectContext returns a context that limits connecting to the time that --wait allows.
func (f lockFlags) connectContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if f.wait > 0 {
		return context.WithTimeout(ctx, f.wait+waitSlack)
	}
	return context.WithCancel(ctx)
}

// neverWaits reports whether the request must not be queued.
func (f lockFlags) neverWaits() bool {
	return f.try || f.outerUnknown || f.skip && !f.waitSet || f.waitSet && f.wait == 0
}

// runLocked runs the command under the requested locks. It takes those that it cannot borrow from an outer command.
func runLocked(
	ctx context.Context, conn *cli.Connector, out cli.Output, requested []client.LockRequest, command []string, f lockFlags,
) error {
	if err := f.check(); err != nil {
		return err
	}
	executable, err := lockedjob.LookPath(command[0])
	if err != nil {
		return err
	}
	var borrowed map[string]jobsocket.HeldLock
	if f.reentrant {
		borrowed, err = borrow(ctx, conn, requested, f)
		f.outerUnknown = errors.Is(err, jobsocket.ErrOtherUser)
		if err != nil && !f.outerUnknown {
			return err
		}
	}
	locks := slices.DeleteFunc(slices.Clone(requested), func(l client.LockRequest) bool { return borrowed[l.Path].Path != "" })
	defer catchSIGPIPE()()
	if len(locks) == 0 {
		return runBorrowed(ctx, out, lockedjob.Command{Path: executable, Args: command}, lockVariables(requested, borrowed), f.yield)
	}
	connecting, connected := f.connectContext(ctx)
	defer connected()
	c, err := connectJob(connecting, conn, out)
	if err != nil {
		return err
	}
	defer c.Close()
	if f.once != nil {
		if due, err := f.once.lookUp(connecting, out, c, locks[0].Path); !due {
			return err
		}
		f = f.once.withRemainingWait(f)
		connecting, connected = f.connectContext(ctx)
		defer connected()
	}
	var j *job
	err = f.atOwner(ctx, connecting, c, locks[0].Path, func(connecting context.Context, owner *client.Cluster, f lockFlags) error {
		session, err := owner.NewSession(connecting, client.WithTTL(f.ttl), client.WithClientKind(f.clientKind()),
			client.WithGrace(f.ttl/graceDivisor), client.WithLabel(f.label(command[0])), withOuterSessions(owner))
		if err != nil {
			return err
		}
		clienthooks.UseFullHolds(session) // lockedjob has its own margin
		if f.latest {
			clienthooks.FailIfMoving(session) // see errLatestMoved
		}
		j = &job{conn: conn, out: out, flags: f, client: c, session: session, over: make(chan struct{})}
		j.revoked, j.revoke = context.WithCancel(context.Background())
		err = j.take(ctx, locks)
		if err != nil {
			j.cleanUp(ctx)
		}
		return err
	})
	if err != nil {
		return conflictExit(out, err, f)
	}
	defer j.cleanUp(ctx)
	if due, err := j.beginRun(ctx); !due {
		return err
	}
	return j.run(ctx, lockedjob.Command{Path: executable, Args: command, KillDaemons: f.killDaemons}, requested, borrowed)
}

// connectJob opens the client for a command that runs a job.
func connectJob(ctx context.Context, conn *cli.Connector, out cli.Output) (*client.Client, error) {
	defer showProgress(out, maxProgressInterval, "no answer from the cluster yet; retrying until --timeout")()
	c, err := conn.Open(ctx)
	if err == nil {
		warnOfExpiry(conn, out, time.Now())
	}
	return c, err
}

// holdMinimum keeps the locks for the rest of --min-hold after the command has ended. It returns early if a lock is
// lost or revoked, or if this process is told to stop. After Ctrl-C it returns a cli.SignalError, so that a loop in
// the caller ends, too.
func holdMinimum(ctx context.Context, out cli.Output, all *client.Grants, left time.Duration, revoked <-chan struct{}) error {
	if ctx.Err() != nil {
		return nil //nolint:nilerr // the signal was for the command, whose exit code counts
	}
	if cli.IsTerminal(out.Stderr) { // cron would mail it
		out.Notef("the command has ended; holding the lock for another %v (--min-hold)", left.Round(100*time.Millisecond))
	}
	select {
	case <-time.After(left):
	case <-revoked:
	case <-all.Context().Done():
	case <-ctx.Done():
		if cause := context.Cause(ctx); errors.Is(cause, cli.SignalError{Signal: syscall.SIGINT}) {
			return cause
		}
	}
	return nil
}

// acquire acquires the locks with the options that the flags set. It may return grants together with an error; the caller
// must release them.
func acquire(
	ctx context.Context, conn *cli.Connector, out cli.Output, c *client.Cluster, session *client.Session,
	locks []client.LockRequest, f lockFlags, options ...client.LockOption,
) (*client.Grants, error) {
	if f.persistent {
		options = append(options, client.WithPersistence())
	}
	if r := f.withDefaults(client.LockRequest{}); r.Permits > 0 {
		options = append(options, client.WithPermits(r.Permits, r.Of))
	} else if f.shared || f.mode != "" {
		options = append(options, client.WithMode(r.Mode))
	}
	if f.hold > 0 {
		options = append(options, client.WithHold(f.hold))
	}
	if f.delay > 0 {
		options = append(options, client.WithLockDelay(f.delay))
	}
	lock := session.Locks(locks, append(options, client.WithOwner(lockOwner), client.WithLink(f.jobLink(os.Getenv)))...)
	w := &waitMonitor{
		out: out, timeout: conn.Timeout, client: c, session: session, paths: lock.Paths(),
		quiet: (f.skip || f.once != nil) && !isInteractive(out), latest: f.latest,
	}
	w.setID(session.ID())
	got, err := requestLocks(withInheritedSpan(ctx), out, w, lock.Acquire, f)
	if err == nil && f.latest {
		ctx, cancel := startupContext(ctx, got.Context(), f)
		defer cancel()
		err = w.awaitOlder(ctx)
	}
	return got, err
}

// requestLocks requests the locks with send, and waits as long as the flags allow.
func requestLocks[T client.Grants | client.Lease](
	ctx context.Context, out cli.Output, w *waitMonitor, send func(context.Context, ...client.LockOption) (*T, error), f lockFlags,
) (*T, error) {
	c := w.client
	if f.neverWaits() {
		got, err := send(ctx, client.WithWait(0), client.WithPriority(f.priority))
		if f.outerUnknown && isTaken(err) { // it might wait for itself, or skip forever
			return nil, fmt.Errorf("%s is not free, and --reentrant cannot tell whether an outer command holds it: %w",
				strings.Join(w.paths, ", "), jobsocket.ErrOtherUser)
		}
		if own := heldByOuter(c, err); own != "" && f.skip { // otherwise the command would be skipped silently, every time
			return nil, fmt.Errorf("not waiting for %s: %w", strings.Join(w.paths, ", "), ownLockError(own))
		}
		return got, explainRejection(ctx, out, c, w.paths, err, f)
	}
	request := []client.LockOption{client.WithPriority(f.priority)}
	if f.waitSet {
		request = append(request, client.WithWait(f.wait))
	}
	watched, stop := w.start(ctx, f.wait)
	defer stop()
	got, err := send(watched, request...)
	if err != nil && ctx.Err() == nil && watched.Err() != nil {
		return nil, fmt.Errorf("not waiting for %s any more: %w", strings.Join(w.paths, ", "), context.Cause(watched))
	}
	if own := heldByOuter(c, err); own != "" && errors.Is(err, client.ReasonDeadlock) {
		return nil, fmt.Errorf("not waiting for %s: %w", strings.Join(w.paths, ", "), ownLockError(own))
	}
	if f.skip && errors.Is(err, client.ErrTimeout) { // a timeout does not name the holder
		got, err = send(ctx, client.WithWait(0), client.WithPriority(f.priority))
	}
	return got, explainRejection(ctx, out, c, w.paths, err, f)
}

// warnOfExpiry warns if the client's certificate expires within a week. Cron mails the warning, so it is seen even on a machine
// that nobody monitors.
func warnOfExpiry(conn *cli.Connector, out cli.Output, now time.Time) {
	certificate, _ := cli.CheckCertificate(conn.Locate(), now)
	if until := certificate.ValidUntil; until != nil && until.Sub(now) < 7*24*time.Hour {
		out.Notef("%s: renew it with lockstepd certs renew, or jobs on this machine will fail", certificate.Warning)
	}
}

// catchSIGPIPE catches SIGPIPE until stop is called, so that a write to a closed pipe fails and this process can still
// release its locks. Child processes are not affected.
func catchSIGPIPE() (stop func()) {
	if signal.Ignored(syscall.SIGPIPE) {
		return func() {}
	}
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	return func() { signal.Stop(broken) }
}
