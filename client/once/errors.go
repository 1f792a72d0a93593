package once

import (
	"errors"

	"lockstep/client"
)

// Do, DoScheduled and Begin return these errors if the job's history prevents a run. That call has
// not run the job.
var (
	// ErrUnfinished means that the last attempt recorded no outcome. It may have done none, some or
	// all of its work.
	ErrUnfinished = errors.New("the run was started and never finished")
	// ErrFailed means that the last attempt failed.
	ErrFailed = errors.New("the run has failed")
	// ErrTooOld means that the scheduled time is older than the job's history.
	ErrTooOld error = client.ReasonRunTooOld
)
