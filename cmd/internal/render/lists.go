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
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// PageInfo describes the state of a paginated listing as of the current page.
type PageInfo struct {
	// HasMorePages is set on every page except the last. A page is empty only if there are no results at all.
	HasMorePages bool
	// TotalMatches counts the matches so far, including those beyond the limit.
	TotalMatches uint64
	// IsFiltered is set if filters other than the prefix were applied.
	IsFiltered bool
	ReadInfo   client.ReadInfo
}

// LocksPage is a page of `lockstep locks`.
type LocksPage struct {
	PageInfo
	Locks []client.LockInfo
	// Sessions describes the holders.
	Sessions []inspect.SessionInfo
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

func (l *LocksPage) toListedLocks() []listedLock {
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

// SessionsPage is a page of `lockstep sessions`.
type SessionsPage struct {
	PageInfo
	Sessions []inspect.SessionInfo
}

// PrincipalTotals holds the totals for a principal's sessions and leases.
type PrincipalTotals struct {
	Principal         string  `json:"principal"`
	SessionCount      int     `json:"sessions"`
	LeaseCount        int     `json:"leases,omitempty"`
	GrantCount        uint32  `json:"grants"`
	WaiterCount       uint32  `json:"waiters"`
	RequestsPerSecond float64 `json:"requests_per_second"`
}

func addToPrincipalTotals(sums map[string]PrincipalTotals, sessions []inspect.SessionInfo) {
	for _, s := range sessions {
		sum := sums[s.Principal]
		sum.Principal = s.Principal
		if s.IsLease {
			sum.LeaseCount++
		} else {
			sum.SessionCount++
		}
		sum.GrantCount += s.Grants
		sum.WaiterCount += s.Waiters
		sum.RequestsPerSecond += s.RequestsPerSecond
		sums[s.Principal] = sum
	}
}

func sortByRequestRate(sums map[string]PrincipalTotals) []PrincipalTotals {
	return slices.SortedFunc(maps.Values(sums), func(a, b PrincipalTotals) int {
		return cmp.Or(cmp.Compare(b.RequestsPerSecond, a.RequestsPerSecond), cmp.Compare(b.SessionCount, a.SessionCount),
			cmp.Compare(a.Principal, b.Principal))
	})
}

// WaiterList is the output of `lockstep waiters`.
type WaiterList struct {
	Waiters []client.WaiterInfo `json:"waiters"`
	// Sessions describes the waiting clients.
	Sessions []inspect.SessionInfo `json:"sessions,omitempty"`
	ReadInfo client.ReadInfo       `json:"read_info"`
	// Now is the log time of the response, or 0 if unknown.
	Now client.LogTime `json:"now_ns"`
}

// WriteLocks prints a page of locks. prefix is the requested prefix.
func (c *ClusterSection) WriteLocks(l LocksPage, prefix string) error {
	if c.Format() != FormatTable {
		if err := streamItems(c, "locks", l.toListedLocks(), l.ReadInfo); err != nil || l.HasMorePages {
			return err
		}
		return c.bufferSummary(listingSummary{TotalMatches: l.TotalMatches, ReadInfo: l.ReadInfo})
	}
	if len(l.Locks) == 0 && l.IsFiltered {
		return newEmptyResultErrorWithAge(l.ReadInfo, "No matching locks%s. Unused locks are not listed.\n", formatPrefixClause(prefix))
	}
	if len(l.Locks) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo, "No locks are in use%s. To acquire one:\n  lockstep lock %s -- sleep 60\n",
			formatPrefixClause(prefix), prose.SafeShellArg(exampleLockPath(prefix), "PATH"))
	}
	t := newLockTable(l)
	if l.HasMorePages || c.columnWidths != nil { // all pages must have the same columns
		t.keepColumnIf("REJECTED>", l.IsFiltered) // only searches report attempts
	} else {
		t.keepColumnIf("REJECTED>", slices.ContainsFunc(l.Locks, func(l client.LockInfo) bool { return l.Attempts.Rejected > 0 }))
		t.keepColumnIf("VALUE", slices.ContainsFunc(l.Locks, func(l client.LockInfo) bool { return l.Value != nil }))
	}
	var text textBuffer
	c.columnWidths = text.printTablePage(t, c.columnWidths)
	if !l.HasMorePages {
		text.printStaleness(l.ReadInfo)
	}
	return text.flushTo(c)
}

func newLockTable(l LocksPage) *table {
	t := newTable("PATH", "STATE", "MODE", "HOLDER", "TOKEN>", "HELD>", "EXPIRES", "WAITERS>", "REJECTED>", "VALUE")
	labels := newSessionLabels(l.Sessions)
	for _, lock := range l.Locks {
		// Properties of the lock itself appear only in its first row.
		lockCells := []string{formatNumber(lock.Waiters), formatRejectedPercent(lock.Attempts), FormatLockValue(lock.Value)}
		addRow := func(cells ...string) {
			t.addRow(append(cells, lockCells...)...)
			lockCells = nil
		}
		for _, h := range lock.Holders {
			addRow(lock.Path, lock.State.String(), h.Mode.String(), labels.holderName(&h), h.Token.String(),
				formatDuration(l.ReadInfo.WallTimeBetween(h.GrantedAt, lock.Now)), formatGrantExpiry(&h, lock.Now))
		}
		if lock.OmittedHolders > 0 {
			addRow(lock.Path, lock.State.String(), "", formatNumber(lock.OmittedHolders)+" more: use --limit 0")
		}
		for _, c := range lock.LockDelays {
			addRow(lock.Path, "DELAYED", c.Mode.String(), "", c.Token.String(), "", formatTimeUntil(c.ExpiresAt, lock.Now))
		}
		if len(lock.Holders)+len(lock.LockDelays) == 0 {
			addRow(lock.Path, lock.State.String(), "", "", "", "", "")
		}
	}
	return t
}

// sessionLabels maps sessions to their labels, such as "ci@host[17] make".
type sessionLabels map[client.SessionID]string

func newSessionLabels(sessions []inspect.SessionInfo) sessionLabels {
	l := make(sessionLabels, len(sessions))
	for i := range sessions {
		l[sessions[i].Session] = FormatClientLabel(&sessions[i])
	}
	return l
}

func (l sessionLabels) sessionName(id client.SessionID) string {
	if id == 0 {
		return "an ended session" // only persistent grants outlive their session
	}
	if label := l[id]; label != "" {
		return label
	}
	return "session " + formatNumber(id)
}

// holderName returns the display name for a grant's holder. A lease has no label if it expired before the lookup.
func (l sessionLabels) holderName(g *client.GrantInfo) string {
	if g.IsLease && l[g.Session] == "" {
		return formatSessionName(g.Session, g.IsLease, "")
	}
	return l.sessionName(g.Session)
}

// WriteSessions prints a page of sessions and leases, which appear in separate tables. If there are
// multiple pages, it prints the leases as they arrive and buffers the sessions until the end. Leases
// can be far more numerous, since every Redis key has one.
func (c *ClusterSection) WriteSessions(l SessionsPage) error {
	addToPrincipalTotals(c.principalTotals, l.Sessions)
	if c.Format() != FormatTable {
		if err := streamItems(c, "sessions", l.Sessions, l.ReadInfo); err != nil || l.HasMorePages {
			return err
		}
		return c.bufferSummary(listingSummary{
			TotalMatches: l.TotalMatches, Principals: emptyIfNil(sortByRequestRate(c.principalTotals)), ReadInfo: l.ReadInfo,
		})
	}
	if len(l.Sessions) == 0 && l.IsFiltered {
		return newEmptyResultErrorWithAge(l.ReadInfo, "No matching sessions or leases.\n")
	}
	if len(l.Sessions) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo,
			"No open sessions. A client opens a session when it acquires a lock:\n  lockstep lock /demo -- sleep 60\n")
	}
	for _, s := range l.Sessions {
		if !s.IsLease {
			c.bufferedSessions = append(c.bufferedSessions, s)
		}
	}
	var text textBuffer
	leases := newLeaseTable(l.Sessions)
	if len(leases.rows) > 0 && (l.HasMorePages || c.columnWidths != nil) {
		c.columnWidths = text.printTablePage(leases, c.columnWidths)
		leases.rows = nil
	}
	if l.HasMorePages {
		return text.flushTo(c)
	}
	text.printTableIfNotEmpty(textIf(c.columnWidths != nil, "\n"), newSessionTable(c.bufferedSessions))
	text.printTableIfNotEmpty(textIf(len(c.bufferedSessions) > 0, "\n"), leases)
	if l.TotalMatches > 1 && !l.ReadInfo.More { // partial totals would be misleading
		text.printTableIfNotEmpty("\n", newPrincipalTotalsTable(sortByRequestRate(c.principalTotals)))
	}
	text.printStaleness(l.ReadInfo)
	return text.flushTo(c)
}

func newSessionTable(sessions []inspect.SessionInfo) *table {
	t := newTable("SESSION>", "STATE", "LABEL", "PRINCIPAL", "ADDRESS", "REQUESTS/S>", "TTL>", "GRACE>", "LOCKS>", "WAITING>", "HEARTBEAT>")
	for i := range sessions {
		s := &sessions[i]
		t.addRow(formatNumber(s.Session), formatSessionState(s), s.Label, s.Principal, s.Address,
			formatRate(s.RequestsPerSecond), formatDuration(s.TTL), formatDuration(s.Grace),
			formatNumber(s.Grants), formatNumber(s.Waiters), textIf(s.Unresponsive != 0, formatDuration(max(s.Unresponsive, s.HeartbeatAge))))
	}
	return t
}

func newPrincipalTotalsTable(sums []PrincipalTotals) *table {
	t := newTable("PRINCIPAL", "SESSIONS>", "LEASES>", "REQUESTS/S>", "LOCKS>", "WAITING>")
	for _, sum := range sums {
		t.addRow(sum.Principal, formatNumber(sum.SessionCount), formatNumber(sum.LeaseCount),
			formatRate(sum.RequestsPerSecond), formatNumber(sum.GrantCount), formatNumber(sum.WaiterCount))
	}
	t.keepColumnIf("LEASES>", slices.ContainsFunc(sums, func(sum PrincipalTotals) bool { return sum.LeaseCount > 0 }))
	return t
}

func formatSessionState(s *inspect.SessionInfo) string {
	if s.Ended {
		return "ENDED"
	}
	return s.State.String()
}

func formatRate(n float64) string {
	switch {
	case n < 0.05:
		return ""
	case n < 10:
		return fmt.Sprintf("%.1f", n)
	}
	return fmt.Sprintf("%.0f", n)
}

// WriteWaiters prints waiting requests in the order in which they will be served.
func WriteWaiters(w io.Writer, f Format, l WaiterList, prefix string) error {
	if f != FormatTable {
		l.Waiters = emptyIfNil(l.Waiters)
		return encodeWithWallTimes(w, f, l, l.ReadInfo.WallTimeAt)
	}
	if len(l.Waiters) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo, "No requests are waiting%s.\n", formatPrefixClause(prefix))
	}
	t := newTable("PATH", "AHEAD>", "MODE", "WHO", "WAITER>", "WAITING>", "TIMES OUT", "TOGETHER WITH")
	labels := newSessionLabels(l.Sessions)
	for _, q := range l.Waiters {
		waiting, expiry := "", ""
		if l.Now > 0 {
			waiting, expiry = formatDuration(l.ReadInfo.WallTimeBetween(q.QueuedAt, l.Now)), formatTimeUntil(q.Deadline, l.Now)
		}
		if q.Deadline == 0 {
			expiry = "never"
		}
		t.addRow(q.Path, formatNumber(q.WaitersAhead), q.Mode.String(), labels.sessionName(q.Session),
			formatNumber(q.Waiter), waiting, expiry, formatAdditionalLocks(q.AdditionalLocks))
	}
	t.keepColumnIf("TOGETHER WITH", slices.ContainsFunc(l.Waiters, func(q client.WaiterInfo) bool { return len(q.AdditionalLocks) > 0 }))
	return printTableWithStaleness(w, t, l.ReadInfo)
}

func formatAdditionalLocks(locks []client.LockRequest) string {
	const limit = 3
	var names []string
	for _, w := range locks[:min(limit, len(locks))] {
		names = append(names, w.Path)
	}
	return strings.Join(names, ", ") + textIf(len(locks) > limit, fmt.Sprintf(", %d more", len(locks)-limit))
}

func formatTimeUntil(t, now client.LogTime) string {
	switch {
	case t == 0:
		return ""
	case t <= now:
		return "now"
	default:
		return "in " + formatDuration(t.Sub(now))
	}
}

// maxValueRunes is the maximum number of characters to show for a lock value.
const maxValueRunes = 40

// FormatLockValue quotes and truncates a lock value so that it fits on one line. It returns "" if
// there is no value.
func FormatLockValue(v *client.Value) string {
	if v == nil {
		return ""
	}
	runes := []rune(string(v.Data))
	if len(runes) <= maxValueRunes {
		return strconv.Quote(string(v.Data))
	}
	return strconv.Quote(string(runes[:maxValueRunes])) + "..."
}

// formatPrefixClause returns " at or below PREFIX", or "" if the prefix covers all paths.
func formatPrefixClause(prefix string) string {
	return textIf(prefix != "" && prefix != "/", " at or below "+prefix)
}

func exampleLockPath(prefix string) string { return cmp.Or(strings.TrimSuffix(prefix, "/"), "/demo") }

// CollectSessionIDs returns the session and lease IDs of all holders and waiters. The result may
// contain duplicates.
func CollectSessionIDs(locks []client.LockInfo, waiters []client.WaiterInfo) (ids []client.SessionID) {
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
