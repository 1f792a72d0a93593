package cli

import (
	"errors"
)

// ErrNoResponse is returned if the cluster stops responding while a command is waiting.
var ErrNoResponse = errors.New("the cluster is not responding")

// ErrInvalidConfig is returned if the configuration, or a file it refers to, is invalid or unreadable.
var ErrInvalidConfig = errors.New("invalid configuration")

// ErrStatusUnavailable is returned when "lockstep status" cannot reach the cluster. It needs a separate hint,
// because the default hint suggests running "lockstep status".
var ErrStatusUnavailable = errors.New("failed to get cluster status")

// errReadNeedsQuorum is returned for a failed read that might succeed with --stale.
var errReadNeedsQuorum = errors.New("consistent reads require a quorum")
