package lockcmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"

	"lockstep/client"
	"lockstep/client/once"
	"lockstep/client/once/schedule"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

const (
	runIDVariable = "LOCKSTEP_RUN_ID"
	// maxEarly is how long before its time a run may start without a warning.
	maxEarly = 5 * time.Minute
	// outagePause is the pause between two attempts to reach the cluster for a run.
	outagePause = time.Second
)

const onceHelp = `With --once ID, CMD runs at most once for that ID, however many hosts start it. The value of the
first lock records the last 32 run IDs; "lockstep get PATH" shows them. Other hosts wait
for the outcome, and exit silently with 0 if the run is done. If it has failed or was never
finished, they exit with 65, or run it again if they have --retry. CMD gets LOCKSTEP_RUN_ID.

With --once-per, the run ID is the scheduled time nearest to this host's clock, such as
2027-01-31T02:00:00Z. Give it the schedule and the time zone of the cron job that starts
lockstep: it does not wait for that time. It waits for the lock, and for a cluster that is down,
until the next scheduled time or the end of --wait.`

// onceFlags are the flags that let a command run once.
type onceFlags struct {
	// id is the run ID. It is empty if the command runs each time.
	id, schedule, zone string
	retry              bool
	// at is the time of a scheduled run.
	at time.Time
}

func (o *onceFlags) define(flags *pflag.FlagSet) {
	flags.StringVar(&o.id, "once", "", "run CMD at most once for this `ID`, such as a release")
	flags.StringVar(&o.schedule, "once-per", "", "run CMD at most once for each time of this cron `schedule`, such as '0 2 * * *'")
	flags.StringVar(&o.zone, "time-zone", "UTC", "time `zone` of --once-per, such as Europe/Berlin; required unless this host uses UTC")
	flags.BoolVar(&o.retry, "retry", false, "with --once or --once-per: repeat a run that has failed or was never finished")
}

// chooseRunID checks the flags of onceFlags, and sets the run ID. first is the lock that has the record.
func (f *lockFlags) chooseRunID(flags *pflag.FlagSet, first client.LockRequest) error {
	named, scheduled := flags.Changed("once"), flags.Changed("once-per")
	switch {
	case named && scheduled:
		return cli.Usagef("lockstep lock: --once and --once-per both set the run ID: choose one")
	case flags.Changed("time-zone") && !scheduled:
		return cli.Usagef("lockstep lock: --time-zone needs --once-per")
	case f.once.retry && !named && !scheduled:
		return cli.Usagef("lockstep lock: --retry needs --once or --once-per")
	case !named && !scheduled:
		return nil
	case f.reentrant:
		return cli.Usagef("lockstep lock: a command that runs once needs a lock of its own: remove --reentrant")
	case f.withDefaults(first).Mode != client.ModeExclusive:
		return cli.Usagef("lockstep lock: the first lock, %s, records the run IDs and must be exclusive: name other locks after it, "+
			"such as shared:/b", first.Path)
	case scheduled && !flags.Changed("time-zone") && !usesUTC(f.began):
		return cli.Usagef("lockstep lock: this host does not use UTC, so --once-per needs the zone in which the job is scheduled: " +
			"add --time-zone with a name such as Europe/Berlin, or UTC")
	case scheduled:
		return f.chooseScheduledRunID()
	}
	if err := once.CheckID(f.once.id); err != nil {
		return cli.Usagef("lockstep lock: --once: %w", err)
	}
	return nil
}

// usesUTC reports whether the zone of now equals UTC all year.
func usesUTC(now time.Time) bool {
	for month := range 12 {
		if _, offset := now.AddDate(0, month, 0).Zone(); offset != 0 {
			return false
		}
	}
	return true
}

func (f *lockFlags) chooseScheduledRunID() error {
	s, err := schedule.Parse(f.once.schedule, f.once.zone, f.began)
	if err != nil {
		return cli.Usagef("lockstep lock: --once-per %s: %w", prose.ShellQuote(f.once.schedule), err)
	}
	f.once.at = s.Nearest(f.began)
	f.once.id = schedule.ID(f.once.at)
	if !f.waitSet && !f.try && !f.skip {
		const longestWait = 30 * 24 * time.Hour // that the service accepts
		f.wait, f.waitSet = min(s.Next(f.once.at).Sub(f.began), longestWait), true
	}
	return nil
}

// runOnce is runLocked for a run ID. It tries again during an outage, until --wait ends: the record makes that safe.
func runOnce(ctx context.Context, conn *cli.Connector, out cli.Output, locks []client.LockRequest, command []string, f lockFlags) error {
	deadline := f.began.Add(f.wait)
	for tries := 0; ; tries++ {
		err := runLocked(ctx, conn, out, locks, command, f)
		over := time.Until(deadline) <= outagePause
		if ctx.Err() == nil && (errors.Is(err, client.ErrTimeout) || over && errors.Is(err, client.ErrUnavailable)) {
			out.Notef("run %s has not started on this host; to see what has run: lockstep get %s", f.once.id, prose.ShellQuote(locks[0].Path))
		}
		if !isOutage(err) || ctx.Err() != nil || over {
			return err
		}
		if tries == 0 {
			out.Notef("%s; trying again until %s", cli.Message(err), deadline.Format(time.RFC3339))
		}
		if !cli.Sleep(ctx, outagePause) {
			return context.Cause(ctx)
		}
		f.began, f.wait = time.Now(), time.Until(deadline)
		if f.wait < time.Millisecond {
			return err
		}
	}
}

func isOutage(err error) bool {
	lasting := errors.Is(err, client.ReasonLimit) || errors.Is(err, client.ReasonVersion)
	return errors.Is(err, cli.ErrNoResponse) || client.Retryable(err) && !lasting
}

// isDone reports whether the run is done. A late host then need not wait for a later run.
func (o onceFlags) isDone(ctx context.Context, conn *cli.Connector, out cli.Output, c *client.Client, path string) (bool, error) {
	if o.id == "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, conn.Timeout)
	defer cancel()
	done, err := once.Done(ctx, c, path, o.id)
	if done {
		o.noteDone(out)
	}
	return done, err
}

func (o onceFlags) noteDone(out cli.Output) {
	if isInteractive(out) {
		out.Notef("run %s is done already: not running the command", o.id)
	}
}

// beginRun records the start of the job's run, if it has one. It reports whether the command has to run.
func (j *job) beginRun(ctx context.Context) (due bool, err error) {
	o := j.flags.once
	if o.id == "" {
		return true, nil
	}
	var options []once.Option
	if o.retry {
		options = append(options, once.WithRetry())
	}
	j.onceRun, err = once.Begin(ctx, j.client, j.held[0], o.id, options...)
	switch early := time.Until(o.at); {
	case err != nil:
	case j.onceRun == nil:
		o.noteDone(j.out)
	case early > maxEarly:
		j.out.Notef("starting run %s %v early; it will not run again at its time. For an extra run, leave --once-per out",
			o.id, early.Round(time.Minute))
	}
	return j.onceRun != nil, err
}

// finishRun records the outcome of the job's run, if it has one. The exit code stays that of the command.
func (j *job) finishRun(ctx context.Context, succeeded bool) {
	if j.onceRun == nil {
		return
	}
	ctx = context.WithoutCancel(ctx)
	if !succeeded { // an unfinished run has the same effect as a failed one, so this is not worth a long wait
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cli.EndTimeout)
		defer cancel()
	}
	if err := j.onceRun.Finish(ctx, succeeded); err != nil {
		j.out.Notef("the run may count as unfinished: %s", cli.Message(err))
	}
}
