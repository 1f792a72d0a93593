package render

import (
	"io"
	"time"

	"lockstep/client"
	"lockstep/client/once"
)

// Runs is the output of `lockstep runs`.
type Runs struct {
	Runs     []once.Run      `json:"runs"`
	ReadInfo client.ReadInfo `json:"read_info"`
}

// WriteRuns prints one row for each run.
func WriteRuns(w io.Writer, f Format, l Runs, prefix string) error {
	if f != Table {
		l.Runs = nonNil(l.Runs)
		return documentWithTimes(w, f, l, l.ReadInfo.At)
	}
	if len(l.Runs) == 0 {
		return emptyRead(l.ReadInfo, "No runs are recorded%s.\n", below(prefix))
	}
	t := newTable("PATH", "RUN ID", "STATE", "HOST", "STARTED", "DURATION>", "ATTEMPTS>")
	for _, r := range l.Runs {
		duration := onlyIf(r.State != once.Running, span(r.Duration))
		t.add(r.Path, r.ID, string(r.State), r.Host, r.StartTime.Local().Format(time.DateTime), duration, number(r.Attempts))
	}
	return withAge(w, t, l.ReadInfo)
}
