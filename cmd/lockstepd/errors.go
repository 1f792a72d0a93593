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

// codedError is an error with an exit code.
type codedError struct {
	code exitcode.Code
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }
func (e *codedError) Unwrap() error { return e.err }

func coded(code exitcode.Code, format string, args ...any) error {
	return &codedError{code, fmt.Errorf(format, args...)}
}

func usagef(format string, args ...any) error { return coded(exitcode.Usage, format, args...) }

// codeOf returns the exit code for an error.
func codeOf(err error) exitcode.Code {
	var known *codedError
	switch {
	case errors.As(err, &known):
		return known.code
	case errors.Is(err, nodeconfig.ErrSettings), errors.Is(err, disk.ErrIdentityMismatch), errors.Is(err, disk.ErrUnsupportedFormat):
		return exitcode.Config
	case errors.Is(err, disk.ErrNoSpace), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return exitcode.DiskFull
	case errors.Is(err, disk.ErrCorrupt), errors.Is(err, nodes.ErrDiskDisabled), errors.Is(err, syscall.EIO):
		return exitcode.Disk
	case errors.Is(err, disk.ErrLocked), errors.Is(err, syscall.EADDRINUSE), errors.Is(err, localcluster.ErrInUse):
		return exitcode.Busy
	case errors.Is(err, localcluster.ErrDataDirUnusable), errors.As(err, new(*nodes.AddressError)):
		return exitcode.Config
	default:
		return exitcode.Failure
	}
}
