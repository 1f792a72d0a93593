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
	runIDVariable = "LOCKSTEP_RUN_ID"
	// resolveWait is how long --once-per waits if the cluster is unavailable at startup. The usual
	// deadline is the next scheduled time, but only the cluster can compute that.
	resolveWait = time.Hour
	// longestWait is the longest lock wait that the server accepts.
	longestWait = 30 * 24 * time.Hour
	// outagePause is the retry interval during an outage.
	outagePause = time.Second
)

// onceFlags holds the run-once flags.
type onceFlags struct {
	id, schedule, zone string
	retry, rerun       bool
	retain             time.Duration
}

// onceRun holds the state of a --once or --once-per job. It is preserved across reconnections.
type onceRun struct {
	// If --once-per is set, onceFlags.id is empty until the cluster has derived the run ID from the schedule.
	onceFlags
	start time.Time
	// deadline is when to stop waiting. If untilNext is set, lookUp updates it to the next scheduled time.
	deadline  time.Time
	untilNext bool
	// skipWarning is set if the start is far from the scheduled time.
	skipWarning string
	// attempt is nil until the cluster has recorded the start of the run.
	attempt *once.Attempt
}

func (o *onceFlags) define(flags *pflag.FlagSet) {
	flags.StringVar(&o.id, "once", "", "run CMD at most once across all hosts for this run `ID`")
	flags.StringVar(&o.schedule, "once-per", "",
		"run CMD at most once per scheduled time; must match the cron `schedule` that starts the job")
	flags.StringVar(&o.zone, "time-zone", "", "the scheduler's time `zone`, such as UTC or Europe/Berlin; required with --once-per")
	flags.BoolVar(&o.retry, "retry", false, "run CMD again if the last attempt failed or did not finish")
	flags.BoolVar(&o.rerun, "rerun", false, "run CMD again even if the last attempt succeeded")
	flags.DurationVar(&o.retain, "retain", 0,
		"how long to keep the run record; after that, a --once ID can run again (default: no limit)")
}

// check validates the run-once flags. first is the first lock on the command line, which identifies the job.
func (o *onceFlags) check(flags *pflag.FlagSet, f lockFlags, first client.LockRequest) error {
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
	case named && o.id == "":
		return cli.Usagef("lockstep lock: --once is empty: expected a run ID such as v4.2")
	case scheduled && o.schedule == "":
		return cli.Usagef("lockstep lock: --once-per is empty: expected a schedule such as '0 2 * * *'")
	case scheduled && o.zone == "":
		return cli.Usagef("lockstep lock: --once-per requires --time-zone; specify the scheduler's time zone, such as UTC or Europe/Berlin")
	case flags.Changed("retain") && o.retain <= 0:
		return cli.Usagef("lockstep lock: invalid --retain %v: must be positive; omit it to keep the record", o.retain)
	case f.reentrant:
		return cli.Usagef("lockstep lock: --reentrant cannot be used with --once or --once-per")
	case f.withDefaults(first).Mode != client.ModeExclusive:
		return cli.Usagef("lockstep lock: the first lock (%s) identifies the job and must be exclusive; "+
			"list other locks, such as shared:/b, after it", first.Path)
	}
	return nil
}

// runOnce calls runLocked for a run-once job, retrying until the deadline if the cluster is
// unavailable. The run record makes retries safe.
func runOnce(ctx context.Context, conn *cli.Connector, out cli.Output, locks []client.LockRequest, command []string, f lockFlags) error {
	r := f.once
	r.untilNext = r.schedule != "" && !f.waitSet && !f.try && !f.skip
	if r.untilNext {
		f.wait, f.waitSet = resolveWait, true
	}
	r.start, r.deadline = f.began, f.began.Add(f.wait)
	for tries := 0; ; tries++ {
		err := runLocked(ctx, conn, out, locks, command, f)
		if r.attempt != nil || ctx.Err() != nil {
			return err
		}
		if !isOutage(err) || time.Until(r.deadline) <= outagePause {
			if isOutage(err) || errors.Is(err, client.ErrTimeout) {
				out.Notef("run %s was not started on this host; to check its status, run: lockstep runs %s",
					prose.EscapeControl(cmp.Or(r.id, r.schedule)), prose.SafeShellArg(locks[0].Path, "PATH"))
			}
			return err
		}
		if tries == 0 {
			out.Notef("%s; trying again until %s", cli.Message(err), r.deadline.Format(time.RFC3339))
		}
		if !cli.Sleep(ctx, outagePause) {
			return context.Cause(ctx)
		}
		f = r.withRemainingWait(f)
	}
}

// withRemainingWait returns f with its wait limit, if any, set to the time left until the deadline.
func (r *onceRun) withRemainingWait(f lockFlags) lockFlags {
	if f.wait > 0 {
		f.began, f.wait = time.Now(), max(time.Until(r.deadline).Round(time.Millisecond), time.Millisecond)
	}
	return f
}

func isOutage(err error) bool {
	lasting := errors.Is(err, client.ReasonLimit) || errors.Is(err, client.ReasonIncompatibleVersion)
	return errors.Is(err, cli.ErrNoResponse) || client.Retryable(err) && !lasting
}

// lookUp resolves the run ID and reports whether the command may still need to run. This lets a late
// host skip waiting for the lock if the run has already succeeded.
func (r *onceRun) lookUp(ctx context.Context, out cli.Output, c *client.Client, path string) (due bool, err error) {
	var status once.Status
	if r.id == "" {
		status, err = once.Resolve(ctx, c, path, once.Schedule{Cron: r.schedule, TimeZone: r.zone, Start: r.start})
	} else {
		status, err = once.Get(ctx, c, path, r.id)
	}
	if err != nil {
		return false, err
	}
	r.id, r.skipWarning = status.ID, cmp.Or(r.skipWarning, status.SkipWarning)
	if r.untilNext && !status.Next.IsZero() {
		r.deadline = r.start.Add(min(status.Next.Sub(r.start), longestWait))
	}
	if status.Succeeded() && !r.rerun {
		r.noteSkipped(out)
		return false, nil
	}
	err = r.checkNotStale()
	return err == nil, err
}

// checkNotStale returns an error after the next scheduled time, to avoid starting every missed run after an outage.
func (r *onceRun) checkNotStale() error {
	if !r.untilNext || !time.Now().After(r.deadline) {
		return nil
	}
	return &cli.Error{
		Text: fmt.Sprintf("not starting run %s: the cluster was unavailable until after the next scheduled time", r.id),
		Code: cli.ExitUnavailable,
		Hint: "to run it anyway, replace --once-per and --time-zone with --once " + r.id,
	}
}

func (r *onceRun) noteSkipped(out cli.Output) {
	if r.skipWarning != "" {
		out.Notef("warning: %s", r.skipWarning)
	} else if isInteractive(out) { // avoid triggering cron email
		out.Notef("run %s has already succeeded: skipping the command; to run it again, add --rerun", r.id)
	}
}

// beginRun records the start of a run-once job and reports whether the command should run. It always
// returns true for other jobs.
func (j *job) beginRun(ctx context.Context) (due bool, err error) {
	r := j.flags.once
	if r == nil {
		return true, nil
	}
	if err := r.checkNotStale(); err != nil { // the server's wait limit excludes outages
		return false, err
	}
	options := []once.Option{once.WithRetention(r.retain)}
	if r.retry {
		options = append(options, once.WithRetry())
	}
	if r.rerun {
		options = append(options, once.WithRerun())
	}
	r.attempt, err = once.Begin(ctx, j.client, j.held[0], r.id, options...)
	if r.attempt == nil && err == nil {
		r.noteSkipped(j.out)
	}
	return r.attempt != nil, err
}

// finishRun records the outcome of a run-once job, and does nothing for other jobs. An interrupted run
// is left marked as unfinished, because its work may be incomplete. If the command exited with code 0
// after a stop signal, finishRun returns a cli.SignalError.
func (j *job) finishRun(ctx context.Context, succeeded bool, outcome lockedjob.Outcome) error {
	r := j.flags.once
	switch {
	case r == nil:
		return nil
	case succeeded && outcome.Interrupt != 0:
		j.failed = true
		j.out.Notef("run %s was interrupted by a signal and is recorded as unfinished", r.id)
		return cli.SignalError{Signal: outcome.Interrupt}
	case outcome.Lost || outcome.Interrupt != 0:
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	if !succeeded { // use a short timeout, since unfinished and failed runs are treated the same way
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cli.EndTimeout)
		defer cancel()
	}
	if err := r.attempt.Finish(ctx, succeeded); err != nil {
		j.out.Notef("the run may be recorded as unfinished: %s", cli.Message(err))
	}
	return nil
}
