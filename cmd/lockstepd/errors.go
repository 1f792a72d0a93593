//go:build unix

package main

import (
	"errors"
	"fmt"
	"syscall"

	"lockstep/cmd/internal/settings"
	"lockstep/cmd/lockstepd/internal/exits"
	"lockstep/internal/launch"
	"lockstep/nodes"
	"lockstep/nodes/disk"
)

// codedError is an error with an exit code.
type codedError struct {
	code exits.Code
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }
func (e *codedError) Unwrap() error { return e.err }

func coded(code exits.Code, format string, args ...any) error {
	return &codedError{code, fmt.Errorf(format, args...)}
}

func usagef(format string, args ...any) error { return coded(exits.Usage, format, args...) }

// codeOf returns the exit code for an error.
func codeOf(err error) exits.Code {
	var known *codedError
	switch {
	case errors.As(err, &known):
		return known.code
	case errors.Is(err, settings.ErrSettings), errors.Is(err, disk.ErrForeign), errors.Is(err, disk.ErrFormat):
		return exits.Config
	case errors.Is(err, disk.ErrNoSpace), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return exits.DiskFull
	case errors.Is(err, disk.ErrDamaged), errors.Is(err, nodes.ErrOutdated), errors.Is(err, syscall.EIO):
		return exits.Disk
	case errors.Is(err, disk.ErrLocked), errors.Is(err, syscall.EADDRINUSE), errors.Is(err, launch.ErrBusy):
		return exits.Busy
	case errors.Is(err, launch.ErrPlan):
		return exits.Config
	default:
		return exits.Failure
	}
}
