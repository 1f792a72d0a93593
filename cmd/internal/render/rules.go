package render

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
)

// PolicyList is the output of `lockstep policy`.
type PolicyList struct {
	Rules    []admin.Rules   `json:"rules"`
	ReadInfo client.ReadInfo `json:"read_info"`
}

// WritePolicies prints namespace policies.
func WritePolicies(w io.Writer, f Format, l PolicyList) error {
	if f != FormatTable {
		l.Rules = emptyIfNil(l.Rules)
		return encodeWithWallTimes(w, f, l, l.ReadInfo.WallTimeAt)
	}
	if len(l.Rules) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo, "All namespaces use the default policy. To view or change a policy:\n"+
			"  lockstep policy /demo\n  lockstep policy /demo --queue hybrid\n")
	}
	t := newTable("SET AT", "QUEUE", "HIERARCHY", "DEADLOCKS", "STEP>")
	for _, r := range l.Rules {
		step := textIf(r.Policy == admin.PolicyHybrid || r.Policy == admin.PolicyDeadline, formatDuration(r.AgingStep))
		t.addRow(cmp.Or(r.Path, "(default)"), r.Policy.String(), formatOnOff(r.Hierarchy), r.DeadlockScheme.String(), step)
	}
	return printTableWithStaleness(w, t, l.ReadInfo)
}

// DeadlockList is the output of `lockstep deadlocks`.
type DeadlockList struct {
	Deadlocks []admin.Deadlock `json:"deadlocks"`
	// ClientLabels maps sessions to their labels, where known.
	ClientLabels map[client.SessionID]string `json:"clients,omitempty"`
	ReadInfo     client.ReadInfo             `json:"read_info"`
}

// WriteDeadlocks prints the wait cycle for each deadlock.
func WriteDeadlocks(w io.Writer, f Format, l DeadlockList) error {
	if f != FormatTable {
		l.Deadlocks = emptyIfNil(l.Deadlocks)
		return encodeWithWallTimes(w, f, l, l.ReadInfo.WallTimeAt)
	}
	if len(l.Deadlocks) == 0 {
		return newEmptyResultErrorWithAge(l.ReadInfo,
			"No deadlocks found. Detection is enabled by default. To check the namespace policies:\n  lockstep policy\n")
	}
	var p textBuffer
	for _, d := range l.Deadlocks {
		when := "At " + d.Position.String()
		if at := l.ReadInfo.WallTimeAt(d.Time); !at.IsZero() {
			when = at.Local().Format(time.DateTime)
		}
		what := fmt.Sprintf("%d requests waited for each other. The first was rejected", d.CycleLength)
		if d.CycleLength == 1 {
			what = "a request waited for a lock held by an enclosing command. It was rejected"
		}
		p.printf("%s: %s.\n", when, what)
		for i, link := range d.Links {
			p.printf("  %d. %s waited for %s, %s\n", i+1, sessionLabels(l.ClientLabels).sessionName(link.Session),
				link.Path, formatDeadlockBlocker(d, i))
		}
	}
	p.printStaleness(l.ReadInfo)
	return p.flushTo(w)
}

// formatDeadlockBlocker describes what blocked request i in a deadlock. The lock may be held by the next request's
// command or by an enclosing command, since neither can finish while that request is waiting.
func formatDeadlockBlocker(d admin.Deadlock, i int) string {
	next, token := fmt.Sprintf("request %d", (i+1)%int(max(d.CycleLength, 1))+1), d.Links[i].Token
	switch {
	case token == 0:
		return "behind " + next
	case d.CycleLength == 1:
		next = "an enclosing command"
	}
	return fmt.Sprintf("held by %s (token %v)", next, token)
}

// PrintDeadlocksDOT prints the deadlocks as a Graphviz graph. Arrows lead from a waiting owner to the
// owner that blocks it.
func PrintDeadlocksDOT(w io.Writer, l DeadlockList) error {
	var p textBuffer
	p.printf("digraph deadlocks {\n  node [shape=box fontname=\"sans-serif\"];\n  edge [fontname=\"sans-serif\"];\n")
	for i, d := range l.Deadlocks {
		p.printf("  subgraph cluster_%d {\n    label=%q;\n", i, d.Position.String())
		for k, link := range d.Links {
			style := textIf(k == 0, " style=dashed")
			p.printf("    d%d_%d [label=\"session %d\\nowner %d\"%s];\n", i, k, link.Session, link.Owner, style)
			p.printf("    d%d_%d -> d%d_%d [label=%q];\n", i, k, i, (k+1)%len(d.Links), link.Path)
		}
		p.printf("  }\n")
	}
	p.printf("}\n")
	return p.flushTo(w)
}
