package once

import (
	"errors"

	"lockstep/client"
)

// Do, DoScheduled and Begin return these errors, without running the job, if its history prevents another run.
var (
	// ErrUnfinished means that the last attempt recorded no outcome. It may have done none, some or
	// all of its work. After a restore, this also applies to any unrecorded scheduled time up to a minute
	// after the restore.
	ErrUnfinished = errors.New("the run was started and never finished")
	// ErrFailed means that the last attempt failed.
	ErrFailed = errors.New("the run has failed")
	// ErrTooOld means that the scheduled time predates the job's retained run records, so the job may
	// already have run.
	ErrTooOld error = client.ReasonRunTooOld
)

// lostRunError is ErrUnfinished for a run that may never have started.
type lostRunError struct{}

func (lostRunError) Error() string {
	return "the run counts as unfinished, because it may have started before the cluster was restored"
}

func (lostRunError) Unwrap() error { return ErrUnfinished }
