//go:build unix

package main

import (
	"errors"
	"fmt"
	"syscall"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/internal/localcluster"
	"lockstep/nodes"
	"lockstep/nodes/disk"
)

type exitCodeError struct {
	code exitcode.Code
	err  error
}

func (e *exitCodeError) Error() string { return e.err.Error() }
func (e *exitCodeError) Unwrap() error { return e.err }

func exitErrorf(code exitcode.Code, format string, args ...any) error {
	return &exitCodeError{code, fmt.Errorf(format, args...)}
}

func usageErrorf(format string, args ...any) error {
	return exitErrorf(exitcode.Usage, format, args...)
}

func exitCodeForError(err error) exitcode.Code {
	var known *exitCodeError
	switch {
	case errors.As(err, &known):
		return known.code
	case errors.Is(err, nodeconfig.ErrInvalidConfig), errors.Is(err, disk.ErrIdentityMismatch), errors.Is(err, disk.ErrUnsupportedFormat):
		return exitcode.InvalidConfig
	case errors.Is(err, disk.ErrNoSpace), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return exitcode.DiskFull
	case errors.Is(err, disk.ErrCorrupt), errors.Is(err, nodes.ErrDiskDisabled), errors.Is(err, syscall.EIO):
		return exitcode.DiskFailure
	case errors.Is(err, disk.ErrLocked), errors.Is(err, syscall.EADDRINUSE), errors.Is(err, localcluster.ErrInUse):
		return exitcode.ResourceBusy
	case errors.Is(err, localcluster.ErrDataDirUnusable), errors.As(err, new(*nodes.AddressMismatchError)):
		return exitcode.InvalidConfig
	default:
		return exitcode.Failure
	}
}
