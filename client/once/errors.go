package once

import "errors"

// Do, Begin and Done return these errors if the record forbids a run. The job has not run in that call.
var (
	// ErrUnfinished means that an earlier run of the tick has recorded no outcome. It may have done none, some or all of its work.
	ErrUnfinished = errors.New("the tick was started and never finished")
	// ErrFailed means that an earlier run of the tick has failed.
	ErrFailed = errors.New("the tick has run and failed")
	// ErrTooOld means that the tick is a time which the record no longer covers.
	ErrTooOld = errors.New("the tick is older than the record, and may have run")
	// ErrNoRecord means that the lock has a value of another kind. That value stays as it is.
	ErrNoRecord = errors.New("the value of the lock is not a record of ticks")
)
