package disk

import "errors"

var (
	// ErrInUse is returned by Open if another process has the disk open.
	ErrInUse = errors.New("disk: in use by another process")
	// ErrNoSpace is returned by writes to a full disk.
	ErrNoSpace = errors.New("disk: no space left")
	// ErrSync is returned by a write whose sync failed. Any part of the write may be durable.
	ErrSync = errors.New("disk: input/output error during sync")
	// errProcessExited is returned after the process exits. The wrappers never expose it to callers.
	errProcessExited = errors.New("disk: process exited")
)
