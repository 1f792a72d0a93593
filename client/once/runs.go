package once

import (
	"cmp"
	"context"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/prose"
)

// State is the progress or outcome of a run.
type State string

// The states of a run. Unfinished means that its grant ended before an outcome was recorded.
const (
	Running    State = "running"
	Succeeded  State = "succeeded"
	Failed     State = "failed"
	Unfinished State = "unfinished"
)

var runStatesByProto = map[lockstepv1.RunState]State{
	lockstepv1.RunState_RUN_STATE_RUNNING:    Running,
	lockstepv1.RunState_RUN_STATE_SUCCEEDED:  Succeeded,
	lockstepv1.RunState_RUN_STATE_FAILED:     Failed,
	lockstepv1.RunState_RUN_STATE_UNFINISHED: Unfinished,
}

// Run is the record of a run ID. It describes the latest attempt.
type Run struct {
	Path  string `json:"path"`
	ID    string `json:"id"`
	State State  `json:"state"`
	// Attempts is the number of times the run has been started.
	Attempts  int          `json:"attempts"`
	Token     client.Token `json:"token"`
	Principal string       `json:"principal"`
	Host      string       `json:"host"`
	// StartTime comes from the server's wall clock, and is for display only.
	StartTime time.Time `json:"start_time"`
	// Duration is how long the run took, excluding any time without a leader. It is 0 while the run is
	// in progress.
	Duration  time.Duration `json:"duration_ns"`
	Retention time.Duration `json:"retention_ns,omitempty"`
}

// IsPresumed reports whether the attempt is only presumed, because a restore may have lost its record. Such
// a run is unfinished, and its token, principal and start time are those of the call that was rejected.
func (r Run) IsPresumed() bool { return r.Host == "unknown (restore)" }

func runFromProto(m *lockstepv1.Run) Run {
	return Run{
		Path: m.GetPath(), ID: m.GetId(), State: runStatesByProto[m.GetState()], Attempts: int(m.GetAttempts()),
		Token: client.Token(m.GetToken()), Principal: m.GetPrincipal(), Host: m.GetHost(), StartTime: parseTime(m.GetStartTime()),
		Duration:  time.Duration(m.GetDurationMs()) * time.Millisecond,
		Retention: time.Duration(m.GetRetentionMs()) * time.Millisecond,
	}
}

func parseTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text) // an unset field gives the zero time
	return t
}

// rejectionError returns the error explaining why this record prevents another run, or nil if the run succeeded.
func (r Run) rejectionError() error {
	if r.State == Succeeded {
		return nil
	}
	if r.IsPresumed() {
		return fmt.Errorf("not running %q of %s: %w", r.ID, r.Path, lostRunError{})
	}
	sentinel := ErrUnfinished
	if r.State == Failed {
		sentinel = ErrFailed
	}
	return fmt.Errorf("not running %q of %s: %w (attempt %d, started at %s on %s)",
		r.ID, r.Path, sentinel, r.Attempts, r.StartTime.Format(time.RFC3339), cmp.Or(prose.EscapeControl(r.Host), "an unknown host"))
}

// Schedule describes when a scheduler starts a job.
type Schedule struct {
	// Cron is a five-field cron expression, such as "0 2 * * *", or a shorthand such as "@daily".
	Cron string
	// TimeZone is the scheduler's IANA time zone, such as "Europe/Berlin" or "UTC". It is required.
	TimeZone string
	// StartTime is when the scheduler started the job. The default is now. Set it if you retry a call,
	// so that the retry gets the same run ID.
	StartTime time.Time
}

// Status describes the state of a run ID.
type Status struct {
	// ID is the normalized run ID. Timestamps have the form 2027-01-31T02:00:00Z.
	ID string
	// NextTime is the next scheduled time. It is only set by Resolve.
	NextTime time.Time
	// SkipWarning is set by Resolve if the start is more than 5 minutes after the scheduled time. Log it
	// if you skip the job as a duplicate.
	SkipWarning string
	// Floor is the job's latest scheduled time that was evicted or pruned, or "" if there is none. Times
	// up to the floor are rejected with [ErrTooOld] unless they have a record.
	Floor string
	// Run is nil if the ID has no record.
	Run *Run
}

// Succeeded reports whether the latest attempt has succeeded.
func (s Status) Succeeded() bool { return s.Run != nil && s.Run.State == Succeeded }

// Get looks up a run ID without acquiring the lock. It returns client.ErrInvalid for an invalid ID,
// and the errors from client.Client.GetLock.
func Get(ctx context.Context, c *client.Client, path, id string) (Status, error) {
	return sendGetRun(ctx, c, &lockstepv1.GetRun{Path: path, Id: id})
}

// Resolve is like [Get] for the most recent scheduled time. It returns client.ErrInvalid for an
// invalid schedule or time zone, or a start time that is far from the server's clock.
func Resolve(ctx context.Context, c *client.Client, path string, s Schedule) (Status, error) {
	if s.StartTime.IsZero() {
		s.StartTime = clientapi.Of(c).Now()
	}
	start := s.StartTime.UTC().Format(time.RFC3339Nano)
	return sendGetRun(ctx, c, &lockstepv1.GetRun{Path: path, Schedule: s.Cron, TimeZone: s.TimeZone, StartTime: start})
}

func sendGetRun(ctx context.Context, c *client.Client, m *lockstepv1.GetRun) (Status, error) {
	const op = "look up a run of"
	api := clientapi.Of(c)
	if err := cmp.Or(
		api.CheckString("", "the run ID", m.GetId()),
		api.CheckString("", "the schedule", m.GetSchedule()),
		api.CheckString("", "the time zone", m.GetTimeZone()),
	); err != nil {
		return Status{}, err
	}
	response, _, err := api.ReadRouted(ctx, op, m.GetPath(), nil /* opts */, func(clientapi.ReadParams) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetRun{GetRun: m}}
	})
	if err != nil {
		return Status{}, err
	}
	info := response.GetRunInfo()
	status := Status{ID: info.GetId(), NextTime: parseTime(info.GetNextTime()), SkipWarning: info.GetSkipWarning(), Floor: info.GetFloor()}
	if info.GetRun() != nil {
		status.Run = new(runFromProto(info.GetRun()))
	}
	return status, nil
}

// List returns the runs for all jobs at or below prefix, sorted by path. Within a job, named runs come first,
// followed by scheduled runs from oldest to newest. It returns the same errors as [client.Client.ListLocks].
func List(ctx context.Context, from client.Target, prefix string, opts ...client.ReadOption) ([]Run, client.ReadInfo, error) {
	list := clientapi.Of(from).ListRuns(ctx, prefix, opts)
	var runs []Run
	for m, err := range list.All() {
		if err != nil {
			return nil, client.ReadInfo{}, err
		}
		runs = append(runs, runFromProto(m))
	}
	return runs, list.ReadInfo(), nil
}

// Delete deletes a run record so that the ID can be used again, and reports whether the record
// existed. It requires the force permission. It returns client.ReasonRunActive if the run is in
// progress, or client.ReasonRunUnknown if another attempt started during the call.
func Delete(ctx context.Context, c *client.Client, path, id string) (deleted bool, err error) {
	status, err := Get(ctx, c, path, id)
	if err != nil || status.Run == nil {
		return false, err
	}
	err = sendDeleteRun(ctx, c, &lockstepv1.DeleteRun{Path: path, Id: status.ID, Token: uint64(status.Run.Token)})
	return err == nil, err
}

func sendDeleteRun(ctx context.Context, c *client.Client, m *lockstepv1.DeleteRun) error {
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_DeleteRun{DeleteRun: m}}
	_, err := clientapi.Of(c).SendRouted(ctx, "delete a run of", m.GetPath(), frame)
	return err
}
