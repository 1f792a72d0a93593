package render

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"lockstep/client"
	"lockstep/internal/prose"
)

// Locks is the output of `lockstep locks`.
type Locks struct {
	Locks []client.LockInfo `json:"locks"`
	// Total also counts the matches beyond the limit. Searched is set if there were conditions besides the prefix.
	Total    uint64 `json:"total"`
	Searched bool   `json:"-"`
	// Sessions describes the holders.
	Sessions []client.SessionInfo `json:"sessions,omitempty"`
	Read     client.ReadInfo      `json:"read"`
}

// Sessions is the output of `lockstep sessions`.
type Sessions struct {
	Sessions []client.SessionInfo `json:"sessions"`
	// Total and Searched are as in Locks.
	Total    uint64 `json:"total"`
	Searched bool   `json:"-"`
	// Principals has the sums of these sessions for each principal, the busiest first.
	Principals []PrincipalSum  `json:"principals"`
	Read       client.ReadInfo `json:"read"`
}

// PrincipalSum has the totals of a principal's sessions and leases.
type PrincipalSum struct {
	Principal string  `json:"principal"`
	Sessions  int     `json:"sessions"`
	Leases    int     `json:"leases,omitempty"`
	Grants    uint32  `json:"grants"`
	Waiters   uint32  `json:"waiters"`
	Requests  float64 `json:"requests_per_second"`
}

// Sum fills in the sums.
func (l *Sessions) Sum() {
	l.Principals = []PrincipalSum{}
	for i := range l.Sessions {
		s := &l.Sessions[i]
		at := slices.IndexFunc(l.Principals, func(p PrincipalSum) bool { return p.Principal == s.Principal })
		if at < 0 {
			at = len(l.Principals)
			l.Principals = append(l.Principals, PrincipalSum{Principal: s.Principal})
		}
		p := &l.Principals[at]
		if s.Lease {
			p.Leases++
		} else {
			p.Sessions++
		}
		p.Grants += s.Grants
		p.Waiters += s.Waiters
		p.Requests += s.Requests
	}
	slices.SortStableFunc(l.Principals, func(a, b PrincipalSum) int {
		return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(b.Sessions, a.Sessions), cmp.Compare(a.Principal, b.Principal))
	})
}

// Waiters is the output of `lockstep waiters`.
type Waiters struct {
	Waiters []client.WaiterInfo `json:"waiters"`
	// Sessions describes who waits.
	Sessions []client.SessionInfo `json:"sessions,omitempty"`
	Read     client.ReadInfo      `json:"read"`
	// Now is the log time of the response; 0: unknown.
	Now client.LogTime `json:"now_ns"`
}

// WriteLocks prints locks. prefix is the requested prefix.
func WriteLocks(w io.Writer, f Format, l Locks, prefix string) error {
	if f != Table {
		l.Locks = nonNil(l.Locks)
		return documentWithTimes(w, f, l, l.Read.At)
	}
	if len(l.Locks) == 0 && l.Searched {
		return emptyRead(l.Read, "No lock%s matches. Locks that nobody uses are not listed.\n", below(prefix))
	}
	if len(l.Locks) == 0 {
		return emptyRead(l.Read, "No lock is held or waited for%s. Take one:\n  lockstep lock %s -- sleep 60\n",
			below(prefix), prose.ShellArg(example(prefix), "PATH"))
	}
	t := newTable("PATH", "STATE", "MODE", "HOLDER", "TOKEN>", "FLOOR>", "HELD>", "ENDS", "WAITERS>", "REJECTED>", "VALUE")
	who := labelsOf(l.Sessions)
	for _, lock := range l.Locks {
		// Properties of the lock itself appear only in its first row.
		own := []string{number(lock.Waiters), rejectedShare(lock.Attempts), Text(lock.Value)}
		row := func(cells ...string) {
			t.add(append(cells, own...)...)
			own = nil
		}
		for _, h := range lock.Holders {
			row(lock.Path, lock.State.String(), h.Mode.String(), who.holder(&h), h.Token.String(), h.Floor.String(),
				span(l.Read.Passed(h.SinceTime, lock.Now)), endOf(&h, lock.Now))
		}
		if lock.MoreHolders > 0 {
			row(lock.Path, lock.State.String(), "", number(lock.MoreHolders)+" more: use --limit 0")
		}
		for _, c := range lock.LockDelays {
			row(lock.Path, "CLOSED", c.Mode.String(), "", c.Token.String(), "", "", until(c.Until, lock.Now))
		}
		if len(lock.Holders)+len(lock.LockDelays) == 0 {
			row(lock.Path, lock.State.String(), "", "", "", "", "", "")
		}
	}
	t.column("REJECTED>", slices.ContainsFunc(l.Locks, func(l client.LockInfo) bool { return l.Attempts.Rejected > 0 }))
	t.column("VALUE", slices.ContainsFunc(l.Locks, func(l client.LockInfo) bool { return l.Value != nil }))
	return withAge(w, t, l.Read)
}

// labels maps sessions to their labels, such as "ci@host[17] make".
type labels map[client.SessionID]string

func labelsOf(sessions []client.SessionInfo) labels {
	l := make(labels, len(sessions))
	for i := range sessions {
		l[sessions[i].Session] = Client(&sessions[i])
	}
	return l
}

// of names the client of a session.
func (l labels) of(id client.SessionID) string {
	if id == 0 {
		return "nobody" // a persistent grant whose session has ended
	}
	return cmp.Or(l[id], fmt.Sprintf("session %d", id))
}

// holder names the client of a grant. A lease may have ended before its label was read.
func (l labels) holder(g *client.GrantInfo) string {
	if g.Lease && l[g.Session] == "" {
		return numbered(g.Session, g.Lease, "")
	}
	return l.of(g.Session)
}

// WriteSessions prints sessions and leases.
func WriteSessions(w io.Writer, f Format, l Sessions) error {
	if f != Table {
		l.Sessions, l.Principals = nonNil(l.Sessions), nonNil(l.Principals)
		return documentWithTimes(w, f, l, l.Read.At)
	}
	if len(l.Sessions) == 0 && l.Searched {
		return emptyRead(l.Read, "No session or lease matches.\n")
	}
	if len(l.Sessions) == 0 {
		return emptyRead(l.Read, "No session is open. A client opens one when it takes a lock:\n  lockstep lock /demo -- sleep 60\n")
	}
	t := newTable("SESSION>", "STATE", "LABEL", "PRINCIPAL", "ADDRESS", "REQUESTS/S>", "TTL>", "GRACE>", "LOCKS>", "WAITING>", "SILENT>")
	for i := range l.Sessions {
		s := &l.Sessions[i]
		if s.Lease {
			continue
		}
		t.add(number(s.Session), stateOf(s), s.Label, s.Principal, s.Address, perSecond(s.Requests), span(s.TTL), span(s.Grace),
			number(s.Grants), number(s.Waiters), onlyIf(s.Unresponsive != 0, span(max(s.Unresponsive, s.Heard))))
	}
	var p page
	leases := leaseTable(l.Sessions)
	p.section("", t)
	p.section(onlyIf(len(t.rows) > 0, "\n"), leases)
	if len(l.Sessions) > 1 && !l.Read.More { // the sums of a part would mislead
		sums := newTable("PRINCIPAL", "SESSIONS>", "LEASES>", "REQUESTS/S>", "LOCKS>", "WAITING>")
		for _, sum := range l.Principals {
			sums.add(sum.Principal, number(sum.Sessions), number(sum.Leases), perSecond(sum.Requests), number(sum.Grants), number(sum.Waiters))
		}
		sums.column("LEASES>", len(leases.rows) > 0)
		p.section("\n", sums)
	}
	p.age(l.Read)
	return p.print(w)
}

// stateOf returns the state of a session for a table.
func stateOf(s *client.SessionInfo) string {
	if s.Ended {
		return "ENDED"
	}
	return s.State.String()
}

// perSecond formats a rate.
func perSecond(n float64) string {
	switch {
	case n < 0.05:
		return ""
	case n < 10:
		return fmt.Sprintf("%.1f", n)
	}
	return fmt.Sprintf("%.0f", n)
}

// WriteWaiters prints waiting requests in the order in which they will be served.
func WriteWaiters(w io.Writer, f Format, l Waiters, prefix string) error {
	if f != Table {
		l.Waiters = nonNil(l.Waiters)
		return documentWithTimes(w, f, l, l.Read.At)
	}
	if len(l.Waiters) == 0 {
		return emptyRead(l.Read, "No request is waiting for a lock%s.\n", below(prefix))
	}
	t := newTable("PATH", "AHEAD>", "MODE", "WHO", "WAITER>", "WAITING>", "GIVES UP", "TOGETHER WITH")
	who := labelsOf(l.Sessions)
	for _, q := range l.Waiters {
		waiting, ends := "", ""
		if l.Now > 0 {
			waiting, ends = span(l.Read.Passed(q.SinceTime, l.Now)), until(q.Deadline, l.Now)
		}
		if q.Deadline == 0 {
			ends = "never"
		}
		t.add(q.Path, number(q.Ahead), q.Mode.String(), who.of(q.Session), number(q.Waiter), waiting, ends, otherLocks(q.And))
	}
	t.column("TOGETHER WITH", slices.ContainsFunc(l.Waiters, func(q client.WaiterInfo) bool { return len(q.And) > 0 }))
	return withAge(w, t, l.Read)
}

// otherLocks lists the other locks of a request for several locks.
func otherLocks(and []client.LockRequest) string {
	const limit = 3
	var names []string
	for _, w := range and[:min(limit, len(and))] {
		names = append(names, w.Path)
	}
	return strings.Join(names, ", ") + onlyIf(len(and) > limit, fmt.Sprintf(", %d more", len(and)-limit))
}

// until formats a log time relative to now.
func until(t, now client.LogTime) string {
	switch {
	case t == 0:
		return ""
	case t <= now:
		return "now"
	default:
		return "in " + span(t.Sub(now))
	}
}

// textRunes is how many characters of a value are shown.
const textRunes = 40

// Text formats a lock's value for one line: quoted and shortened. It returns "" if there is no
// value.
func Text(v *client.Value) string {
	if v == nil {
		return ""
	}
	runes := []rune(string(v.Data))
	if len(runes) <= textRunes {
		return strconv.Quote(string(v.Data))
	}
	return strconv.Quote(string(runes[:textRunes])) + "..."
}

// below returns " at or below PREFIX", or "" if the prefix covers all paths.
func below(prefix string) string {
	return onlyIf(prefix != "" && prefix != "/", " at or below "+prefix)
}

func example(prefix string) string { return cmp.Or(strings.TrimSuffix(prefix, "/"), "/demo") }

// Involved returns the sessions and leases that hold these locks or have made these requests. Some may appear twice.
func Involved(locks []client.LockInfo, waiters []client.WaiterInfo) (ids []client.SessionID) {
	for i := range locks {
		for k := range locks[i].Holders {
			ids = append(ids, locks[i].Holders[k].Session)
		}
	}
	for i := range waiters {
		ids = append(ids, waiters[i].Session)
	}
	return ids
}
