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
	if f != FormatTable {
		return encodeItemWithWallTimes(w, f, e, newLogTimeConverter(e.Time, e.WallTime))
	}
	if e.Kind == client.EventListing {
		return printEvent(w, e.Position, e.WallTime, e.Kind.String(), formatCount(len(e.Locks), "lock"), e.Locks)
	}
	return printEvent(w, e.Position, e.WallTime, e.Kind.String(), formatEventLine(e), nil)
}

// printEvent prints one line for the event and one for each listed lock.
func printEvent(w io.Writer, position client.Position, at time.Time, kind, text string, locks []client.LockInfo) error {
	const columns = "%-12s %-29s %-15s %s\n"
	var p textBuffer
	// multi-cluster watches have no single position
	positionText := cmp.Or(textIf(position != client.Position{}, position.String()), emptyCellText)
	p.printf(columns, positionText, formatTimestamp(at), kind, text)
	for _, l := range locks {
		p.printf(columns, strings.Repeat(" ", len(positionText)), "", "  "+strings.ToLower(l.State.String()), formatLockLine(l))
	}
	return p.flushTo(w)
}

// formatTimestamp formats a timestamp in the same style as the logs. It returns "-" for the zero time.
func formatTimestamp(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format("2006-01-02T15:04:05.000Z07:00")
}

// newLogTimeConverter returns a function that converts log times to wall-clock times. log and at must refer to the
// same instant.
func newLogTimeConverter(log client.LogTime, at time.Time) func(client.LogTime) time.Time {
	return func(t client.LogTime) time.Time {
		if at.IsZero() {
			return at
		}
		return at.Add(t.Sub(log))
	}
}

// WriteWatchGap reports that some of the requested events are no longer available.
func WriteWatchGap(w io.Writer, f Format, gap *client.CompactedError) error {
	if f != FormatTable {
		return encodeItemWithWallTimes(w, f, struct {
			Kind        string            `json:"kind"`
			Oldest      client.Position   `json:"oldest"`
			Position    client.Position   `json:"position"`
			Locks       []client.LockInfo `json:"locks"`
			Unavailable []string          `json:"unavailable,omitempty"`
		}{"history gone", gap.OldestPosition, gap.Position, gap.Locks, gap.UnavailableClusters}, newLogTimeConverter(gap.Time, gap.WallTime))
	}
	text := fmt.Sprintf("%s; locks held at %v:", FormatWatchGapReason(gap), gap.Position)
	if gap.Position == (client.Position{}) { // the watch spans several clusters
		text = FormatWatchGapReason(gap) + "; locks held now:"
	}
	if len(gap.UnavailableClusters) > 0 {
		text = fmt.Sprintf("%s; locks held now, except in unavailable clusters (%s):",
			FormatWatchGapReason(gap), strings.Join(gap.UnavailableClusters, ", "))
	}
	return printEvent(w, gap.Position, gap.WallTime, "history gone", text, gap.Locks)
}

// FormatWatchGapReason returns the reason a watch missed events.
func FormatWatchGapReason(gap *client.CompactedError) string {
	if gap.Moved {
		return "paths have moved, or a cluster went down or recovered"
	}
	if gap.Restored {
		return "the cluster was restored or replaced, which may have undone recent changes"
	}
	return fmt.Sprintf("events before %v are no longer kept", gap.OldestPosition)
}

func formatLockLine(l client.LockInfo) string {
	parts := []string{l.Path}
	for _, h := range l.Holders {
		parts = append(parts, fmt.Sprintf("%v by %s %d with token %v", h.Mode, sessionKindName(h.IsLease), h.Session, h.Token)+
			textIf(h.IsLease, " (expires "+formatGrantExpiry(&h, l.Now)+")"))
	}
	if l.Value != nil {
		parts = append(parts, "value "+FormatLockValue(l.Value))
	}
	if l.Waiters > 0 {
		parts = append(parts, formatCount(l.Waiters, "waiter"))
	}
	return strings.Join(parts, ", ")
}

// formatEventLine formats an event's subject, usually a path, followed by the fields that are set.
func formatEventLine(e client.Event) string {
	var words []string
	word := func(isSet bool, format string, args ...any) {
		if isSet {
			words = append(words, fmt.Sprintf(format, args...))
		}
	}
	word(e.Path != "", "%s", e.Path)
	word(e.Mode != 0, "%v", e.Mode)
	word(e.Node != "", "on %s in term %d", e.Node, e.Term)
	word(e.Session != 0, "%s=%d", sessionKindName(e.IsLease), e.Session)
	word(e.Principal != "", "principal=%s", e.Principal)
	word(e.Waiter != 0, "waiter=%d", e.Waiter)
	word(e.Token != 0, "token=%v", e.Token)
	word(e.Kind == client.EventGranted, "floor=%v", e.Floor)
	word(e.Kind == client.EventReentered || e.Kind == client.EventReentryReleased, "count=%d", e.HoldCount)
	if e.Value != nil {
		words = append(words, fmt.Sprintf("version=%v %s", e.Value.Version, FormatLockValue(e.Value)))
	}
	word(e.ExpiresAt != 0, "expires %s", formatTimeUntil(e.ExpiresAt, e.Time))
	word(e.ExpiresAt == 0 && e.Kind == client.EventExtended, "ends %s", noTTLExpiryText)
	word(e.Label != "", "client=%q", e.Label)
	word(e.Reason != 0, "(%v)", e.Reason)
	return strings.Join(words, " ")
}
