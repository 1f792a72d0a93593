package identity

import (
	"errors"
)

// ErrOutdated is returned by Open, and given to Halt, for a disk that was found to be an old copy.
var ErrOutdated = errors.New("identity: the disk must not be used any more")

// outdatedError is an ErrOutdated whose text says what happened, and what to do.
type outdatedError string

func (e outdatedError) Error() string { return string(e) }
func (outdatedError) Unwrap() error   { return ErrOutdated }
