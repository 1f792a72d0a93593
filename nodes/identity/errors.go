package identity

import (
	"errors"

	"lockstep/nodes/group/raftwire"
)

// ErrOutdated is returned by Open, and given to Halt, for a disk that was found to be an old copy.
var ErrOutdated = errors.New("identity: the disk must no longer be used")

// errNoIdentity is returned by Open for a disk with a log but no identity. Every disk gets its identity before its first entry.
var errNoIdentity = errors.New("identity: the disk has a log, but its identity is missing: " + raftwire.ReplaceDiskAdvice("NODE"))

// outdatedError is an ErrOutdated whose text says what happened, and what to do.
type outdatedError string

func (e outdatedError) Error() string { return string(e) }
func (outdatedError) Unwrap() error   { return ErrOutdated }
