package render

import (
	"fmt"
	"io"
	"strings"

	"lockstep/client"
	"lockstep/internal/quote"
)

// Lines is a text of several lines whose parts Say has made, or that this program has made itself.
type Lines string

// Say prints a text for people. Each argument is a text of one line, unless it is of type Lines: whatever is in a name
// or an error, it neither controls the terminal nor begins a line.
func Say(w io.Writer, format string, args ...any) error {
	for i, arg := range args {
		switch arg := arg.(type) {
		case Lines:
			args[i] = quote.Lines(string(arg))
		case string:
			args[i] = quote.Text(arg)
		case error:
			args[i] = quote.Text(arg.Error())
		}
	}
	_, err := fmt.Fprintf(w, format, args...)
	return err
}

// page collects a text for people, so that only print can fail.
type page struct{ strings.Builder }

func (p *page) say(format string, args ...any) { _ = Say(p, format, args...) }

// age says how old an answer may be, unless it is up to date.
func (p *page) age(read client.ReadInfo) {
	if read.Linearizable || read.Node == "" {
		return
	}
	old := "of unknown age"
	if read.Age >= 0 {
		old = "at most " + span(read.Age) + " old"
	}
	p.say("\nRead from %s at position %v, %s.\n", read.Node, read.Position, old)
}

func (p *page) print(w io.Writer) error { return Say(w, "%s", Lines(p.String())) }

// withAge prints the table, and below it the age of the answer unless it is up to date.
func withAge(w io.Writer, t *table, read client.ReadInfo) error {
	var p page
	p.table(t)
	p.age(read)
	return p.print(w)
}

// NothingError is returned for a table without rows. Its text is for people: it belongs on standard error, because
// scripts take whatever is on standard output for an entry.
type NothingError struct{ text string }

// Error implements error.
func (e *NothingError) Error() string { return e.text }

func nothing(format string, args ...any) error { return noneIn(client.ReadInfo{}, format, args...) }

// noneIn is nothing for an answer of the service. An empty one of unknown age proves little, so the text says how old it is.
func noneIn(read client.ReadInfo, format string, args ...any) error {
	var p page
	p.say(format, args...)
	p.age(read)
	return &NothingError{p.String()}
}
