package render

import (
	"cmp"
	"io"
	"time"
)

// RateLimiterStatus is the output of `lockstep limiter`.
type RateLimiterStatus struct {
	Path             string `json:"path"`
	RemainingPermits int    `json:"remaining"`
	Burst            int    `json:"burst"`
	// RetryAfter is the time until the next permit is available, or 0 if one is available now.
	RetryAfter time.Duration `json:"retry_after_ns"`
}

// WriteRateLimiter prints the state of a rate limiter.
func WriteRateLimiter(w io.Writer, f Format, l RateLimiterStatus) error {
	if f != FormatTable {
		return EncodeDocument(w, f, l)
	}
	t := newTable("PATH", "REMAINING>", "NEXT PERMIT")
	t.addRow(l.Path, formatNumber(l.RemainingPermits)+" of "+formatNumber(l.Burst),
		cmp.Or(textIf(l.RetryAfter == 0, "now"), "in "+formatDuration(l.RetryAfter)))
	var p textBuffer
	p.printTable(t)
	return p.flushTo(w)
}
