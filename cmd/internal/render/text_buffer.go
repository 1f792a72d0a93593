package render

import (
	"fmt"
	"io"
	"strings"

	"lockstep/client"
	"lockstep/internal/prose"
)

// EscapedLines is a multi-line string whose untrusted parts are already escaped.
type EscapedLines string

// Fprintf is like fmt.Fprintf, but escapes strings and errors, so that they can neither control the terminal nor start a new
// line. EscapedLines arguments keep their line breaks.
func Fprintf(w io.Writer, format string, args ...any) error {
	for i, arg := range args {
		switch arg := arg.(type) {
		case EscapedLines:
			args[i] = prose.EscapeMultiline(string(arg))
		case string:
			args[i] = prose.EscapeControl(arg)
		case error:
			args[i] = prose.EscapeControl(arg.Error())
		}
	}
	_, err := fmt.Fprintf(w, format, args...)
	return err
}

// textBuffer buffers output so that callers only need to check for a write error once, when they call print.
type textBuffer struct{ strings.Builder }

func (b *textBuffer) printf(format string, args ...any) { _ = Fprintf(b, format, args...) }

// printStaleness prints the staleness of a non-linearizable read.
func (b *textBuffer) printStaleness(read client.ReadInfo) {
	if read.Linearizable || read.Node == "" {
		return
	}
	age := "of unknown age"
	if read.Staleness >= 0 {
		age = "at most " + formatDuration(read.Staleness) + " old"
	}
	b.printf("\nRead from %s at position %v, %s.\n", read.Node, read.Position, age)
}

func (b *textBuffer) flushTo(w io.Writer) error { return Fprintf(w, "%s", EscapedLines(b.String())) }

func printTableWithStaleness(w io.Writer, t *table, read client.ReadInfo) error {
	var p textBuffer
	p.printTable(t)
	p.printStaleness(read)
	return p.flushTo(w)
}

// EmptyResultError is returned instead of printing a table with no rows. Print its message to standard
// error, so that scripts do not mistake it for a row.
type EmptyResultError struct{ text string }

// Error implements error.
func (e *EmptyResultError) Error() string { return e.text }

func newEmptyResultError(format string, args ...any) error {
	return newEmptyResultErrorWithAge(client.ReadInfo{}, format, args...)
}

// newEmptyResultErrorWithAge is like newEmptyResultError, but also reports the age of a stale read.
func newEmptyResultErrorWithAge(read client.ReadInfo, format string, args ...any) error {
	var p textBuffer
	p.printf(format, args...)
	p.printStaleness(read)
	return &EmptyResultError{p.String()}
}
