package render

import (
	"cmp"
	"io"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
)

// LockExplanation is the output of `lockstep explain`.
type LockExplanation struct {
	Path string `json:"path"`
	// Summary describes the lock state, and QueueOrder describes the queue order.
	Summary    string `json:"summary"`
	QueueOrder string `json:"queue_order"`
	// Holders lists the lock's holders, plus any ancestor or descendant locks that block exclusive access.
	Holders []inspect.DescribedHolder  `json:"holders"`
	Waiters []inspect.DescribedRequest `json:"waiters"`
	// Advice lists suggested operator actions.
	Advice []inspect.Advice `json:"advice"`
	// Revocations lists recent revocations of the lock and its descendants, newest first.
	Revocations []admin.HistoryRecord `json:"revocations,omitempty"`
	// HasOlderRevocations is set if Revocations omits older ones.
	HasOlderRevocations bool `json:"more_revocations,omitempty"`
	// RevocationsError is set if Revocations may be incomplete, and contains the reason.
	RevocationsError string `json:"revocations_error,omitempty"`
	// RawExplanation is the raw data behind the descriptions.
	RawExplanation *inspect.Explanation `json:"facts"`
	ReadInfo       client.ReadInfo      `json:"read_info"`
}

// NewLockExplanation prepares the response of inspect.Client.Describe for printing.
func NewLockExplanation(x *inspect.Explanation) LockExplanation {
	d, facts := cmp.Or(x.Description, &inspect.Description{}), *x
	facts.Waiters, facts.Sessions = emptyIfNil(x.Waiters), emptyIfNil(x.Sessions)
	return LockExplanation{
		Path: x.Lock.Path, Summary: d.Summary, QueueOrder: d.QueueOrder, Holders: emptyIfNil(d.Holders),
		Waiters: emptyIfNil(d.Requests), Advice: emptyIfNil(d.Advice),
		RawExplanation: &facts, ReadInfo: x.ReadInfo,
	}
}

// printHolder prints a grant's description and its start time in the local time zone.
func (b *textBuffer) printHolder(h *inspect.DescribedHolder, read *client.ReadInfo) {
	b.printf("   - %s\n     %s\n", h.Summary, h.Outlook)
	detail := func(name, text string) {
		if text != "" {
			b.printf("     %-14s %s\n", name+":", text)
		}
	}
	if since := read.WallTimeAt(h.Grant.GrantedAt); !since.IsZero() {
		detail("Since", since.Local().Format(time.DateTime))
	}
	detail("Link", h.Grant.Link)
	detail("Trace", h.Grant.TraceID)
	if h.MayRevoke {
		detail("--force", h.IfRevoked)
		detail("--force --now", h.IfForced)
	}
}

// WriteLockExplanation prints a lock's holders and the reason each request is waiting.
func WriteLockExplanation(w io.Writer, f Format, x LockExplanation) error {
	if f != FormatTable {
		return encodeWithWallTimes(w, f, x, x.ReadInfo.WallTimeAt)
	}
	var p textBuffer
	p.printf("%s\n", x.Summary)
	if len(x.Waiters) > 0 {
		p.printf("%s\n", x.QueueOrder)
	}
	if len(x.Holders) > 0 {
		p.printf("\nHeld by:\n")
	}
	for i := range x.Holders {
		p.printHolder(&x.Holders[i], &x.ReadInfo)
	}
	for i, q := range x.Waiters {
		p.printf("\n%d. %s, because\n", i+1, q.Summary)
		for _, reason := range q.Reasons {
			p.printf("   - %s\n", reason)
		}
	}
	if more := int(x.RawExplanation.Lock.Waiters) - len(x.Waiters); more > 0 {
		p.printf("\n%d more waiting (use --waiters %d to list them)\n", more, min(100, more+len(x.Waiters)))
	}
	if len(x.Revocations) > 0 {
		p.printf("\nRecent revocations:\n")
		for i := range x.Revocations {
			r := &x.Revocations[i]
			p.printf("   - %s\n", formatPastRevocation(r, time.Now()))
			if r.Action == "broken" {
				p.printf("     %s\n", formatForcedWarning(FormatProcess(&inspect.SessionInfo{Session: r.Session, Label: r.Client, Host: r.Host})))
			}
		}
		if x.HasOlderRevocations {
			p.printf("   To see older ones, run `lockstep history`.\n")
		}
	}
	if x.RevocationsError != "" {
		p.printf("\nCould not check for recent revocations: %s.\n", x.RevocationsError)
	}
	if len(x.Advice) > 0 {
		p.printf("\nWhat you can do:\n")
		width := 0
		for _, a := range x.Advice {
			width = max(width, len(a.Command))
		}
		for _, a := range x.Advice {
			p.printf("  %-*s  # %s\n", width, a.Command, a.Effect)
		}
	}
	p.printStaleness(x.ReadInfo)
	return p.flushTo(w)
}
