package render

import (
	"cmp"
	"io"
	"time"
)

// Limiter is the output of `lockstep limiter`.
type Limiter struct {
	Path      string `json:"path"`
	Remaining int    `json:"remaining"`
	Burst     int    `json:"burst"`
	// RetryAfter is the time until the next permit is available, or 0 if one is available now.
	RetryAfter time.Duration `json:"retry_after_ns"`
}

// WriteLimiter prints the state of a rate limiter.
func WriteLimiter(w io.Writer, f Format, l Limiter) error {
	if f != Table {
		return Document(w, f, l)
	}
	t := newTable("PATH", "REMAINING>", "NEXT PERMIT")
	t.add(l.Path, number(l.Remaining)+" of "+number(l.Burst), cmp.Or(onlyIf(l.RetryAfter == 0, "now"), "in "+span(l.RetryAfter)))
	var p page
	p.table(t)
	return p.print(w)
}
