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

// bar is an interval or instant on the timeline.
type bar struct {
	// Kind is the CSS class.
	Kind     string
	From, To time.Duration
	// Begin and End are event numbers. End is 0 if the bar lasts until the end of the history.
	Begin, End uint64
	Row        int
	Label      string
	// Says describes the start and end events.
	Says string
	// Found is true if the first finding refers to either event.
	Found bool
}

// Left returns the bar's start time in milliseconds.
func (b *bar) Left() float64  { return millis(b.From) }
func (b *bar) Width() float64 { return millis(b.To - b.From) }

// lane holds the bars of one kind. Overlapping bars are placed in separate rows.
type lane struct {
	Label string
	Rows  int
	Bars  []*bar
}

// group is a set of lanes under one title.
type group struct {
	Title string
	Lanes []*lane
	// Open is true if the group is initially expanded.
	Open bool
}

// rank returns the group's sort key. Expanded groups come first, and ties are ordered by group type.
func (g *group) rank() int {
	rank := slices.IndexFunc([]string{faults, nodes, locks, clients}, func(sort string) bool { return strings.HasPrefix(g.Title, sort) })
	if !g.Open {
		rank += 4
	}
	return rank
}

// timeline draws a run.
type timeline struct {
	*run

	groups []*group
	found  []uint64
	// line is the event being drawn. open holds the unfinished bars.
	line history.Line
	open map[string]*bar
	// leaders holds each cluster's current leader.
	leaders map[string]string
}

// Group titles. The lock and client titles are followed by a name.
const faults, nodes, locks, clients = "Faults", "Nodes", "Lock ", "Client "

// lanesOf lists the standard lanes for each group type, from top to bottom.
var lanesOf = map[string][]string{
	locks: {"clients may act", "granted by the log", "waiting", "writes"}, clients: {"process", "sessions", "heartbeats"},
}

func newTimeline(r *run, found []uint64) *timeline {
	t := &timeline{run: r, found: found, open: map[string]*bar{}, leaders: map[string]string{}}
	t.lane(faults, "phases")
	for _, n := range r.Header().Nodes {
		t.lane(nodes, n)
	}
	for _, t.line = range r.Lines {
		t.take(t.line.Event)
	}
	for _, b := range oracle.ValidityIntervals(&r.Log) {
		t.line = r.Lines[b.FirstSeq-1]
		t.begin("validity", locks+b.Path, "clients may act", "valid", fmt.Sprintf("%s #%d", b.Client, b.Token), t.line)
		t.line = r.Lines[b.LastSeq-1]
		t.end("validity", t.line)
	}
	for _, g := range t.groups {
		g.Lanes = slices.DeleteFunc(g.Lanes, func(l *lane) bool { return len(l.Bars) == 0 })
		for _, l := range g.Lanes {
			l.pack()
		}
	}
	t.groups = slices.DeleteFunc(t.groups, func(g *group) bool { return len(g.Lanes) == 0 })
	return t
}

func (t *timeline) lane(title, label string) *lane {
	i := slices.IndexFunc(t.groups, func(g *group) bool { return g.Title == title })
	if i < 0 {
		i = len(t.groups)
		t.groups = append(t.groups, &group{Title: title})
		sort, _, _ := strings.Cut(title, " ")
		for _, l := range lanesOf[sort+" "] {
			t.lane(title, l)
		}
	}
	g := t.groups[i]
	if i := slices.IndexFunc(g.Lanes, func(l *lane) bool { return l.Label == label }); i >= 0 {
		return g.Lanes[i]
	}
	l := &lane{Label: label}
	g.Lanes = append(g.Lanes, l)
	return l
}

// begin draws a bar that starts at the current event and lasts until end is called with its key.
func (t *timeline) begin(key, title, label, kind, says string, event fmt.Stringer) *bar {
	b := &bar{
		Kind: kind, From: t.line.At, To: t.run.end, Begin: t.line.Seq, Label: says,
		Says: t.describe(t.line.Cluster, event), Found: slices.Contains(t.found, t.line.Seq),
	}
	l := t.lane(title, label)
	l.Bars = append(l.Bars, b)
	t.open[key] = b
	return b
}

func (t *timeline) end(key string, event fmt.Stringer) {
	if b := t.open[key]; b != nil {
		b.To, b.End = t.line.At, t.line.Seq
		if b.Begin != b.End {
			b.Says += "\n" + t.describe(t.line.Cluster, event)
		}
		b.Found = b.Found || slices.Contains(t.found, b.End)
		delete(t.open, key)
	}
}

// mark draws the current event as a single moment.
func (t *timeline) mark(title, label, kind string, event fmt.Stringer) *bar {
	b := t.begin("mark", title, label, kind, "", event)
	t.end("mark", event)
	return b
}

func (t *timeline) take(e history.Event) {
	switch e := e.(type) {
	case history.Phase:
		t.end("phase", e)
		t.begin("phase", faults, "phases", "phase", e.Name.String(), e)
	case history.Fault:
		if key := fmt.Sprint("fault ", e.ID); e.Edge == history.FaultBegins {
			t.begin(key, faults, "faults", "fault", e.Name+" "+strings.Join(e.Targets, " "), e)
		} else {
			t.end(key, e)
		}
	case history.Process:
		t.process(e)
	case history.Entry:
		for _, c := range e.Changes {
			t.change(c)
		}
	case history.Call:
		label := "other calls"
		if strings.HasPrefix(e.Worker, e.Client+"/w") { // workers defined in the plan get their own lane
			label = e.Worker
		}
		t.begin(fmt.Sprint("operation ", e.Op), clients+e.Client, label, "unknown", e.Title(), e)
	case history.Return:
		key := fmt.Sprint("operation ", e.Op)
		if b := t.open[key]; b != nil {
			b.Kind = e.Outcome.String()
		}
		t.end(key, e)
	case history.ResourceWrite:
		t.mark(locks+e.Path, "writes", map[bool]string{true: "accepted", false: "fenced"}[e.Accepted], e)
	case history.Session:
		key := fmt.Sprint("seen ", e.Client, t.line.Cluster, e.Session)
		t.end(key, e)
		if e.State <= history.SessionJeopardy {
			t.begin(key, clients+e.Client, "sessions", e.State.String(), fmt.Sprintf("session %d %v", e.Session, e.State), e)
		}
	case history.HeartbeatAck:
		b := t.mark(clients+e.Client, "heartbeats", "accepted", e)
		b.From, b.To = e.SentAt, e.SentAt
	case history.Watch:
		t.mark(clients+e.Client, "watches", "accepted", e)
	}
}

// process draws a process's downtime and closes its open bars.
func (t *timeline) process(e history.Process) {
	title, label := nodes, e.Name
	if slices.Contains(t.Header().Clients, e.Name) {
		title, label = clients+e.Name, "process"
	}
	t.end("process "+e.Name, e)
	switch e.Transition {
	case history.ProcessStarted, history.ProcessResumed:
		return
	case history.ProcessPaused:
	case history.ProcessCrashed, history.ProcessHalted, history.ProcessStopped:
		t.end("leader "+e.Name, e)
	}
	t.begin("process "+e.Name, title, label, "down", e.Transition.String(), e)
}

// change opens or closes the bars affected by a state change.
func (t *timeline) change(c history.Change) {
	title, granted := locks+c.Path, func(token uint64) string { return fmt.Sprint("grant ", c.Path, token) }
	closed, waits := fmt.Sprint("closed ", c.Path, c.Token), fmt.Sprint("wait ", c.Path, " ", c.Waiter)
	switch c.Kind { //nolint:exhaustive // other changes have no duration
	case history.ChangeLeadershipBegan:
		t.end("leader "+t.leaders[t.line.Cluster], c)
		t.leaders[t.line.Cluster] = c.Name
		t.begin("leader "+c.Name, nodes, c.Name, "leads", fmt.Sprintf("leads, term %d", c.Term), c)
	case history.ChangeQueued:
		t.begin(waits, title, "waiting", "waits", t.session(t.line.Cluster, c.Session), c)
	case history.ChangeWaitEnded:
		t.end(waits, c)
	case history.ChangeGranted, history.ChangeConverted, history.ChangeOrphaned:
		t.end(waits, c)
		t.end(granted(cmp.Or(c.PreviousToken, c.Token)), c)
		holder := t.session(t.line.Cluster, c.Session)
		t.begin(granted(c.Token), title, "granted by the log", "granted", fmt.Sprintf("%s #%d %v", holder, c.Token, c.Mode), c)
	case history.ChangeGrantEnded:
		t.end(granted(c.Token), c)
	case history.ChangeDelayStarted:
		t.begin(closed, title, "granted by the log", "closed", "lock delay", c)
	case history.ChangeDelayEnded:
		t.end(closed, c)
	}
}

// pack assigns rows to bars so that bars in a row do not overlap.
func (l *lane) pack() {
	slices.SortStableFunc(l.Bars, func(a, b *bar) int { return cmp.Compare(a.From, b.From) })
	var ends []time.Duration
	for _, b := range l.Bars {
		b.Row = slices.IndexFunc(ends, func(end time.Duration) bool { return end <= b.From })
		if b.Row < 0 {
			b.Row = len(ends)
			ends = append(ends, 0)
		}
		ends[b.Row] = b.To
	}
	l.Rows = len(ends)
}
