package identity

import (
	"errors"

	"lockstep/nodes/group/raftwire"
)

// ErrOutdated is returned by Open, or passed to Halt, when the disk is found to be a stale copy.
var ErrOutdated = errors.New("identity: this data directory can no longer be used")

// ErrMoved is returned by Open if the only voter advertises an address that its log does not have.
var ErrMoved = errors.New("identity: the cluster's only voter has changed its address")

// errNoIdentity is returned by Open for a disk with a log but no identity. Every disk gets its identity before its first entry.
var errNoIdentity = errors.New("identity: the disk has a log, but its identity is missing: " + raftwire.ReplaceDiskAdvice("NODE"))

// outdatedError is an ErrOutdated with a detailed message for the operator.
type outdatedError string

func (e outdatedError) Error() string { return string(e) }
func (outdatedError) Unwrap() error   { return ErrOutdated }
