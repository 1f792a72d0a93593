package cli

import (
	"errors"
)

// ErrNoResponse is returned if the service stops answering while a command waits for it.
var ErrNoResponse = errors.New("the service does not answer")

// ErrConfig is returned if the configuration, or a file that it names, cannot be used.
var ErrConfig = errors.New("the configuration cannot be used")

// ErrNoStatus is returned only by status. Its hint differs because the hints of other commands
// suggest to run status.
var ErrNoStatus = errors.New("the status is unknown")

// errUpToDate is returned if a node answers, and the cluster does not.
var errUpToDate = errors.New("an answer that is up to date needs a quorum")
