package cli

import (
	"io"
	"os"

	"golang.org/x/term"

	"lockstep/cmd/internal/render"
)

// Output holds the streams of a command. Results go to Stdout, and messages for the user to Stderr.
type Output struct{ Stdout, Stderr io.Writer }

// Notef prints one line to Stderr, after the name of the program. It escapes the arguments like [render.Fprintf].
func (out Output) Notef(format string, args ...any) {
	_ = render.Fprintf(out.Stderr, "lockstep: "+format+"\n", args...) // there is nowhere to report the failure
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, is := w.(*os.File)
	return is && term.IsTerminal(int(f.Fd()))
}
