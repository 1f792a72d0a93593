package render

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// TopSortOrder is the order of the locks in `lockstep top`.
type TopSortOrder string

// Sort orders. All are descending.
const (
	SortByQueueLength TopSortOrder = "queue"
	SortByWaitTime    TopSortOrder = "wait"
	SortByHoldTime    TopSortOrder = "hold"
	// SortByRequestRate sorts sessions and principals by request rate.
	SortByRequestRate TopSortOrder = "requests"
)

var topSortOrders = []string{string(SortByQueueLength), string(SortByWaitTime), string(SortByHoldTime), string(SortByRequestRate)}

// AddTopSortFlag adds the --sort flag to cmd and returns its value.
func AddTopSortFlag(cmd *cobra.Command) *TopSortOrder {
	f := enumFlag[TopSortOrder]{value: new(SortByQueueLength), helpPlaceholder: "order", nameInErrors: "order", allowedValues: topSortOrders}
	return f.addToCommand(cmd, "sort", "", "sort order: ")
}

// Next returns the next sort order.
func (o TopSortOrder) Next() TopSortOrder {
	return TopSortOrder(topSortOrders[(slices.Index(topSortOrders, string(o))+1)%len(topSortOrders)])
}

// TopSample is the output of `lockstep top`.
type TopSample struct {
	Cluster ClusterStatus `json:"cluster"`
	// SamplePeriod is the interval over which rates were measured. It is 0 for the first sample,
	// which has no rates.
	SamplePeriod time.Duration `json:"period_ns"`
	// GrantsPerSecond is the number of grants and conversions per second.
	GrantsPerSecond float64 `json:"grants_per_second"`
	// RequestsPerSecond maps each node to the request rate of its directly connected clients.
	RequestsPerSecond map[string]float64 `json:"requests_per_second"`
	Locks             []TopLock          `json:"locks"`
	Sessions          []TopSession       `json:"sessions"`
	// Principals lists the heaviest users. Non-operators see only their own usage.
	Principals []PrincipalUsage `json:"principals"`
	// SessionsInJeopardy is the number of sessions in jeopardy.
	SessionsInJeopardy int             `json:"sessions_in_jeopardy"`
	ReadInfo           client.ReadInfo `json:"read_info"`
	// Clusters is only set for a federation. In that case, Cluster and ReadInfo describe the first
	// cluster, and the other fields cover all clusters.
	Clusters []TopClusterSummary `json:"clusters,omitempty"`
}

// TopClusterSummary holds the data for a cluster's summary line.
type TopClusterSummary struct {
	ClusterStatus
	GrantsPerSecond    float64 `json:"grants_per_second"`
	SessionsInJeopardy int     `json:"sessions_in_jeopardy"`
}

// MergeTopSamples merges the samples from a federation's clusters. Principals get one row per cluster,
// because quotas are enforced per cluster.
func MergeTopSamples(samples []TopSample) TopSample {
	all := TopSample{
		Cluster: samples[0].Cluster, ReadInfo: samples[0].ReadInfo, RequestsPerSecond: map[string]float64{},
		Locks: []TopLock{}, Sessions: []TopSession{},
	}
	for _, t := range samples {
		all.Clusters = append(all.Clusters, TopClusterSummary{t.Cluster, t.GrantsPerSecond, t.SessionsInJeopardy})
		all.SamplePeriod = max(all.SamplePeriod, t.SamplePeriod)
		all.GrantsPerSecond += t.GrantsPerSecond
		all.SessionsInJeopardy += t.SessionsInJeopardy
		maps.Copy(all.RequestsPerSecond, t.RequestsPerSecond)
		all.Locks = append(all.Locks, t.Locks...)
		all.Sessions = append(all.Sessions, t.Sessions...)
		for _, p := range t.Principals {
			p.Cluster = t.Cluster.Cluster
			all.Principals = append(all.Principals, p)
		}
	}
	slices.SortStableFunc(all.Principals, func(a, b PrincipalUsage) int {
		return cmp.Compare(b.MemoryBytes+b.ValueBytes, a.MemoryBytes+a.ValueBytes)
	})
	return all
}

func (t *TopSample) clusterSummaries() []TopClusterSummary {
	if len(t.Clusters) == 0 {
		return []TopClusterSummary{{t.Cluster, t.GrantsPerSecond, t.SessionsInJeopardy}}
	}
	return t.Clusters
}

// Nodes returns the nodes of all clusters.
func (t *TopSample) Nodes() (all []NodeStatus) {
	for _, c := range t.clusterSummaries() {
		all = append(all, c.Nodes...)
	}
	return all
}

// TopLock is a lock with holders or waiters.
type TopLock struct {
	Path    string      `json:"path"`
	Cluster string      `json:"cluster,omitempty"`
	Mode    client.Mode `json:"mode,omitempty"`
	// WaitTime is how long FirstWaiter has waited.
	WaiterCount uint32        `json:"waiters"`
	WaitTime    time.Duration `json:"wait_time_ns"`
	FirstWaiter string        `json:"waiter,omitempty"`
	// RejectedAttempts tracks polling clients. If they have been rejected for longer than the first
	// waiter has been queued, WaitTime reports that duration instead.
	RejectedAttempts client.Attempts `json:"attempts,omitzero"`
	// HoldTime is how long OldestHolder has held the lock.
	HolderCount  int           `json:"holders"`
	HoldTime     time.Duration `json:"hold_time_ns"`
	OldestHolder string        `json:"holder,omitempty"`
	// LeaseExpiry is the expiration time of the oldest holder's lease, if it has one.
	LeaseExpiry string `json:"lease_expiry,omitempty"`
}

// minShownRequestRate is the lowest request rate at which a session without locks is shown.
const minShownRequestRate = 0.1

// TopSession is a session that holds locks, is waiting for locks, or has recently sent requests.
type TopSession struct {
	Session          client.SessionID `json:"session"`
	Cluster          string           `json:"cluster,omitempty"`
	State            client.State     `json:"state"`
	Label            string           `json:"label,omitempty"`
	Principal        string           `json:"principal"`
	GrantCount       uint32           `json:"grants"`
	WaiterCount      uint32           `json:"waiters"`
	UnresponsiveTime time.Duration    `json:"unresponsive_ns,omitempty"`
	// RequestsPerSecond is the recent request rate per second, and Address is the client address.
	RequestsPerSecond float64 `json:"requests_per_second"`
	Address           string  `json:"address,omitempty"`
}

// AddLocks adds locks from a search result, skipping duplicates.
func (t *TopSample) AddLocks(found *inspect.FoundLocks) {
	t.Locks, t.ReadInfo = emptyIfNil(t.Locks), found.ReadInfo
	labels, now := newSessionLabels(found.Sessions), found.ReadInfo.Now
	for _, l := range found.Locks {
		idle := len(l.Holders) == 0 && l.Waiters == 0 && l.Attempts.Rejected == 0 // the entry only has a lock delay or a value
		if idle || slices.ContainsFunc(t.Locks, func(known TopLock) bool { return known.Path == l.Path }) {
			continue
		}
		row := TopLock{Path: l.Path, WaiterCount: l.Waiters, RejectedAttempts: l.Attempts, HolderCount: len(l.Holders) + int(l.OmittedHolders)}
		row.Cluster = l.Cluster
		for _, h := range l.Holders {
			if held := t.ReadInfo.WallTimeBetween(h.GrantedAt, now); row.OldestHolder == "" || held > row.HoldTime {
				row.HoldTime = max(held, 0)
				row.OldestHolder = labels.holderName(&h)
				row.Mode = h.Mode
				row.LeaseExpiry = textIf(h.IsLease, formatGrantExpiry(&h, now))
			}
		}
		if l.WaitingSession != 0 {
			row.WaitTime, row.FirstWaiter = max(t.ReadInfo.WallTimeBetween(l.WaitingSince, now), 0), labels.sessionName(l.WaitingSession)
		}
		if since := l.Attempts.RejectedSince; since != 0 && (row.FirstWaiter == "" || since < l.WaitingSince) {
			row.WaitTime, row.FirstWaiter = max(t.ReadInfo.WallTimeBetween(since, now), 0), "(polling)"
		}
		t.Locks = append(t.Locks, row)
	}
}

// AddSessions adds active sessions, skipping duplicates.
func (t *TopSample) AddSessions(sessions []inspect.SessionInfo) {
	t.Sessions = emptyIfNil(t.Sessions)
	for _, s := range sessions {
		if slices.ContainsFunc(t.Sessions, func(known TopSession) bool { return known.Session == s.Session }) {
			continue
		}
		if !s.IsLease && (s.Grants+s.Waiters > 0 || s.RequestsPerSecond >= minShownRequestRate) {
			t.Sessions = append(t.Sessions, TopSession{
				Session: s.Session, Cluster: s.Cluster, State: s.State, Label: prose.EscapeControl(s.Label), Principal: s.Principal,
				GrantCount: s.Grants, WaiterCount: s.Waiters, UnresponsiveTime: s.Unresponsive,
				RequestsPerSecond: s.RequestsPerSecond, Address: s.Address,
			})
		}
	}
}

// Sort sorts the locks by the given order, and the sessions by their number of locks and waiting requests.
func (t *TopSample) Sort(order TopSortOrder) {
	key := func(l *TopLock) time.Duration {
		switch order {
		case SortByWaitTime:
			return l.WaitTime
		case SortByHoldTime:
			return l.HoldTime
		case SortByQueueLength, SortByRequestRate:
		}
		return time.Duration(l.WaiterCount)
	}
	slices.SortStableFunc(t.Locks, func(a, b TopLock) int {
		return cmp.Or(cmp.Compare(key(&b), key(&a)), cmp.Compare(b.WaiterCount, a.WaiterCount),
			cmp.Compare(b.RejectedAttempts.Rejected, a.RejectedAttempts.Rejected),
			cmp.Compare(b.HoldTime, a.HoldTime), cmp.Compare(a.Path, b.Path))
	})
	slices.SortStableFunc(t.Sessions, func(a, b TopSession) int {
		return cmp.Or(cmp.Compare(b.GrantCount, a.GrantCount), cmp.Compare(b.WaiterCount, a.WaiterCount), cmp.Compare(a.Session, b.Session))
	})
	if order == SortByRequestRate {
		slices.SortStableFunc(t.Sessions, func(a, b TopSession) int { return cmp.Compare(b.RequestsPerSecond, a.RequestsPerSecond) })
		slices.SortStableFunc(t.Principals, func(a, b PrincipalUsage) int { return cmp.Compare(b.RequestsPerSecond, a.RequestsPerSecond) })
	}
}

// TruncateLists truncates each list to limit entries.
func (t *TopSample) TruncateLists(limit int) {
	t.Locks = t.Locks[:min(limit, len(t.Locks))]
	t.Sessions = t.Sessions[:min(limit, len(t.Sessions))]
	t.Principals = t.Principals[:min(limit, len(t.Principals))]
}

// WriteTop prints a sample. If width is positive, the lock and session tables are fitted to that many
// terminal columns.
func WriteTop(w io.Writer, f Format, t TopSample, order TopSortOrder, width int) error {
	if f != FormatTable {
		return EncodeDocument(w, f, t)
	}
	var p textBuffer
	for _, c := range t.clusterSummaries() {
		p.printf("%s\n", t.formatClusterSummary(c))
	}
	p.printf("\n")
	nodes := newTable("NODE", "ROLE", "LAG>", "CLIENTS>", "REQUESTS/S>", "UP>", "VERSION")
	for _, n := range t.Nodes() {
		if n.Status == nil {
			nodes.addRow(n.Node, "no response")
			continue
		}
		rate, known := t.RequestsPerSecond[n.Node]
		nodes.addRow(n.Node, n.Status.Role, formatNumber(n.LagEntries), formatNumber(n.Status.Clients), textIf(known, fmt.Sprintf("%.0f", rate)),
			formatDuration(n.Status.Uptime), n.Status.Version)
	}
	locks := newTable("LOCK", "CLUSTER", "WAITERS>", "REJECTED>", "WAITED>", "FIRST WAITER", "MODE", "HELD>", "EXPIRES", "HOLDER")
	for _, l := range t.Locks {
		holder := l.OldestHolder + textIf(l.HolderCount > 1, fmt.Sprintf(" and %d more", l.HolderCount-1))
		locks.addRow(l.Path, l.Cluster, formatNumber(l.WaiterCount), formatRejectedPercent(l.RejectedAttempts),
			textIf(l.FirstWaiter != "", formatDuration(l.WaitTime)), l.FirstWaiter,
			textIf(l.HolderCount > 0, l.Mode.String()), textIf(l.HolderCount > 0, formatDuration(l.HoldTime)), l.LeaseExpiry, holder)
	}
	locks.keepColumnIf("REJECTED>", slices.ContainsFunc(t.Locks, func(l TopLock) bool { return l.RejectedAttempts.Rejected > 0 }))
	locks.keepColumnIf("EXPIRES", slices.ContainsFunc(t.Locks, func(l TopLock) bool { return l.LeaseExpiry != "" }))
	sessions := newTable("SESSION>", "CLUSTER", "STATE", "LOCKS>", "WAITING>", "REQUESTS/S>", "HEARTBEAT>", "LABEL", "PRINCIPAL", "ADDRESS")
	for _, s := range t.Sessions {
		sessions.addRow(formatNumber(s.Session), s.Cluster, s.State.String(), formatNumber(s.GrantCount),
			formatNumber(s.WaiterCount), formatRate(s.RequestsPerSecond),
			textIf(s.UnresponsiveTime > 0, formatDuration(s.UnresponsiveTime)), s.Label, s.Principal, s.Address)
	}
	locks.keepColumnIf("CLUSTER", len(t.Clusters) > 0)
	sessions.keepColumnIf("CLUSTER", len(t.Clusters) > 0)
	if width > 0 {
		locks.dropColumnsToFit(width, "FIRST WAITER", "MODE", "EXPIRES", "CLUSTER")
		locks.shortenColumnsToFit(width, "LOCK", "HOLDER")
		sessions.dropColumnsToFit(width, "ADDRESS", "PRINCIPAL", "HEARTBEAT>", "CLUSTER")
		sessions.shortenColumnsToFit(width, "LABEL")
	}
	p.printTable(nodes)
	if order == SortByRequestRate { // print the sorted tables first, since the terminal may clip the rest
		p.printTableIfNotEmpty("\nSessions by requests:\n", sessions)
		p.printTableIfNotEmpty("\nPrincipals by requests:\n", newUsageTable(t.Principals))
		p.printTableIfNotEmpty("\nLocks by queue:\n", locks)
	} else {
		p.printTableIfNotEmpty("\nLocks by "+string(order)+":\n", locks)
		p.printTableIfNotEmpty("\nSessions by locks:\n", sessions)
		p.printTableIfNotEmpty("\nPrincipals by memory:\n", newUsageTable(t.Principals))
	}
	return p.flushTo(w)
}

func (t *TopSample) formatClusterSummary(c TopClusterSummary) string {
	if c.ConnectionProblem != "" {
		return c.Cluster + ": NO DATA: " + c.ConnectionProblem
	}
	s := "no leader with a quorum"
	if c.HasQuorum {
		s = "leader " + c.Leader
	}
	for _, n := range c.Nodes {
		if n.Status == nil || c.Leader != "" && n.Node != c.Leader {
			continue
		}
		s += " · " + formatCount(n.Status.Sessions, "session") +
			textIf(c.SessionsInJeopardy > 0, fmt.Sprintf(" (%d in jeopardy)", c.SessionsInJeopardy))
		s += formatLeaseCountSuffix(" · ", n.Status.Leases)
		s += fmt.Sprintf(" · %s · %s", formatCount(n.Status.Locks, "lock"), formatCount(n.Status.Waiters, "waiter"))
		break
	}
	s += textIf(t.SamplePeriod > 0, fmt.Sprintf(" · %.0f grants/s", c.GrantsPerSecond))
	return fmt.Sprintf("%s: %s", cmp.Or(c.Cluster, "Lockstep"), s)
}

// ClipToScreen truncates text to the given number of lines and columns.
func ClipToScreen(text string, lines, columns int) string {
	all := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	all = all[:min(len(all), max(lines, 0))]
	for i, line := range all {
		if utf8.RuneCountInString(line) > columns {
			all[i] = string([]rune(line)[:max(columns, 0)])
		}
	}
	return strings.Join(all, "\n")
}
