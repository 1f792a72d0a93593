package once

import "errors"

// Do, Begin and Done return these errors if the record forbids a run. The job has not run in that call.
var (
	// ErrUnfinished means that an earlier run with this ID has recorded no outcome. It may have done none, some or all of its work.
	ErrUnfinished = errors.New("the run was started and never finished")
	// ErrFailed means that an earlier run with this ID has failed.
	ErrFailed = errors.New("the run has failed")
	// ErrTooOld means that the run ID is a time which the record no longer covers.
	ErrTooOld = errors.New("the run ID is older than the record, and may have run")
	// ErrNoRecord means that the lock has a value of another kind. That value stays as it is.
	ErrNoRecord = errors.New("the value of the lock is not a record of run IDs")
)
