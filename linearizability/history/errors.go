package history

import (
	"errors"
	"fmt"
)

var (
	// ErrInvalidValue is returned by Writer and Reader for an invalid enum value.
	ErrInvalidValue = errors.New("history: invalid value")
	// ErrOutOfOrder is returned by Reader if lines are not numbered from 1 without gaps, if time runs
	// backwards, or if the first line is not a header.
	ErrOutOfOrder = errors.New("history: lines out of order")
	// ErrUnknownVersion is returned by Reader for an unsupported format version.
	ErrUnknownVersion = errors.New("history: unknown version")
	// ErrLineTooLong is returned by Writer and Reader for a line of more than MaxLineBytes.
	ErrLineTooLong = errors.New("history: line too long")
	// ErrSyntax is returned by Reader for a line that is not a JSON object with seq, at and kind.
	ErrSyntax = errors.New("history: malformed line")
)

// CorruptLineError reports an unreadable line in a history. It wraps either one of the errors above
// or an I/O error.
type CorruptLineError struct {
	// Line is the 1-based line number.
	Line int
	Err  error
}

// Error implements error.
func (e *CorruptLineError) Error() string { return fmt.Sprintf("history: line %d: %v", e.Line, e.Err) }

// Unwrap returns the underlying error.
func (e *CorruptLineError) Unwrap() error { return e.Err }
