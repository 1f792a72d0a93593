package disk

import "errors"

var (
	// ErrInUse is returned by Open if another process has the disk open.
	ErrInUse = errors.New("disk: another process has it open")
	// ErrNoSpace is returned by writes to a full disk.
	ErrNoSpace = errors.New("disk: no space left")
	// ErrSync is returned by a write whose sync failed. Any part of the write may be durable.
	ErrSync = errors.New("disk: input/output error in a sync")
	// errEnded is returned to calls of an ended process. It never passes the wrappers.
	errEnded = errors.New("disk: the process has ended")
)
