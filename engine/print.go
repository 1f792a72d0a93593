package engine

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// printer builds a space-separated list of nonzero fields.
type printer struct{ strings.Builder }

func (p *printer) word(format string, args ...any) {
	if p.Len() > 0 {
		p.WriteByte(' ')
	}
	fmt.Fprintf(&p.Builder, format, args...)
}

// number prints name=v unless v is zero.
func (p *printer) number(name string, v uint64) {
	if v != 0 {
		p.word("%s=%d", name, v)
	}
}

// duration prints name=d unless d is zero.
func (p *printer) duration(name string, d time.Duration) {
	if d != 0 {
		p.word("%s=%v", name, d)
	}
}

// text prints a string unless it is empty.
func (p *printer) text(s string) {
	if s != "" {
		p.word("%s", s)
	}
}

func (p *printer) mode(m Mode) {
	if m != 0 {
		p.word("%v", m)
	}
}

// String formats the event's position, kind and nonzero fields.
func (ev Event) String() string {
	var p printer
	p.word("%v %v", ev.Position, ev.Kind)
	p.text(ev.Path)
	p.mode(ev.Mode)
	p.number("permits", uint64(ev.Permits))
	p.number("session", uint64(ev.Session))
	p.number("owner", uint64(ev.Owner))
	p.number("token", uint64(ev.Token))
	p.number("previous", uint64(ev.PreviousToken))
	p.number("floor", uint64(ev.Floor))
	p.number("count", uint64(ev.HoldCount))
	p.number("waiter", uint64(ev.Waiter))
	p.number("sequence", ev.Sequence)
	p.duration("until", time.Duration(ev.ExpiresAt))
	p.number("age", ev.OwnerAge)
	p.number("revocation", ev.RevocationNumber)
	p.number("term", ev.Term)
	p.text(ev.Name)
	if ev.Value != nil {
		p.word("%v", ev.Value)
	}
	if ev.Reason != 0 {
		p.word("(%v)", ev.Reason)
	}
	if by := ev.Revoker; by != nil {
		p.word("by %s", by.Principal)
		if by.Reason != "" {
			p.word("because %s", by.Reason)
		}
	}
	return p.String()
}

// String formats the grant's path, mode and nonzero fields.
func (g Grant) String() string {
	var p printer
	p.text(g.Path)
	p.mode(g.Mode)
	p.number("permits", uint64(g.Permits))
	p.number("session", uint64(g.Session))
	p.number("owner", uint64(g.Owner))
	p.number("token", uint64(g.Token))
	p.number("floor", uint64(g.Floor))
	p.number("count", uint64(g.HoldCount))
	p.number("waiter", uint64(g.Waiter))
	p.duration("until", time.Duration(g.ExpiresAt))
	p.number("first", uint64(g.FirstToken))
	p.number("revocation", g.RevocationNumber)
	if g.Persistent {
		p.text("persistent")
	}
	return p.String()
}

// String formats the waiter's path, mode and nonzero fields.
func (w Waiter) String() string {
	var p printer
	p.word("waiter=%d %s %v session=%d owner=%d ahead=%d", w.ID, w.Path, w.Mode, w.Session, w.Owner, w.WaitersAhead)
	p.number("converts", uint64(w.ConvertingToken))
	p.number("permits", uint64(w.Permits))
	p.number("priority", uint64(w.Priority))
	for _, want := range w.AdditionalLocks {
		p.word("and %v", want)
	}
	p.number("sequence", w.Sequence)
	p.duration("deadline", time.Duration(w.Deadline))
	return p.String()
}

// String formats the path and the mode or permit count.
func (w LockRequest) String() string {
	if w.Permits != 0 {
		return fmt.Sprintf("%s %d of %d permits", w.Path, w.Permits, w.TotalPermits)
	}
	return fmt.Sprintf("%s %v", w.Path, w.Mode)
}

// String formats a lock delay.
func (c LockDelay) String() string {
	var p printer
	p.mode(c.Mode)
	p.number("permits", uint64(c.Permits))
	p.word("token=%d until=%v", c.Token, time.Duration(c.ExpiresAt))
	return p.String()
}

// String formats the owner, the lock that it is waiting for, and the blocking grant's token.
func (l Link) String() string {
	var p printer
	p.word("session=%d owner=%d waits for %s %v", l.Session, l.Owner, l.Path, l.Mode)
	p.number("held with token", uint64(l.Token))
	return p.String()
}

// String formats the cycle of a deadlock.
func (s Deadlock) String() string {
	var p printer
	p.word("%v a cycle of %d:", s.Position, s.CycleLength)
	for i, l := range s.Links {
		if i > 0 {
			p.WriteByte(',')
		}
		p.word("%v", l)
	}
	return p.String()
}

// String formats the rules using their user-facing names.
func (r Rules) String() string {
	hierarchy := "off"
	if r.Hierarchy {
		hierarchy = "on"
	}
	return fmt.Sprintf("hierarchy=%s policy=%v deadlocks=%v step=%v seed=%d", hierarchy, r.Policy, r.DeadlockScheme, r.AgingStep, r.Seed)
}

// String formats the leftover's path, kind and token.
func (l OrphanedResource) String() string {
	var p printer
	p.word("%s: %v", l.Path, l.Kind)
	p.number("token", uint64(l.Token))
	return p.String()
}

// String formats the principal's nonzero usage counters.
func (u Usage) String() string {
	var p printer
	p.word("%s:", u.Principal)
	p.number("sessions", uint64(u.Sessions))
	p.number("leases", uint64(u.Leases))
	p.number("grants", uint64(u.Grants))
	p.number("waiters", uint64(u.Waiters))
	p.number("wanted", uint64(u.RequestedLocks))
	p.number("left", uint64(u.OrphanedLocks))
	p.number("rules", uint64(u.Rules))
	p.number("values", uint64(u.Values))
	p.number("bytes", uint64(u.ValueBytes))
	p.number("limiters", uint64(u.Limiters))
	p.number("runs", uint64(u.Runs))
	p.number("memory", uint64(u.MemoryBytes))
	return p.String()
}

// String formats the outcome of a wait.
func (o WaitOutcome) String() string {
	var p printer
	p.word("waiter=%d sequence=%d at=%v", o.Waiter, o.Sequence, o.Position)
	p.number("token", uint64(o.Token))
	p.number("age", o.OwnerAge)
	if o.Reason != 0 {
		p.word("(%v)", o.Reason)
	}
	return p.String()
}

// String formats the response for logs and tests.
func (a *BecameLeader) String() string {
	return fmt.Sprintf("leadership taken at %v", time.Duration(a.Time))
}

func (a *Opened) String() string {
	return fmt.Sprintf("opened session=%d ttl=%v grace=%v", a.Session, a.TTL, a.Grace)
}

func (a *Done) String() string { return "done" }

func (a *Granted) String() string {
	var p printer
	p.word("granted %v", a.Grant)
	for _, g := range a.AdditionalGrants {
		p.word("and %v", g)
	}
	p.duration("remaining", a.HoldRemaining)
	return p.String()
}

func (a *Leased) String() string {
	if a.Waiter != 0 {
		return fmt.Sprintf("lease %d %v", a.Session, &Queued{Waiter: a.Waiter, WaitersAhead: a.WaitersAhead})
	}
	return fmt.Sprintf("lease %d %v", a.Session, &Granted{
		Grant: a.Grant, AdditionalGrants: a.AdditionalGrants, HoldRemaining: a.HoldRemaining,
	})
}

func (a *Keys) String() string {
	var p printer
	if a.Changed {
		p.word("changed")
	} else {
		p.word("unchanged")
	}
	for _, k := range a.Keys {
		p.word("[%v]", k)
	}
	return p.String()
}

func (k KeyState) String() string {
	switch {
	case k.Blocked:
		return "blocked"
	case k.Token == 0:
		return "free"
	}
	var p printer
	p.word("%q token=%d", k.Data, k.Token)
	p.duration("until", time.Duration(k.ExpiresAt))
	if k.Created {
		p.word("made")
	}
	return p.String()
}

func (a *Queued) String() string {
	return fmt.Sprintf("queued waiter=%d ahead=%d", a.Waiter, a.WaitersAhead)
}

func (a *Revoked) String() string {
	if a.RevocationNumber == 0 {
		return "revoked: the grant has ended"
	}
	return fmt.Sprintf("revoked: number=%d", a.RevocationNumber)
}

func (a *Released) String() string { return fmt.Sprintf("released remaining=%d", a.RemainingHolds) }

func (a *Cancelled) String() string {
	var p printer
	p.word("cancelled (%v)", a.Outcome)
	p.text(a.Grant.String())
	for _, g := range a.AdditionalGrants {
		p.word("and %v", g)
	}
	p.duration("remaining", a.HoldRemaining)
	return p.String()
}

func (a *Rejected) String() string {
	var p printer
	p.word("rejected (%v)", a.Reason)
	if a.Reason.hasCustomDetail() {
		p.text(a.Detail)
	}
	p.text(a.describe())
	if a.Holder != nil {
		p.word("holder: %v", *a.Holder)
	}
	if a.Run != nil {
		p.word("%v", a.Run)
	}
	for _, l := range a.Links {
		p.word("| %v", l)
	}
	p.number("age", a.OwnerAge)
	p.duration("retry after", a.RetryAfter)
	return p.String()
}

// describe returns a short phrase such as "acquire at /deploy", or "" for the zero Cause.
func (c Cause) describe() string {
	switch {
	case c.Permission != 0:
		return fmt.Sprintf("%v at %s", c.Permission, cmp.Or(c.Path, "the locks of this lease"))
	case c.Limit == limitPriority:
		return fmt.Sprintf("to a priority of %d or more", c.Quota)
	case c.Quota != 0:
		return fmt.Sprintf("%d %s", c.Quota, c.Limit)
	case c.EndReason != 0:
		return c.EndReason.String()
	case c.Inactive:
		return "unconfirmed"
	default:
		return cmp.Or(c.Limit, c.Cluster)
	}
}

func (a *Drained) String() string { return fmt.Sprintf("drained number=%d", a.DrainNumber) }

func (a *RateDecision) String() string {
	var p printer
	switch {
	case a.Allowed:
		p.word("allowed")
	case a.Queued:
		p.word("queued")
	default:
		p.word("denied")
	}
	p.word("remaining=%d", a.Remaining)
	p.duration("retry after", a.RetryAfter)
	return p.String()
}

// String formats the run for logs and tests.
func (r Run) String() string {
	var p printer
	p.word("%s %s %v attempts=%d token=%d", r.Path, r.ID, r.State, r.Attempts, r.Token)
	p.duration("duration", time.Duration(r.DurationMs)*time.Millisecond)
	return p.String()
}

func (a *RunStarted) String() string { return "started " + a.Run.String() }

func (a *RunFinished) String() string { return "finished " + a.Run.String() }

// These enum names are used consistently in logs, scenarios, failure reports and traces.

func named(names []string, v uint8) string {
	if int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return "unknown " + strconv.Itoa(int(v))
}

// String returns the name of the command.
func (k CommandKind) String() string { return named(commandKindNames, uint8(k)) }

// String returns the name of the event.
func (k EventKind) String() string { return named(eventKindNames, uint8(k)) }

// String returns the name of the reason.
func (r EndReason) String() string { return named(endReasonNames, uint8(r)) }

var schemeNames = []string{
	Timeout:   "timeout",
	Detect:    "detect",
	WaitDie:   "wait-die",
	WoundWait: "wound-wait",
	Ordered:   "ordered",
}

// String returns the scheme's user-facing name.
func (s Scheme) String() string { return named(schemeNames, uint8(s)) }

var sessionStateNames = []string{
	SessionAlive:    "ALIVE",
	SessionJeopardy: "JEOPARDY",
	SessionExpired:  "EXPIRED",
}

// String returns the name of the state.
func (s SessionState) String() string { return named(sessionStateNames, uint8(s)) }

var leftKindNames = []string{
	OrphanedGrant: "persistent lock",
	OrphanedDelay: "lock delay",
	OrphanedValue: "value",
	OrphanedRules: "rules",
}

// String returns the name of the kind.
func (k OrphanKind) String() string { return named(leftKindNames, uint8(k)) }

var cancelOutcomeNames = []string{
	NeverExecuted: "never executed",
	Withdrawn:     "withdrawn",
	WasGranted:    "was granted",
	WasEnded:      "was ended",
	WasLost:       "was lost",
}

// String returns the name of the outcome.
func (o CancelOutcome) String() string { return named(cancelOutcomeNames, uint8(o)) }

// String returns the name of the reason.
func (r Reason) String() string { return named(reasonNames, uint8(r)) }

// String returns the name of the kind.
func (k RecordKind) String() string { return named(recordKindNames, uint8(k)) }

// String returns the name of the state.
func (s RunState) String() string { return named(runStateNames, uint8(s)) }
