package render

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"lockstep/api/health"
	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// RoutesStatus is the output of `lockstep routes`.
type RoutesStatus struct {
	Federation string             `json:"federation"`
	Routes     []Route            `json:"routes"`
	Clusters   []FederationMember `json:"clusters"`
	// SettingDifferences and Drains are only visible to operators.
	SettingDifferences []federation.SettingsDifference `json:"differences,omitempty"`
	Drains             []admin.Drain                   `json:"drains,omitempty"`
	Problems           health.Problems                 `json:"problems"`
	// RangeConflicts describes the clusters that claim the same ranges.
	RangeConflicts []string `json:"conflicts,omitempty"`
}

// Route maps a range to a cluster. State is "served", "no owner" or "no response".
type Route struct {
	routes.Range
	Cluster string `json:"cluster"`
	State   string `json:"state"`
}

// FederationMember is a federation member. State is "active", "leaving", "inactive", "invalid" or "no response".
type FederationMember struct {
	Name      string   `json:"name"`
	State     string   `json:"state"`
	Addresses []string `json:"addresses"`
}

const noResponseStateText = "no response"

// NewRoutesStatus converts a federation's status for printing, including only the routes under prefix.
// explain is used to format errors.
func NewRoutesStatus(s *federation.Status, prefix string, explain func(error) string) RoutesStatus {
	v := RoutesStatus{Federation: s.Federation, Routes: []Route{}, Problems: health.Problems{}}
	unresponsive := map[string]bool{}
	for _, m := range s.Clusters {
		unresponsive[m.Name] = m.Err != nil
		v.addCluster(m, explain)
		v.checkAddresses(m, s.Clusters)
	}
	unserved := s.UnservedRoutes()
	var ownerless []string
	for _, r := range s.Routes.ForPrefix(prefix) {
		state := cmp.Or(textIf(unresponsive[r.Cluster], noResponseStateText), textIf(slices.Contains(unserved, r), "no owner"), "served")
		v.addRoute(Route{r.Range, r.Cluster, state})
	}
	for _, r := range v.Routes {
		if r.State == "no owner" {
			ownerless = append(ownerless, r.String())
		}
	}
	if len(ownerless) > 0 {
		v.Problems.Add(health.RoutesBroken, "", "no cluster serves "+strings.Join(ownerless, ", "),
			"if all clusters are active and no move is running, run `lockstep routes sync`")
	}
	return v
}

func (s *RoutesStatus) addCluster(m federation.Member, explain func(error) string) {
	state := m.State().String()
	switch {
	case errors.Is(m.Err, client.ReasonRouteConflict):
		state = "invalid"
		s.Problems.Add(health.RoutesBroken, "", explain(m.Err),
			`see docs/operate/sharding.md to restore it`)
	case m.Err != nil:
		state = noResponseStateText
		s.Problems.Add(health.RoutesBroken, "", explain(m.Err),
			"start its nodes. If they were replaced, run `lockstep routes sync --cluster "+prose.SafeShellArg(m.Name, "CLUSTER")+
				" --endpoints NEW_ADDRESS`. If it is permanently lost, see docs/operate/sharding.md to restore it")
	case !m.Table.Active:
		state = "inactive"
		s.Problems.Add(health.ClusterInactive, "", "cluster "+m.Name+" is inactive and is not serving any paths",
			"if it was wiped or restored, run `lockstep routes activate "+prose.SafeShellArg(m.Name, "CLUSTER")+"`. "+
				"If it is new, run `lockstep routes add` with its address against an active cluster")
	case m.State() == routes.StateLeaving:
		s.Problems.Add(health.FederationMismatch, "", "cluster "+m.Name+" is leaving and cannot accept ranges",
			"to finish: `lockstep routes remove "+prose.SafeShellArg(m.Name, "CLUSTER")+"`")
	}
	s.Clusters = append(s.Clusters, FederationMember{m.Name, state, emptyIfNil(m.Addresses)})
	if m.Drain.DrainNumber != 0 {
		s.Drains = append(s.Drains, m.Drain)
	}
}

// checkAddresses warns if m missed a sync that updated another cluster's addresses.
func (s *RoutesStatus) checkAddresses(m federation.Member, all []federation.Member) {
	if m.Err != nil || !m.Table.Active {
		return
	}
	for _, other := range all {
		if entry, found := m.Table.Clusters.Find(other.Name); found && !slices.Equal(entry.Addresses, other.Addresses) {
			s.Problems.Add(health.StaleAddresses, "", "cluster "+m.Name+" has outdated node addresses for cluster "+other.Name,
				"run `lockstep routes sync`")
		}
	}
}

// addRoute appends r, merging adjacent slots with the same prefix, cluster and state.
func (s *RoutesStatus) addRoute(r Route) {
	if n := len(s.Routes); n > 0 {
		if last := &s.Routes[n-1]; last.Prefix == r.Prefix && last.Cluster == r.Cluster && last.State == r.State {
			last.SlotCount += r.SlotCount
			return
		}
	}
	s.Routes = append(s.Routes, r)
}

// AddSettingDifferences records the differences between clusters and reports each as a problem.
func (s *RoutesStatus) AddSettingDifferences(all []federation.SettingsDifference) {
	s.SettingDifferences = all
	for _, d := range all {
		s.Problems.Add(health.FederationMismatch, "",
			fmt.Sprintf("clusters %s and %s have different %s", d.OtherCluster, d.Cluster, strings.Join(d.Settings, ", ")),
			"copy the settings from the correct cluster: `lockstep routes sync --from CLUSTER`")
	}
}

// AddRangeConflicts records the ownership conflicts and reports them ahead of all other problems.
func (s *RoutesStatus) AddRangeConflicts(all []string) {
	s.RangeConflicts = all
	var found health.Problems
	for _, conflict := range all {
		found.Add(health.SplitBrain, "", "SPLIT BRAIN: "+conflict+", so a lock can have two holders",
			`stop the stale cluster and its lock holders; see docs/operate/sharding.md`)
	}
	s.Problems = slices.Insert(s.Problems, 0, found...)
}

// HasCriticalProblems reports whether some paths may be unavailable.
func (s *RoutesStatus) HasCriticalProblems() bool {
	return s.Problems.ClusterState() == health.StateDown
}

// WriteRoutes prints the routes and the clusters.
func WriteRoutes(w io.Writer, f Format, v RoutesStatus) error {
	if f != FormatTable {
		return EncodeDocument(w, f, v)
	}
	ranges, clusters := newTable("RANGE", "CLUSTER", "STATE"), newTable("CLUSTER", "STATE", "ADDRESSES")
	for _, r := range v.Routes {
		ranges.addRow(r.String()+textIf(r.Prefix == routes.Root, " (all other paths)"), r.Cluster, r.State)
	}
	for _, c := range v.Clusters {
		clusters.addRow(c.Name, c.State, strings.Join(c.Addresses, ","))
	}
	var p textBuffer
	p.printTableIfNotEmpty("", ranges)
	p.printTableIfNotEmpty(textIf(len(v.Routes) > 0, "\n"), clusters)
	if v.Federation != "" {
		p.printf("\nFederation %s has %s.\n", v.Federation, formatCount(len(v.Clusters), "cluster"))
	}
	for _, d := range v.Drains {
		p.printf("%s is moving to %s. New requests are paused.\n", d.Range.String(), d.TargetCluster)
	}
	p.printProblems(v.Problems)
	return p.flushTo(w)
}

// RangeMoveReport is the output of the commands that move ranges.
type RangeMoveReport struct {
	DryRun bool `json:"dry_run"`
	// Steps lists the completed steps, or the planned steps for a dry run.
	Steps []MoveStep `json:"steps"`
	// BlockedStep is set if a step could not complete because its range still had locks in use.
	BlockedStep *MoveStep `json:"blocked_step,omitempty"`
}

// MoveStep describes one step of a move, including the sessions that hold locks in its range.
type MoveStep struct {
	federation.Step
	BlockingSessions []inspect.SessionInfo `json:"sessions,omitempty"`
}

const moveClientImpactText = `
Nothing was changed. During a move, holders keep their locks and new requests for the range wait.
After the move:
  - The CLI and the Go, Java, Python and TypeScript clients switch automatically. They must be able to reach the new cluster.
  - Go sessions opened with NewSession stay on the old cluster and get ReasonMoved. Use Client.For(ctx, path) instead.
  - HTTP clients such as Terraform get 503 during the move, then 421 with the new addresses. Update their configuration.
  - Clients without federation support get an error.
  - A single request cannot acquire locks in both clusters, and nesting locks across them requires a wait timeout.
`

// WriteRangeMoves prints a dry run's plan, or the locks that blocked a move. Table output omits completed
// steps, which WriteCompletedMove prints.
func WriteRangeMoves(w io.Writer, f Format, m RangeMoveReport) error {
	if f != FormatTable {
		m.Steps = emptyIfNil(m.Steps)
		return EncodeDocument(w, f, m)
	}
	var p textBuffer
	if m.BlockedStep != nil {
		p.printMoveBlockers(m.BlockedStep)
	}
	if !m.DryRun || len(m.Steps) == 0 {
		return p.flushTo(w)
	}
	for _, s := range m.Steps {
		p.printf("Would move %s from %s to %s: %s (%s)%s, %s in use.\n", s.Range.String(), s.SourceCluster, s.TargetCluster,
			formatCount(s.State.Values, "value"), prose.FormatBytes(int64(s.State.ValueBytes)),
			formatLimiterAndJobCounts(&s.State), formatCount(s.State.BusyLocks, "lock"))
		p.printMoveBlockers(&s)
	}
	p.WriteString(moveClientImpactText)
	if slices.ContainsFunc(m.Steps, func(s MoveStep) bool { return s.Range.Prefix == routes.Root || s.Range.Prefix == "/redis" }) {
		p.printf("  - If /redis moves, Redis clients get an error that names the new cluster. Point them to its Redis port.\n")
	}
	return p.flushTo(w)
}

// WriteCompletedMove prints one line for a completed step.
func WriteCompletedMove(w io.Writer, s federation.Step) error {
	return Fprintf(w, "Moved %s from %s to %s: %s%s, paused for %s.\n", s.Range.String(), s.SourceCluster, s.TargetCluster,
		formatCount(s.State.Values, "value"), formatLimiterAndJobCounts(&s.State), formatDuration(s.PauseTime))
}

// formatLimiterAndJobCounts formats a range's rate limiter and run record counts, omitting zeros.
func formatLimiterAndJobCounts(s *admin.RangeState) string {
	return textIf(s.Limiters > 0, ", "+formatCount(s.Limiters, "rate limiter")) + textIf(s.Runs > 0, ", "+formatCount(s.Runs, "run record"))
}

func (b *textBuffer) printMoveBlockers(s *MoveStep) {
	t, labels := newTable("IN USE", "HOLDER", "SESSION>", "HELD>", "EXPIRES", "WAITERS>"), newSessionLabels(s.BlockingSessions)
	for _, l := range s.State.Locks {
		for _, h := range l.Holders {
			expiry := cmp.Or(textIf(h.Persistent, "persistent"), formatGrantExpiry(&h, l.Now))
			t.addRow(l.Path, labels.holderName(&h), formatNonZero(h.Session), formatDuration(l.Now.Sub(h.GrantedAt)),
				expiry, formatNumber(l.Waiters))
		}
		for _, d := range l.LockDelays {
			t.addRow(l.Path, "a lock delay", "", "", formatTimeUntil(d.ExpiresAt, l.Now), formatNumber(l.Waiters))
		}
	}
	b.printTableIfNotEmpty("", t)
	if more := s.State.BusyLocks - uint64(len(s.State.Locks)); more > 0 {
		b.printf("... and %d more (list them with: lockstep locks %s)\n", more, prose.SafeShellArg(s.Range.Prefix, "PATH"))
	}
}
