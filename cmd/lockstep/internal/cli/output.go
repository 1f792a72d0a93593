package cli

import (
	"io"
	"os"

	"golang.org/x/term"

	"lockstep/cmd/internal/render"
)

// Output holds a command's output streams. Results are written to Stdout and diagnostics to Stderr.
type Output struct{ Stdout, Stderr io.Writer }

// Notef prints a line to Stderr with a "lockstep:" prefix. Arguments are escaped as in [render.Fprintf].
func (out Output) Notef(format string, args ...any) {
	_ = render.Fprintf(out.Stderr, "lockstep: "+format+"\n", args...) // there is nowhere to report the failure
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
