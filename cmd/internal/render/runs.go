package render

import (
	"io"
	"time"

	"lockstep/client"
	"lockstep/client/once"
)

// JobRunList is the output of `lockstep runs`.
type JobRunList struct {
	Runs     []once.Run      `json:"runs"`
	ReadInfo client.ReadInfo `json:"read_info"`
}

// WriteJobRuns prints one row for each run.
func WriteJobRuns(w io.Writer, f Format, l JobRunList, prefix string) error {
	if f != FormatTable {
		l.Runs = emptyIfNil(l.Runs)
		return encodeWithWallTimes(w, f, l, l.ReadInfo.WallTimeAt)
	}
	if len(l.Runs) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo, "No runs are recorded%s.\n", formatPrefixClause(prefix))
	}
	t := newTable("PATH", "RUN ID", "STATE", "HOST", "STARTED", "DURATION>", "ATTEMPTS>")
	for _, r := range l.Runs {
		started := textIf(!r.IsPresumed(), r.StartTime.Local().Format(time.DateTime))
		duration := textIf(!r.IsPresumed() && r.State != once.Running, formatDuration(r.Duration))
		t.addRow(r.Path, r.ID, string(r.State), r.Host, started, duration, formatNumber(r.Attempts))
	}
	return printTableWithStaleness(w, t, l.ReadInfo)
}
