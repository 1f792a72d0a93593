package render

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lockstep/client"
	"lockstep/internal/prose"
)

// Progress describes the state of a paginated listing as of the current page.
type Progress struct {
	// Continues is set on every page except the last. A page is empty only if there are no results at all.
	Continues bool
	// Total counts the matches so far, including those beyond the limit.
	Total uint64
	// Searched is set if filters other than the prefix were applied.
	Searched bool
	Read     client.ReadInfo
}

// Locks is a page of `lockstep locks`.
type Locks struct {
	Progress
	Locks []client.LockInfo
	// Sessions describes the holders.
	Sessions []client.SessionInfo
}

// listedLock is a lock in JSON or YAML output. Client details are inlined in each holder, because a
// separate session list could not be streamed.
type listedLock struct {
	*client.LockInfo
	Holders []listedHolder `json:"holders,omitempty"`
}

type listedHolder struct {
	*client.GrantInfo
	Client listedClient `json:"client,omitzero"`
}

type listedClient struct {
	Principal string `json:"principal"`
	Label     string `json:"label,omitempty"`
	Host      string `json:"host,omitempty"`
	Address   string `json:"address,omitempty"`
}

func (l *Locks) listed() []listedLock {
	clients := make(map[client.SessionID]listedClient, len(l.Sessions))
	for _, s := range l.Sessions {
		clients[s.Session] = listedClient{s.Principal, s.Label, s.Host, s.Address}
	}
	all := make([]listedLock, len(l.Locks))
	for i, lock := range l.Locks {
		all[i].LockInfo = &l.Locks[i]
		for k, h := range lock.Holders {
			all[i].Holders = append(all[i].Holders, listedHolder{&lock.Holders[k], clients[h.Session]})
		}
	}
	return all
}

// Sessions is a page of `lockstep sessions`.
type Sessions struct {
	Progress
	Sessions []client.SessionInfo
}

// PrincipalSum holds the totals for a principal's sessions and leases.
type PrincipalSum struct {
	Principal         string  `json:"principal"`
	Sessions          int     `json:"sessions"`
	Leases            int     `json:"leases,omitempty"`
	Grants            uint32  `json:"grants"`
	Waiters           uint32  `json:"waiters"`
	RequestsPerSecond float64 `json:"requests_per_second"`
}

func addSums(sums map[string]PrincipalSum, sessions []client.SessionInfo) {
	for _, s := range sessions {
		sum := sums[s.Principal]
		sum.Principal = s.Principal
		if s.IsLease {
			sum.Leases++
		} else {
			sum.Sessions++
		}
		sum.Grants += s.Grants
		sum.Waiters += s.Waiters
		sum.RequestsPerSecond += s.RequestsPerSecond
		sums[s.Principal] = sum
	}
}

func busiestFirst(sums map[string]PrincipalSum) []PrincipalSum {
	return slices.SortedFunc(maps.Values(sums), func(a, b PrincipalSum) int {
		return cmp.Or(cmp.Compare(b.RequestsPerSecond, a.RequestsPerSecond), cmp.Compare(b.Sessions, a.Sessions),
			cmp.Compare(a.Principal, b.Principal))
	})
}

// Waiters is the output of `lockstep waiters`.
type Waiters struct {
	Waiters []client.WaiterInfo `json:"waiters"`
	// Sessions describes the waiting clients.
	Sessions []client.SessionInfo `json:"sessions,omitempty"`
	ReadInfo client.ReadInfo      `json:"read_info"`
	// Now is the log time of the response, or 0 if unknown.
	Now client.LogTime `json:"now_ns"`
}

// WriteLocks prints a page of locks. prefix is the requested prefix.
func (p *Part) WriteLocks(l Locks, prefix string) error {
	if p.Format() != Table {
		if err := streamItems(p, "locks", l.listed(), l.Read); err != nil || l.Continues {
			return err
		}
		return p.summarize(summary{Total: l.Total, ReadInfo: l.Read})
	}
	if len(l.Locks) == 0 && l.Searched {
		return emptyRead(l.Read, "No matching locks%s. Unused locks are not listed.\n", below(prefix))
	}
	if len(l.Locks) == 0 {
		return emptyRead(l.Read, "No locks are in use%s. To acquire one:\n  lockstep lock %s -- sleep 60\n",
			below(prefix), prose.SafeShellArg(example(prefix), "PATH"))
	}
	t := lockTable(l)
	if l.Continues || p.widths != nil { // all pages must have the same columns
		t.column("REJECTED>", l.Searched) // only searches report attempts
	} else {
		t.column("REJECTED>", slices.ContainsFunc(l.Locks, func(l client.LockInfo) bool { return l.Attempts.Rejected > 0 }))
		t.column("VALUE", slices.ContainsFunc(l.Locks, func(l client.LockInfo) bool { return l.Value != nil }))
	}
	var text page
	p.widths = text.continueTable(t, p.widths)
	if !l.Continues {
		text.age(l.Read)
	}
	return text.print(p)
}

func lockTable(l Locks) *table {
	t := newTable("PATH", "STATE", "MODE", "HOLDER", "TOKEN>", "HELD>", "EXPIRES", "WAITERS>", "REJECTED>", "VALUE")
	who := labelsOf(l.Sessions)
	for _, lock := range l.Locks {
		// Properties of the lock itself appear only in its first row.
		own := []string{number(lock.Waiters), rejectedShare(lock.Attempts), Text(lock.Value)}
		row := func(cells ...string) {
			t.add(append(cells, own...)...)
			own = nil
		}
		for _, h := range lock.Holders {
			row(lock.Path, lock.State.String(), h.Mode.String(), who.holder(&h), h.Token.String(),
				span(l.Read.Passed(h.GrantedAt, lock.Now)), endOf(&h, lock.Now))
		}
		if lock.OmittedHolders > 0 {
			row(lock.Path, lock.State.String(), "", number(lock.OmittedHolders)+" more: use --limit 0")
		}
		for _, c := range lock.LockDelays {
			row(lock.Path, "DELAYED", c.Mode.String(), "", c.Token.String(), "", until(c.ExpiresAt, lock.Now))
		}
		if len(lock.Holders)+len(lock.LockDelays) == 0 {
			row(lock.Path, lock.State.String(), "", "", "", "", "")
		}
	}
	return t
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

// of returns the display name for a session.
func (l labels) of(id client.SessionID) string {
	if id == 0 {
		return "an ended session" // only persistent grants outlive their session
	}
	if label := l[id]; label != "" {
		return label
	}
	return "session " + number(id)
}

// holder returns the display name for a grant's holder. A lease has no label if it expired before the lookup.
func (l labels) holder(g *client.GrantInfo) string {
	if g.IsLease && l[g.Session] == "" {
		return numbered(g.Session, g.IsLease, "")
	}
	return l.of(g.Session)
}

// WriteSessions prints a page of sessions and leases, which appear in separate tables. If there are
// multiple pages, it prints the leases as they arrive and buffers the sessions until the end. Leases
// can be far more numerous, since every Redis key has one.
func (p *Part) WriteSessions(l Sessions) error {
	addSums(p.sums, l.Sessions)
	if p.Format() != Table {
		if err := streamItems(p, "sessions", l.Sessions, l.Read); err != nil || l.Continues {
			return err
		}
		return p.summarize(summary{Total: l.Total, Principals: nonNil(busiestFirst(p.sums)), ReadInfo: l.Read})
	}
	if len(l.Sessions) == 0 && l.Searched {
		return emptyRead(l.Read, "No matching sessions or leases.\n")
	}
	if len(l.Sessions) == 0 {
		return emptyRead(l.Read, "No open sessions. A client opens a session when it acquires a lock:\n  lockstep lock /demo -- sleep 60\n")
	}
	for _, s := range l.Sessions {
		if !s.IsLease {
			p.sessions = append(p.sessions, s)
		}
	}
	var text page
	leases := leaseTable(l.Sessions)
	if len(leases.rows) > 0 && (l.Continues || p.widths != nil) {
		p.widths = text.continueTable(leases, p.widths)
		leases.rows = nil
	}
	if l.Continues {
		return text.print(p)
	}
	text.section(onlyIf(p.widths != nil, "\n"), sessionTable(p.sessions))
	text.section(onlyIf(len(p.sessions) > 0, "\n"), leases)
	if l.Total > 1 && !l.Read.More { // partial totals would be misleading
		text.section("\n", sumTable(busiestFirst(p.sums)))
	}
	text.age(l.Read)
	return text.print(p)
}

func sessionTable(sessions []client.SessionInfo) *table {
	t := newTable("SESSION>", "STATE", "LABEL", "PRINCIPAL", "ADDRESS", "REQUESTS/S>", "TTL>", "GRACE>", "LOCKS>", "WAITING>", "HEARTBEAT>")
	for i := range sessions {
		s := &sessions[i]
		t.add(number(s.Session), stateOf(s), s.Label, s.Principal, s.Address, perSecond(s.RequestsPerSecond), span(s.TTL), span(s.Grace),
			number(s.Grants), number(s.Waiters), onlyIf(s.Unresponsive != 0, span(max(s.Unresponsive, s.HeartbeatAge))))
	}
	return t
}

func sumTable(sums []PrincipalSum) *table {
	t := newTable("PRINCIPAL", "SESSIONS>", "LEASES>", "REQUESTS/S>", "LOCKS>", "WAITING>")
	for _, sum := range sums {
		t.add(sum.Principal, number(sum.Sessions), number(sum.Leases), perSecond(sum.RequestsPerSecond), number(sum.Grants), number(sum.Waiters))
	}
	t.column("LEASES>", slices.ContainsFunc(sums, func(sum PrincipalSum) bool { return sum.Leases > 0 }))
	return t
}

// stateOf formats a session's state for table output.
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
		return documentWithTimes(w, f, l, l.ReadInfo.At)
	}
	if len(l.Waiters) == 0 {
		return emptyRead(l.ReadInfo, "No requests are waiting%s.\n", below(prefix))
	}
	t := newTable("PATH", "AHEAD>", "MODE", "WHO", "WAITER>", "WAITING>", "TIMES OUT", "TOGETHER WITH")
	who := labelsOf(l.Sessions)
	for _, q := range l.Waiters {
		waiting, ends := "", ""
		if l.Now > 0 {
			waiting, ends = span(l.ReadInfo.Passed(q.QueuedAt, l.Now)), until(q.Deadline, l.Now)
		}
		if q.Deadline == 0 {
			ends = "never"
		}
		t.add(q.Path, number(q.WaitersAhead), q.Mode.String(), who.of(q.Session), number(q.Waiter), waiting, ends, otherLocks(q.AdditionalLocks))
	}
	t.column("TOGETHER WITH", slices.ContainsFunc(l.Waiters, func(q client.WaiterInfo) bool { return len(q.AdditionalLocks) > 0 }))
	return withAge(w, t, l.ReadInfo)
}

// otherLocks lists the remaining paths in a multi-lock request.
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

// textRunes is the maximum number of characters to show for a lock value.
const textRunes = 40

// Text quotes and truncates a lock value so that it fits on one line. It returns "" if there is no value.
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

// Involved returns the session and lease IDs of all holders and waiters. The result may contain duplicates.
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
