package identity

import (
	"errors"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
)

// ErrDiskDisabled is returned by Open, or passed to Halt, when the disk is found to be a stale copy.
var ErrDiskDisabled = errors.New("identity: this data directory can no longer be used")

// ErrDiskRolledBack is the ErrDiskDisabled for a disk that is missing data that the node has acknowledged.
var ErrDiskRolledBack = fmt.Errorf("%w", ErrDiskDisabled)

// ErrDiskRejected is wrapped by NotReadyReason and RemovalReason if this node's disk is empty,
// replaced or an old copy.
var ErrDiskRejected = errors.New("identity: the cluster does not accept this disk")

// AddressMismatchError is returned by Open if the only voter advertises an address that its log does not have.
type AddressMismatchError struct{ Node, AdvertisedAddress, StoredAddress string }

func (e *AddressMismatchError) Error() string {
	return fmt.Sprintf("%[1]s advertises %[2]s, but the cluster's only voter is stored as %[3]s, so this data directory may be a copy: "+
		"if %[1]s has run from another directory, use that one; otherwise set advertise to %[3]s, which `lockstep members set-address` "+
		"can then change; for a snapshot of a cluster that has stopped for good, run `lockstepd recover`",
		e.Node, e.AdvertisedAddress, e.StoredAddress)
}

// errNoIdentity is returned by Open for a disk with a log but no identity. Every disk gets its identity before its first entry.
var errNoIdentity = errors.New("identity: the disk has a log, but its identity is missing: " + raftwire.ReplaceDiskAdvice("NODE"))

// detailedError gives a sentinel error a detailed message for the operator.
type detailedError struct {
	sentinel error
	message  string
}

func (e detailedError) Error() string { return e.message }
func (e detailedError) Unwrap() error { return e.sentinel }

func errorFromProblem(p *lockstepv1.Problem) error {
	if p.GetDiskRejected() {
		return detailedError{ErrDiskRejected, p.GetDetail()}
	}
	return errors.New(p.GetDetail())
}

func (i diskIdentity) diskDisabledError() error {
	if i.RolledBack {
		return detailedError{ErrDiskRolledBack, i.DisabledReason}
	}
	return detailedError{ErrDiskDisabled, i.DisabledReason}
}
