package render

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"lockstep/client"
)

// WriteEvent prints a watch event as a table row, a line of JSON or a YAML document.
func WriteEvent(w io.Writer, f Format, e client.Event) error {
	if f != Table {
		return line(w, f, e, clockOf(e.Time, e.WallTime))
	}
	if e.Kind == client.EventListing {
		return printEvent(w, e.Position, e.WallTime, e.Kind.String(), counted(len(e.Locks), "lock"), e.Locks)
	}
	return printEvent(w, e.Position, e.WallTime, e.Kind.String(), eventLine(e), nil)
}

// printEvent prints one line for the event and one for each listed lock.
func printEvent(w io.Writer, position client.Position, at time.Time, kind, text string, locks []client.LockInfo) error {
	const columns = "%-12s %-29s %-15s %s\n"
	var p page
	where := cmp.Or(onlyIf(position != client.Position{}, position.String()), none) // multi-cluster watches have no single position
	p.printf(columns, where, clock(at), kind, text)
	for _, l := range locks {
		p.printf(columns, strings.Repeat(" ", len(where)), "", "  "+strings.ToLower(l.State.String()), lockLine(l))
	}
	return p.print(w)
}

// clock formats a timestamp in the same style as the logs. It returns "-" for the zero time.
func clock(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format("2006-01-02T15:04:05.000Z07:00")
}

// clockOf returns a function that converts log times to wall-clock times. log and at must refer to the
// same instant.
func clockOf(log client.LogTime, at time.Time) func(client.LogTime) time.Time {
	return func(t client.LogTime) time.Time {
		if at.IsZero() {
			return at
		}
		return at.Add(t.Sub(log))
	}
}

// WriteGap reports that some of the requested events are no longer available.
func WriteGap(w io.Writer, f Format, gap *client.CompactedError) error {
	if f != Table {
		return line(w, f, struct {
			Kind        string            `json:"kind"`
			Oldest      client.Position   `json:"oldest"`
			Position    client.Position   `json:"position"`
			Locks       []client.LockInfo `json:"locks"`
			Unavailable []string          `json:"unavailable,omitempty"`
		}{"history gone", gap.OldestPosition, gap.Position, gap.Locks, gap.Unavailable}, clockOf(gap.Time, gap.WallTime))
	}
	text := fmt.Sprintf("%s; locks held at %v:", GapReason(gap), gap.Position)
	if gap.Position == (client.Position{}) { // the watch spans several clusters
		text = GapReason(gap) + "; locks held now:"
	}
	if len(gap.Unavailable) > 0 {
		text = fmt.Sprintf("%s; locks held now, except in unavailable clusters (%s):", GapReason(gap), strings.Join(gap.Unavailable, ", "))
	}
	return printEvent(w, gap.Position, gap.WallTime, "history gone", text, gap.Locks)
}

// GapReason returns the reason a watch missed events.
func GapReason(gap *client.CompactedError) string {
	if gap.Moved {
		return "paths have moved to another cluster"
	}
	if gap.Restored {
		return "the cluster was restored, which may have undone recent changes"
	}
	return fmt.Sprintf("events before %v are no longer kept", gap.OldestPosition)
}

func lockLine(l client.LockInfo) string {
	parts := []string{l.Path}
	for _, h := range l.Holders {
		parts = append(parts, fmt.Sprintf("%v by %s %d with token %v", h.Mode, kindOf(h.IsLease), h.Session, h.Token)+
			onlyIf(h.IsLease, " (expires "+endOf(&h, l.Now)+")"))
	}
	if l.Value != nil {
		parts = append(parts, "value "+Text(l.Value))
	}
	if l.Waiters > 0 {
		parts = append(parts, counted(l.Waiters, "waiter"))
	}
	return strings.Join(parts, ", ")
}

// eventLine formats an event's subject, usually a path, followed by the fields that are set.
func eventLine(e client.Event) string {
	var words []string
	word := func(isSet bool, format string, args ...any) {
		if isSet {
			words = append(words, fmt.Sprintf(format, args...))
		}
	}
	word(e.Path != "", "%s", e.Path)
	word(e.Mode != 0, "%v", e.Mode)
	word(e.Node != "", "on %s in term %d", e.Node, e.Term)
	word(e.Session != 0, "%s=%d", kindOf(e.IsLease), e.Session)
	word(e.Principal != "", "principal=%s", e.Principal)
	word(e.Waiter != 0, "waiter=%d", e.Waiter)
	word(e.Token != 0, "token=%v", e.Token)
	word(e.Kind == client.EventGranted, "floor=%v", e.Floor)
	word(e.Kind == client.EventReentered || e.Kind == client.EventReentryReleased, "count=%d", e.HoldCount)
	if e.Value != nil {
		words = append(words, fmt.Sprintf("version=%v %s", e.Value.Version, Text(e.Value)))
	}
	word(e.ExpiresAt != 0, "expires %s", until(e.ExpiresAt, e.Time))
	word(e.ExpiresAt == 0 && e.Kind == client.EventExtended, "ends %s", whenReleased)
	word(e.Label != "", "client=%q", e.Label)
	word(e.Reason != 0, "(%v)", e.Reason)
	return strings.Join(words, " ")
}
