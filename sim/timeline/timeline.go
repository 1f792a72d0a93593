package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// timelineBar is an interval or instant on the timeline.
type timelineBar struct {
	CSSClass           string
	StartTime, EndTime time.Duration
	// StartSeq and EndSeq are event numbers. EndSeq is 0 if the bar lasts until the end of the history.
	StartSeq, EndSeq uint64
	Row              int
	Label            string
	// Tooltip describes the start and end events.
	Tooltip string
	// InFinding is true if the first finding refers to either event.
	InFinding bool
}

// StartMillis returns the bar's start time in milliseconds.
func (b *timelineBar) StartMillis() float64    { return toMillis(b.StartTime) }
func (b *timelineBar) DurationMillis() float64 { return toMillis(b.EndTime - b.StartTime) }

// timelineLane holds the bars of one kind. Overlapping bars are placed in separate rows.
type timelineLane struct {
	Label    string
	RowCount int
	Bars     []*timelineBar
}

// laneGroup is a set of lanes under one title.
type laneGroup struct {
	Title    string
	Lanes    []*timelineLane
	Expanded bool
}

// sortRank returns the group's sort key. Expanded groups come first, and ties are ordered by group type.
func (g *laneGroup) sortRank() int {
	rank := slices.IndexFunc([]string{faultsTitle, nodesTitle, lockTitlePrefix, clientTitlePrefix},
		func(prefix string) bool { return strings.HasPrefix(g.Title, prefix) })
	if !g.Expanded {
		rank += 4
	}
	return rank
}

type timelineBuilder struct {
	*indexedHistory

	laneGroups  []*laneGroup
	findingSeqs []uint64
	// currentLine is the event being drawn. openBars holds the unfinished bars.
	currentLine     history.Line
	openBars        map[string]*timelineBar
	leaderByCluster map[string]string
}

// Group titles. The lock and client titles are followed by a name.
const faultsTitle, nodesTitle, lockTitlePrefix, clientTitlePrefix = "Faults", "Nodes", "Lock ", "Client "

// standardLanes lists the standard lanes for each group type, from top to bottom.
var standardLanes = map[string][]string{
	lockTitlePrefix: {"clients may act", "granted by the log", "waiting", "writes"}, clientTitlePrefix: {"process", "sessions", "heartbeats"},
}

func buildTimeline(r *indexedHistory, findingSeqs []uint64) *timelineBuilder {
	t := &timelineBuilder{
		indexedHistory: r, findingSeqs: findingSeqs, openBars: map[string]*timelineBar{}, leaderByCluster: map[string]string{},
	}
	t.getOrCreateLane(faultsTitle, "phases")
	for _, n := range r.Header().Nodes {
		t.getOrCreateLane(nodesTitle, n)
	}
	for _, t.currentLine = range r.Lines {
		t.drawEvent(t.currentLine.Event)
	}
	for _, b := range oracle.ValidityIntervals(&r.Log) {
		t.currentLine = r.Lines[b.FirstSeq-1]
		t.beginBar("validity", lockTitlePrefix+b.Path, "clients may act", "valid", fmt.Sprintf("%s #%d", b.Client, b.Token), t.currentLine)
		t.currentLine = r.Lines[b.LastSeq-1]
		t.endBar("validity", t.currentLine)
	}
	for _, g := range t.laneGroups {
		g.Lanes = slices.DeleteFunc(g.Lanes, func(l *timelineLane) bool { return len(l.Bars) == 0 })
		for _, l := range g.Lanes {
			l.assignRows()
		}
	}
	t.laneGroups = slices.DeleteFunc(t.laneGroups, func(g *laneGroup) bool { return len(g.Lanes) == 0 })
	return t
}

func (t *timelineBuilder) getOrCreateLane(title, label string) *timelineLane {
	i := slices.IndexFunc(t.laneGroups, func(g *laneGroup) bool { return g.Title == title })
	if i < 0 {
		i = len(t.laneGroups)
		t.laneGroups = append(t.laneGroups, &laneGroup{Title: title})
		prefix, _, _ := strings.Cut(title, " ")
		for _, l := range standardLanes[prefix+" "] {
			t.getOrCreateLane(title, l)
		}
	}
	g := t.laneGroups[i]
	if i := slices.IndexFunc(g.Lanes, func(l *timelineLane) bool { return l.Label == label }); i >= 0 {
		return g.Lanes[i]
	}
	l := &timelineLane{Label: label}
	g.Lanes = append(g.Lanes, l)
	return l
}

// beginBar draws a bar that starts at the current event and lasts until endBar is called with its key.
func (t *timelineBuilder) beginBar(key, title, laneLabel, class, barLabel string, event fmt.Stringer) *timelineBar {
	b := &timelineBar{
		CSSClass: class, StartTime: t.currentLine.At, EndTime: t.endTime, StartSeq: t.currentLine.Seq, Label: barLabel,
		Tooltip: t.describeEvent(t.currentLine.Cluster, event), InFinding: slices.Contains(t.findingSeqs, t.currentLine.Seq),
	}
	l := t.getOrCreateLane(title, laneLabel)
	l.Bars = append(l.Bars, b)
	t.openBars[key] = b
	return b
}

func (t *timelineBuilder) endBar(key string, event fmt.Stringer) {
	if b := t.openBars[key]; b != nil {
		b.EndTime, b.EndSeq = t.currentLine.At, t.currentLine.Seq
		if b.StartSeq != b.EndSeq {
			b.Tooltip += "\n" + t.describeEvent(t.currentLine.Cluster, event)
		}
		b.InFinding = b.InFinding || slices.Contains(t.findingSeqs, b.EndSeq)
		delete(t.openBars, key)
	}
}

func (t *timelineBuilder) drawPointEvent(title, label, class string, event fmt.Stringer) *timelineBar {
	b := t.beginBar("mark", title, label, class, "", event)
	t.endBar("mark", event)
	return b
}

func (t *timelineBuilder) drawEvent(e history.Event) {
	switch e := e.(type) {
	case history.Phase:
		t.endBar("phase", e)
		t.beginBar("phase", faultsTitle, "phases", "phase", e.Name.String(), e)
	case history.Fault:
		if key := fmt.Sprint("fault ", e.ID); e.Edge == history.FaultBegins {
			t.beginBar(key, faultsTitle, "faults", "fault", e.Name+" "+strings.Join(e.Targets, " "), e)
		} else {
			t.endBar(key, e)
		}
	case history.Process:
		t.drawProcessEvent(e)
	case history.Entry:
		for _, c := range e.Changes {
			t.drawChange(c)
		}
	case history.Call:
		label := "other calls"
		if strings.HasPrefix(e.Worker, e.Client+"/w") { // workers defined in the plan get their own lane
			label = e.Worker
		}
		t.beginBar(fmt.Sprint("operation ", e.Op), clientTitlePrefix+e.Client, label, "unknown", e.OperationAndPath(), e)
	case history.Return:
		key := fmt.Sprint("operation ", e.Op)
		if b := t.openBars[key]; b != nil {
			b.CSSClass = e.Outcome.String()
		}
		t.endBar(key, e)
	case history.ResourceWrite:
		t.drawPointEvent(lockTitlePrefix+e.Path, "writes", map[bool]string{true: "accepted", false: "fenced"}[e.Accepted], e)
	case history.Session:
		key := fmt.Sprint("seen ", e.Client, t.currentLine.Cluster, e.Session)
		t.endBar(key, e)
		if e.State <= history.SessionJeopardy {
			t.beginBar(key, clientTitlePrefix+e.Client, "sessions", e.State.String(), fmt.Sprintf("session %d %v", e.Session, e.State), e)
		}
	case history.HeartbeatAck:
		b := t.drawPointEvent(clientTitlePrefix+e.Client, "heartbeats", "accepted", e)
		b.StartTime, b.EndTime = e.SentAt, e.SentAt
	case history.Watch:
		t.drawPointEvent(clientTitlePrefix+e.Client, "watches", "accepted", e)
	}
}

// drawProcessEvent draws a process's downtime and closes its open bars.
func (t *timelineBuilder) drawProcessEvent(e history.Process) {
	title, label := nodesTitle, e.Name
	if slices.Contains(t.Header().Clients, e.Name) {
		title, label = clientTitlePrefix+e.Name, "process"
	}
	t.endBar("process "+e.Name, e)
	switch e.Transition {
	case history.ProcessStarted, history.ProcessResumed:
		return
	case history.ProcessPaused:
	case history.ProcessCrashed, history.ProcessHalted, history.ProcessStopped:
		t.endBar("leader "+e.Name, e)
	}
	t.beginBar("process "+e.Name, title, label, "down", e.Transition.String(), e)
}

// drawChange opens or closes the bars affected by a state change.
func (t *timelineBuilder) drawChange(c history.Change) {
	title, grantKey := lockTitlePrefix+c.Path, func(token uint64) string { return fmt.Sprint("grant ", c.Path, token) }
	delayKey, waitKey := fmt.Sprint("closed ", c.Path, c.Token), fmt.Sprint("wait ", c.Path, " ", c.Waiter)
	switch c.Kind { //nolint:exhaustive // other changes have no duration
	case history.ChangeLeadershipBegan:
		t.endBar("leader "+t.leaderByCluster[t.currentLine.Cluster], c)
		t.leaderByCluster[t.currentLine.Cluster] = c.Name
		t.beginBar("leader "+c.Name, nodesTitle, c.Name, "leads", fmt.Sprintf("leads, term %d", c.Term), c)
	case history.ChangeQueued:
		t.beginBar(waitKey, title, "waiting", "waits", t.describeSession(t.currentLine.Cluster, c.Session), c)
	case history.ChangeWaitEnded:
		t.endBar(waitKey, c)
	case history.ChangeGranted, history.ChangeConverted, history.ChangeOrphaned:
		t.endBar(waitKey, c)
		t.endBar(grantKey(cmp.Or(c.PreviousToken, c.Token)), c)
		holder := t.describeSession(t.currentLine.Cluster, c.Session)
		t.beginBar(grantKey(c.Token), title, "granted by the log", "granted", fmt.Sprintf("%s #%d %v", holder, c.Token, c.Mode), c)
	case history.ChangeGrantEnded:
		t.endBar(grantKey(c.Token), c)
	case history.ChangeDelayStarted:
		t.beginBar(delayKey, title, "granted by the log", "closed", "lock delay", c)
	case history.ChangeDelayEnded:
		t.endBar(delayKey, c)
	}
}

// assignRows assigns rows to bars so that bars in a row do not overlap.
func (l *timelineLane) assignRows() {
	slices.SortStableFunc(l.Bars, func(a, b *timelineBar) int { return cmp.Compare(a.StartTime, b.StartTime) })
	var ends []time.Duration
	for _, b := range l.Bars {
		b.Row = slices.IndexFunc(ends, func(end time.Duration) bool { return end <= b.StartTime })
		if b.Row < 0 {
			b.Row = len(ends)
			ends = append(ends, 0)
		}
		ends[b.Row] = b.EndTime
	}
	l.RowCount = len(ends)
}
