package latency

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"
)

// WriteTable prints the result as a table.
func WriteTable(out io.Writer, r Breakdown) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintf(w, "where the time of one acquire goes, 1 client\tmean\tp50\tshare\n")
	for _, s := range r.Spans {
		_, _ = fmt.Fprintf(w, "  %s\t%s\t%s\t%5.1f %%\n", s.Name, ms(s.Mean), ms(s.P50), 100*s.Share)
	}
	_, _ = fmt.Fprintf(w, "the whole acquire\t%s\t%s\t%5.1f %%\n", ms(r.Mean), ms(r.P50), 100*r.shares())
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "%d of %d acquires, measured with the clock of this machine: by the client at its call and its stream,\n"+
		"and by the nodes in the traces of their log entries (/traces of their admin HTTP). The follower is the\n"+
		"one that answered first. The means of the spans add up to the total; the medians (p50) need not.\n", r.Whole, r.Acquires)
	return err
}

// shares returns the sum of the spans' shares: 1, except for rounding.
func (r Breakdown) shares() (sum float64) {
	for _, s := range r.Spans {
		sum += s.Share
	}
	return sum
}

func ms(d time.Duration) string { return fmt.Sprintf("%.3f ms", d.Seconds()*1e3) }
