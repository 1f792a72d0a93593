package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"lockstep/client"
	"lockstep/client/once"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/lockedjob"
	"lockstep/internal/prose"
)

const (
	runIDEnvVar = "LOCKSTEP_RUN_ID"
	// startupOutageTimeout is how long --once-per waits if the cluster is unavailable at startup. The usual
	// deadline is the next scheduled time, but only the cluster can compute that.
	startupOutageTimeout = time.Hour
	// maxServerLockWait is the longest lock wait that the server accepts.
	maxServerLockWait   = 30 * 24 * time.Hour
	outageRetryInterval = time.Second
)

type runOnceFlags struct {
	runID, schedule, timeZone   string
	retryFailed, rerunSucceeded bool
	recordRetention             time.Duration
}

// runOnceJob holds the state of a --once or --once-per job. It is preserved across reconnections.
type runOnceJob struct {
	// If --once-per is set, runOnceFlags.runID is empty until the cluster has derived the run ID
	// from the schedule.
	runOnceFlags
	startedAt time.Time
	// If waitUntilNextRun is set, resolveRunIDAndCheckDue updates waitDeadline to the next scheduled time.
	waitDeadline     time.Time
	waitUntilNextRun bool
	// skipWarning is set if the start is far from the scheduled time.
	skipWarning string
	// attempt is nil until the cluster has recorded the start of the run.
	attempt *once.Attempt
}

func (o *runOnceFlags) registerFlags(flags *pflag.FlagSet) {
	flags.StringVar(&o.runID, "once", "", "run CMD at most once across all hosts for this run `ID`")
	flags.StringVar(&o.schedule, "once-per", "",
		"run CMD at most once per scheduled time; must match the cron `schedule` that starts the job")
	flags.StringVar(&o.timeZone, "time-zone", "", "the scheduler's time `zone`, such as UTC or Europe/Berlin; required with --once-per")
	flags.BoolVar(&o.retryFailed, "retry", false, "run CMD again if the last attempt failed or did not finish")
	flags.BoolVar(&o.rerunSucceeded, "rerun", false, "run CMD again even if the last attempt succeeded")
	flags.DurationVar(&o.recordRetention, "retain", 0,
		"how long to keep the run record; after that, a --once ID can run again (default: no limit)")
}

// validate validates the run-once flags. first is the first lock on the command line, which identifies the job.
func (o *runOnceFlags) validate(flags *pflag.FlagSet, f lockFlags, first client.LockRequest) error {
	named, scheduled := flags.Changed("once"), flags.Changed("once-per")
	for _, name := range []string{"retry", "rerun", "retain"} {
		if flags.Changed(name) && !named && !scheduled {
			return cli.Usagef("lockstep lock: --%s requires --once or --once-per", name)
		}
	}
	switch {
	case named && scheduled:
		return cli.Usagef("lockstep lock: --once and --once-per cannot be used together")
	case flags.Changed("time-zone") && !scheduled:
		return cli.Usagef("lockstep lock: --time-zone requires --once-per")
	case !named && !scheduled:
		return nil
	case named && o.runID == "":
		return cli.Usagef("lockstep lock: --once is empty: expected a run ID such as v4.2")
	case scheduled && o.schedule == "":
		return cli.Usagef("lockstep lock: --once-per is empty: expected a schedule such as '0 2 * * *'")
	case scheduled && o.timeZone == "":
		return cli.Usagef("lockstep lock: --once-per requires --time-zone; specify the scheduler's time zone, such as UTC or Europe/Berlin")
	case flags.Changed("retain") && o.recordRetention <= 0:
		return cli.Usagef("lockstep lock: invalid --retain %v: must be positive; omit it to keep the record", o.recordRetention)
	case f.reentrant:
		return cli.Usagef("lockstep lock: --reentrant cannot be used with --once or --once-per")
	case f.withDefaultMode(first).Mode != client.ModeExclusive:
		return cli.Usagef("lockstep lock: the first lock (%s) identifies the job and must be exclusive; "+
			"list other locks, such as shared:/b, after it", first.Path)
	}
	return nil
}

// runOnce calls runUnderLocks for a run-once job, retrying until the deadline if the cluster is
// unavailable. The run record makes retries safe.
func runOnce(ctx context.Context, conn *cli.Connector, out cli.Output, locks []client.LockRequest, command []string, f lockFlags) error {
	r := f.runOnceJob
	r.waitUntilNextRun = r.schedule != "" && !f.hasMaxWait && !f.tryOnly && !f.skipIfHeld
	if r.waitUntilNextRun {
		f.maxWait, f.hasMaxWait = startupOutageTimeout, true
	}
	r.startedAt, r.waitDeadline = f.waitStartedAt, f.waitStartedAt.Add(f.maxWait)
	for tries := 0; ; tries++ {
		err := runUnderLocks(ctx, conn, out, locks, command, f)
		if r.attempt != nil || ctx.Err() != nil {
			return err
		}
		if !isOutage(err) || time.Until(r.waitDeadline) <= outageRetryInterval {
			if isOutage(err) || errors.Is(err, client.ErrTimeout) {
				out.Notef("run %s was not started on this host; to check its status, run: lockstep runs %s",
					prose.EscapeControl(cmp.Or(r.runID, r.schedule)), prose.SafeShellArg(locks[0].Path, "PATH"))
			}
			return err
		}
		if tries == 0 {
			out.Notef("%s; trying again until %s", cli.FormatError(err), r.waitDeadline.Format(time.RFC3339))
		}
		if !cli.Sleep(ctx, outageRetryInterval) {
			return context.Cause(ctx)
		}
		f = r.withRemainingWait(f)
	}
}

// withRemainingWait returns f with its wait limit, if any, set to the time left until the deadline.
func (r *runOnceJob) withRemainingWait(f lockFlags) lockFlags {
	if f.maxWait > 0 {
		f.waitStartedAt, f.maxWait = time.Now(), max(time.Until(r.waitDeadline).Round(time.Millisecond), time.Millisecond)
	}
	return f
}

func isOutage(err error) bool {
	lasting := errors.Is(err, client.ReasonLimit) || errors.Is(err, client.ReasonIncompatibleVersion)
	return errors.Is(err, cli.ErrNoResponse) || client.Retryable(err) && !lasting
}

// resolveRunIDAndCheckDue resolves the run ID and reports whether the command may still need to run. This lets a late
// host skip waiting for the lock if the run has already succeeded.
func (r *runOnceJob) resolveRunIDAndCheckDue(ctx context.Context, out cli.Output, c *client.Client, path string) (due bool, err error) {
	var status once.Status
	if r.runID == "" {
		status, err = once.Resolve(ctx, c, path, once.Schedule{Cron: r.schedule, TimeZone: r.timeZone, StartTime: r.startedAt})
	} else {
		status, err = once.Get(ctx, c, path, r.runID)
	}
	if err != nil {
		return false, err
	}
	r.runID, r.skipWarning = status.ID, cmp.Or(r.skipWarning, status.SkipWarning)
	if r.waitUntilNextRun && !status.NextTime.IsZero() {
		r.waitDeadline = r.startedAt.Add(min(status.NextTime.Sub(r.startedAt), maxServerLockWait))
	}
	if status.Succeeded() && !r.rerunSucceeded {
		r.printSkipNotice(out)
		return false, nil
	}
	err = r.checkNextRunNotDue()
	return err == nil, err
}

// checkNextRunNotDue returns an error after the next scheduled time, to avoid starting every missed
// run after an outage.
func (r *runOnceJob) checkNextRunNotDue() error {
	if !r.waitUntilNextRun || !time.Now().After(r.waitDeadline) {
		return nil
	}
	return &cli.Error{
		Message:  fmt.Sprintf("not starting run %s: the cluster was unavailable until after the next scheduled time", r.runID),
		ExitCode: cli.ExitUnavailable,
		Hint:     "to run it anyway, replace --once-per and --time-zone with --once " + r.runID,
	}
}

func (r *runOnceJob) printSkipNotice(out cli.Output) {
	if r.skipWarning != "" {
		out.Notef("warning: %s", r.skipWarning)
	} else if isInteractive(out) { // avoid triggering cron email
		out.Notef("run %s has already succeeded: skipping the command; to run it again, add --rerun", r.runID)
	}
}

// recordJobRunStart records the start of a run-once job and reports whether the command should run. It always
// returns true for other jobs.
func (j *lockJob) recordJobRunStart(ctx context.Context) (due bool, err error) {
	r := j.flags.runOnceJob
	if r == nil {
		return true, nil
	}
	if err := r.checkNextRunNotDue(); err != nil { // the server's wait limit excludes outages
		return false, err
	}
	options := []once.Option{once.WithRetention(r.recordRetention)}
	if r.retryFailed {
		options = append(options, once.WithRetry())
	}
	if r.rerunSucceeded {
		options = append(options, once.WithRerun())
	}
	r.attempt, err = once.Begin(ctx, j.client, j.orderedGrants[0], r.runID, options...)
	if r.attempt == nil && err == nil {
		r.printSkipNotice(j.out)
	}
	return r.attempt != nil, err
}

// recordJobRunOutcome records the outcome of a run-once job, and does nothing for other jobs. An interrupted run
// is left marked as unfinished, because its work may be incomplete. If the command exited with code 0
// after a stop signal, recordJobRunOutcome returns a cli.SignalError.
func (j *lockJob) recordJobRunOutcome(ctx context.Context, succeeded bool, outcome lockedjob.Outcome) error {
	r := j.flags.runOnceJob
	switch {
	case r == nil:
		return nil
	case succeeded && outcome.InterruptSignal != 0:
		j.commandFailed = true
		j.out.Notef("run %s was interrupted by a signal and is recorded as unfinished", r.runID)
		return cli.SignalError{Signal: outcome.InterruptSignal}
	case outcome.LockLost || outcome.InterruptSignal != 0:
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	if !succeeded { // use a short timeout, since unfinished and failed runs are treated the same way
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cli.ReleaseTimeout)
		defer cancel()
	}
	if err := r.attempt.Finish(ctx, succeeded); err != nil {
		j.out.Notef("the run may be recorded as unfinished: %s", cli.FormatError(err))
	}
	return nil
}
