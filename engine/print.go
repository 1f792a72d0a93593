package engine

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// fieldPrinter builds a space-separated list of nonzero fields.
type fieldPrinter struct{ strings.Builder }

func (p *fieldPrinter) printf(format string, args ...any) {
	if p.Len() > 0 {
		p.WriteByte(' ')
	}
	fmt.Fprintf(&p.Builder, format, args...)
}

// printNumber prints name=v unless v is zero.
func (p *fieldPrinter) printNumber(name string, v uint64) {
	if v != 0 {
		p.printf("%s=%d", name, v)
	}
}

// printDuration prints name=d unless d is zero.
func (p *fieldPrinter) printDuration(name string, d time.Duration) {
	if d != 0 {
		p.printf("%s=%v", name, d)
	}
}

// printText prints a string unless it is empty.
func (p *fieldPrinter) printText(s string) {
	if s != "" {
		p.printf("%s", s)
	}
}

func (p *fieldPrinter) printMode(m Mode) {
	if m != 0 {
		p.printf("%v", m)
	}
}

// String formats the event's position, kind and nonzero fields.
func (ev Event) String() string {
	var p fieldPrinter
	p.printf("%v %v", ev.Position, ev.Kind)
	p.printText(ev.Path)
	p.printMode(ev.Mode)
	p.printNumber("permits", uint64(ev.Permits))
	p.printNumber("session", uint64(ev.Session))
	p.printNumber("owner", uint64(ev.Owner))
	p.printNumber("token", uint64(ev.Token))
	p.printNumber("previous", uint64(ev.PreviousToken))
	p.printNumber("floor", uint64(ev.Floor))
	p.printNumber("count", uint64(ev.HoldCount))
	p.printNumber("waiter", uint64(ev.Waiter))
	p.printNumber("sequence", ev.Sequence)
	p.printDuration("until", time.Duration(ev.ExpiresAt))
	p.printNumber("age", ev.OwnerAge)
	p.printNumber("revocation", ev.RevocationNumber)
	p.printNumber("term", ev.Term)
	p.printText(ev.Name)
	if ev.Value != nil {
		p.printf("%v", ev.Value)
	}
	if ev.Reason != 0 {
		p.printf("(%v)", ev.Reason)
	}
	if by := ev.Revoker; by != nil {
		p.printf("by %s", by.Principal)
		if by.Reason != "" {
			p.printf("because %s", by.Reason)
		}
	}
	return p.String()
}

// String formats the grant's path, mode and nonzero fields.
func (g Grant) String() string {
	var p fieldPrinter
	p.printText(g.Path)
	p.printMode(g.Mode)
	p.printNumber("permits", uint64(g.Permits))
	p.printNumber("session", uint64(g.Session))
	p.printNumber("owner", uint64(g.Owner))
	p.printNumber("token", uint64(g.Token))
	p.printNumber("floor", uint64(g.Floor))
	p.printNumber("count", uint64(g.HoldCount))
	p.printNumber("waiter", uint64(g.Waiter))
	p.printDuration("until", time.Duration(g.ExpiresAt))
	p.printNumber("first", uint64(g.FirstToken))
	p.printNumber("revocation", g.RevocationNumber)
	if g.Persistent {
		p.printText("persistent")
	}
	return p.String()
}

// String formats the waiter's path, mode and nonzero fields.
func (w Waiter) String() string {
	var p fieldPrinter
	p.printf("waiter=%d %s %v session=%d owner=%d ahead=%d", w.ID, w.Path, w.Mode, w.Session, w.Owner, w.WaitersAhead)
	p.printNumber("converts", uint64(w.ConvertingToken))
	p.printNumber("permits", uint64(w.Permits))
	p.printNumber("priority", uint64(w.Priority))
	for _, want := range w.AdditionalLocks {
		p.printf("and %v", want)
	}
	p.printNumber("sequence", w.Sequence)
	p.printDuration("deadline", time.Duration(w.Deadline))
	return p.String()
}

// String formats the path and the mode or permit count.
func (r LockRequest) String() string {
	if r.Permits != 0 {
		return fmt.Sprintf("%s %d of %d permits", r.Path, r.Permits, r.TotalPermits)
	}
	return fmt.Sprintf("%s %v", r.Path, r.Mode)
}

// String formats a lock delay.
func (d LockDelay) String() string {
	var p fieldPrinter
	p.printMode(d.Mode)
	p.printNumber("permits", uint64(d.Permits))
	p.printf("token=%d until=%v", d.Token, time.Duration(d.ExpiresAt))
	return p.String()
}

// String formats the owner, the lock that it is waiting for, and the blocking grant's token.
func (l DeadlockLink) String() string {
	var p fieldPrinter
	p.printf("session=%d owner=%d waits for %s %v", l.Session, l.Owner, l.Path, l.Mode)
	p.printNumber("held with token", uint64(l.Token))
	return p.String()
}

// String formats the cycle of a deadlock.
func (d Deadlock) String() string {
	var p fieldPrinter
	p.printf("%v a cycle of %d:", d.Position, d.CycleLength)
	for i, l := range d.Links {
		if i > 0 {
			p.WriteByte(',')
		}
		p.printf("%v", l)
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

// String formats the orphan's path, kind and token.
func (r OrphanedResource) String() string {
	var p fieldPrinter
	p.printf("%s: %v", r.Path, r.Kind)
	p.printNumber("token", uint64(r.Token))
	return p.String()
}

// String formats the principal's nonzero usage counters.
func (u Usage) String() string {
	var p fieldPrinter
	p.printf("%s:", u.Principal)
	p.printNumber("sessions", uint64(u.Sessions))
	p.printNumber("leases", uint64(u.Leases))
	p.printNumber("grants", uint64(u.Grants))
	p.printNumber("waiters", uint64(u.Waiters))
	p.printNumber("wanted", uint64(u.RequestedLocks))
	p.printNumber("left", uint64(u.OrphanedLocks))
	p.printNumber("rules", uint64(u.Rules))
	p.printNumber("values", uint64(u.Values))
	p.printNumber("bytes", uint64(u.ValueBytes))
	p.printNumber("limiters", uint64(u.Limiters))
	p.printNumber("runs", uint64(u.Runs))
	p.printNumber("memory", uint64(u.MemoryBytes))
	return p.String()
}

// String formats the outcome of a wait.
func (o WaitOutcome) String() string {
	var p fieldPrinter
	p.printf("waiter=%d sequence=%d at=%v", o.Waiter, o.Sequence, o.Position)
	p.printNumber("token", uint64(o.Token))
	p.printNumber("age", o.OwnerAge)
	if o.Reason != 0 {
		p.printf("(%v)", o.Reason)
	}
	return p.String()
}

// String formats the response for logs and tests.
func (l *BecameLeader) String() string {
	return fmt.Sprintf("leadership taken at %v", time.Duration(l.Time))
}

func (o *Opened) String() string {
	return fmt.Sprintf("opened session=%d ttl=%v grace=%v", o.Session, o.TTL, o.Grace)
}

func (d *Done) String() string { return "done" }

func (granted *Granted) String() string {
	var p fieldPrinter
	p.printf("granted %v", granted.Grant)
	for _, g := range granted.AdditionalGrants {
		p.printf("and %v", g)
	}
	p.printDuration("remaining", granted.HoldRemaining)
	return p.String()
}

func (l *Leased) String() string {
	if l.Waiter != 0 {
		return fmt.Sprintf("lease %d %v", l.Session, &Queued{Waiter: l.Waiter, WaitersAhead: l.WaitersAhead})
	}
	return fmt.Sprintf("lease %d %v", l.Session, &Granted{
		Grant: l.Grant, AdditionalGrants: l.AdditionalGrants, HoldRemaining: l.HoldRemaining,
	})
}

func (cmd *Keys) String() string {
	var p fieldPrinter
	if cmd.Changed {
		p.printf("changed")
	} else {
		p.printf("unchanged")
	}
	for _, k := range cmd.Keys {
		p.printf("[%v]", k)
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
	var p fieldPrinter
	p.printf("%q token=%d", k.Data, k.Token)
	p.printDuration("until", time.Duration(k.ExpiresAt))
	if k.Created {
		p.printf("made")
	}
	return p.String()
}

func (q *Queued) String() string {
	return fmt.Sprintf("queued waiter=%d ahead=%d", q.Waiter, q.WaitersAhead)
}

func (r *Revoked) String() string {
	if r.RevocationNumber == 0 {
		return "revoked: the grant has ended"
	}
	return fmt.Sprintf("revoked: number=%d", r.RevocationNumber)
}

func (r *Released) String() string { return fmt.Sprintf("released remaining=%d", r.RemainingHolds) }

func (c *Cancelled) String() string {
	var p fieldPrinter
	p.printf("cancelled (%v)", c.Outcome)
	p.printText(c.Grant.String())
	for _, g := range c.AdditionalGrants {
		p.printf("and %v", g)
	}
	p.printDuration("remaining", c.HoldRemaining)
	return p.String()
}

func (r *Rejected) String() string {
	var p fieldPrinter
	p.printf("rejected (%v)", r.Reason)
	if r.Reason.hasCustomDetail() {
		p.printText(r.Detail)
	}
	p.printText(r.summary())
	if r.Holder != nil {
		p.printf("holder: %v", *r.Holder)
	}
	if r.Run != nil {
		p.printf("%v", r.Run)
	}
	for _, l := range r.Links {
		p.printf("| %v", l)
	}
	p.printNumber("age", r.OwnerAge)
	p.printDuration("retry after", r.RetryAfter)
	return p.String()
}

// summary returns a short phrase such as "acquire at /deploy", or "" for the zero Cause.
func (c Cause) summary() string {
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

func (d *Drained) String() string { return fmt.Sprintf("drained number=%d", d.DrainNumber) }

func (d *RateDecision) String() string {
	var p fieldPrinter
	switch {
	case d.Allowed:
		p.printf("allowed")
	case d.Queued:
		p.printf("queued")
	default:
		p.printf("denied")
	}
	p.printf("remaining=%d", d.Remaining)
	p.printDuration("retry after", d.RetryAfter)
	return p.String()
}

// String formats the run for logs and tests.
func (r Run) String() string {
	var p fieldPrinter
	p.printf("%s %s %v attempts=%d token=%d", r.Path, r.ID, r.State, r.Attempts, r.Token)
	p.printDuration("duration", time.Duration(r.DurationMs)*time.Millisecond)
	return p.String()
}

func (s *RunStarted) String() string { return "started " + s.Run.String() }

func (f *RunFinished) String() string { return "finished " + f.Run.String() }

// These enum names are used consistently in logs, scenarios, failure reports and traces.

func enumName(names []string, v uint8) string {
	if int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return "unknown " + strconv.Itoa(int(v))
}

// String returns the name of the command.
func (k CommandKind) String() string { return enumName(commandKindNames, uint8(k)) }

// String returns the name of the event.
func (k EventKind) String() string { return enumName(eventKindNames, uint8(k)) }

// String returns the name of the reason.
func (r EndReason) String() string { return enumName(endReasonNames, uint8(r)) }

var schemeNames = []string{
	SchemeTimeout:   "timeout",
	SchemeDetect:    "detect",
	SchemeWaitDie:   "wait-die",
	SchemeWoundWait: "wound-wait",
	SchemeOrdered:   "ordered",
}

// String returns the scheme's user-facing name.
func (s DeadlockScheme) String() string { return enumName(schemeNames, uint8(s)) }

var sessionStateNames = []string{
	SessionAlive:    "ALIVE",
	SessionJeopardy: "JEOPARDY",
	SessionExpired:  "EXPIRED",
}

// String returns the name of the state.
func (s SessionState) String() string { return enumName(sessionStateNames, uint8(s)) }

var orphanKindNames = []string{
	OrphanedGrant: "persistent lock",
	OrphanedDelay: "lock delay",
	OrphanedValue: "value",
	OrphanedRules: "rules",
}

// String returns the name of the kind.
func (k OrphanKind) String() string { return enumName(orphanKindNames, uint8(k)) }

var cancelOutcomeNames = []string{
	NeverExecuted: "never executed",
	Withdrawn:     "withdrawn",
	WasGranted:    "was granted",
	WasEnded:      "was ended",
	WasLost:       "was lost",
}

// String returns the name of the outcome.
func (o CancelOutcome) String() string { return enumName(cancelOutcomeNames, uint8(o)) }

// String returns the name of the reason.
func (r Reason) String() string { return enumName(reasonNames, uint8(r)) }

// String returns the name of the kind.
func (k RecordKind) String() string { return enumName(recordKindNames, uint8(k)) }

// String returns the name of the state.
func (s RunState) String() string { return enumName(runStateNames, uint8(s)) }
