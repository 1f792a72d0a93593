package fault

import "errors"

var (
	// ErrUnsupported is returned by methods of Target if the target lacks the capability.
	ErrUnsupported = errors.New("fault: not supported by the target")
	// ErrUnknownName is returned by methods of Target if no process has that name.
	ErrUnknownName = errors.New("fault: unknown process name")
)
