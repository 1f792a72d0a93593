package render

import (
	"fmt"
	"io"
	"strings"

	"lockstep/client"
	"lockstep/internal/prose"
)

// Lines is a multi-line string whose untrusted parts are already escaped.
type Lines string

// Fprintf is like fmt.Fprintf, but escapes strings and errors, so that they can neither control the terminal nor start a new
// line. Arguments of type Lines keep their line breaks.
func Fprintf(w io.Writer, format string, args ...any) error {
	for i, arg := range args {
		switch arg := arg.(type) {
		case Lines:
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

// page buffers output so that callers only need to check for a write error once, when they call print.
type page struct{ strings.Builder }

func (p *page) printf(format string, args ...any) { _ = Fprintf(p, format, args...) }

// age prints the staleness of a non-linearizable read.
func (p *page) age(read client.ReadInfo) {
	if read.Linearizable || read.Node == "" {
		return
	}
	old := "of unknown age"
	if read.Staleness >= 0 {
		old = "at most " + span(read.Staleness) + " old"
	}
	p.printf("\nRead from %s at position %v, %s.\n", read.Node, read.Position, old)
}

func (p *page) print(w io.Writer) error { return Fprintf(w, "%s", Lines(p.String())) }

// withAge prints the table, followed by the staleness of a non-linearizable read.
func withAge(w io.Writer, t *table, read client.ReadInfo) error {
	var p page
	p.table(t)
	p.age(read)
	return p.print(w)
}

// EmptyError is returned instead of printing a table with no rows. Print its message to standard
// error, so that scripts do not mistake it for a row.
type EmptyError struct{ text string }

// Error implements error.
func (e *EmptyError) Error() string { return e.text }

func emptyResult(format string, args ...any) error {
	return emptyRead(client.ReadInfo{}, format, args...)
}

// emptyRead is like emptyResult, but also reports the age of a stale read.
func emptyRead(read client.ReadInfo, format string, args ...any) error {
	var p page
	p.printf(format, args...)
	p.age(read)
	return &EmptyError{p.String()}
}
