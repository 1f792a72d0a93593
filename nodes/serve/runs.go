package serve

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
	"lockstep/nodes/schedule"
)

const (
	// startTimeFormat is RFC 3339 with milliseconds, which every language can parse.
	startTimeFormat = "2006-01-02T15:04:05.000Z07:00"
	// maxScheduleBytes is the maximum length of a cron expression. maxTimeTextBytes is the maximum length of a
	// time zone name or start time.
	maxScheduleBytes = 512
	maxTimeTextBytes = 64
	// maxExpectedJobStartDelay is how long after its scheduled time a correctly configured job may start. Time zones
	// differ by at least 15 minutes.
	maxExpectedJobStartDelay = 5 * time.Minute
)

type jobRunSelector interface {
	GetId() string
	GetSchedule() string
	GetTimeZone() string
	GetStartTime() string
}

func checkJobRunSelector(m jobRunSelector) error {
	switch {
	case (m.GetId() == "") == (m.GetSchedule() == ""):
		return errors.New("specify either a run ID or a schedule")
	case m.GetId() != "" && m.GetTimeZone() != "":
		return errors.New("a time zone applies only to a schedule: add an offset to the run ID instead")
	}
	return cmp.Or(
		checkTextField("run ID", m.GetId(), engine.MaxRunIDBytes), checkTextField("schedule", m.GetSchedule(), maxScheduleBytes),
		checkTextField("time zone", m.GetTimeZone(), maxTimeTextBytes), checkTextField("start time", m.GetStartTime(), maxTimeTextBytes),
	)
}

// resolveJobRun returns the run that a request identifies. Only its ID enters the log, so the engine
// depends on neither the wall clock nor the time zone database.
func (req *request) resolveJobRun(m jobRunSelector) (run schedule.JobRun, err error) {
	if err := checkJobRunSelector(m); err != nil {
		return run, err
	}
	now := req.server.clocks.Wall()
	if m.GetSchedule() == "" {
		return schedule.NormalizeRunID(m.GetId(), now)
	}
	start, err := time.Parse(time.RFC3339, m.GetStartTime())
	if err != nil {
		return run, fmt.Errorf("invalid start time %q: a schedule requires the job's start time in RFC 3339 format", m.GetStartTime())
	}
	return schedule.ResolveJobRun(m.GetSchedule(), m.GetTimeZone(), start, now)
}

// normalizeStoredJobRunID normalizes the ID of an existing run. It skips the clock check, so that a bad
// clock cannot prevent an outcome from being recorded.
func normalizeStoredJobRunID(id string) (string, error) {
	run, err := schedule.NormalizeRunID(id, time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC))
	return run.ID, err
}

func checkGetJobRun(f *lockstepv1.ClientFrame) error { return checkJobRunSelector(f.GetGetRun()) }

func getJobRun(req *request) {
	run, err := req.resolveJobRun(req.frame.GetGetRun())
	if err != nil {
		req.fail(invalidRequestProblem("%v", err))
		return
	}
	out := &lockstepv1.GetRunResponse{
		Id: run.ID, Run: protoconv.Run(req.readView.Run(req.readPath, run.ID)), Floor: req.readView.RunFloor(req.readPath),
		ReadInfo: req.readView.readInfo,
	}
	if !run.NextScheduledAt.IsZero() {
		out.NextTime = run.NextScheduledAt.UTC().Format(time.RFC3339)
		out.SkipWarning = formatLateStartWarning(req.frame.GetGetRun(), run)
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_RunInfo{RunInfo: out}})
}

// formatLateStartWarning returns a message if a job started so late that it may not be a duplicate
// of run, or else "".
func formatLateStartWarning(m jobRunSelector, run schedule.JobRun) string {
	start, _ := time.Parse(time.RFC3339, m.GetStartTime()) // validated by resolveJobRun
	delay := start.Sub(run.ScheduledAt)
	if delay <= maxExpectedJobStartDelay {
		return ""
	}
	return fmt.Sprintf("skipping run %s, which has already succeeded, although this job started %v after that time: "+
		"check that the schedule %q and the time zone %s match your scheduler",
		run.ID, delay.Round(time.Second), m.GetSchedule(), m.GetTimeZone())
}

func checkListJobRuns(f *lockstepv1.ClientFrame) error {
	m := f.GetListRuns()
	return cmp.Or(checkPageCursor(m.GetAfterPath()), checkTextField("run ID", m.GetAfterId(), engine.MaxRunIDBytes))
}

func listJobRuns(req *request) {
	m, out := req.frame.GetListRuns(), &lockstepv1.ListRunsResponse{ReadInfo: req.readView.readInfo}
	page := newPageBudget(m.GetLimit())
	prefix := req.recordPrefix()
	for run := range req.readView.Runs(prefix, m.GetAfterPath(), m.GetAfterId()) {
		if m.GetExact() && run.Path != prefix {
			break
		}
		if !page.tryReserve(1, len(run.Path)+len(run.ID)+len(run.Principal)+len(run.Host)) {
			out.More = true
			break
		}
		out.Runs = append(out.Runs, protoconv.Run(&run))
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_RunList{RunList: out}})
}
