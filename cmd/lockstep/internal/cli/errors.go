package cli

import (
	"errors"
)

// ErrNoResponse is returned if the service stops answering while a command waits for it.
var ErrNoResponse = errors.New("the service does not answer")

// ErrConfig is returned if the configuration, or a file that it names, cannot be used.
var ErrConfig = errors.New("the configuration cannot be used")

// ErrNoStatus is returned by "lockstep status". It has its own hint, because the usual one suggests running that command.
var ErrNoStatus = errors.New("the status is unknown")

// errNeedsQuorum is returned if a read fails that --stale might have allowed.
var errNeedsQuorum = errors.New("an up-to-date answer needs a quorum")
