package render

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/prose"
)

// HistoryView says how to print a history.
type HistoryView struct {
	// Prefix is the requested prefix, and Since the earliest requested time, or zero.
	Prefix string
	Since  time.Time
	// Epoch is the cluster's present epoch, or 0.
	Epoch uint64
	// Zone is the time zone of the table.
	Zone *time.Location
}

// WriteHistory prints what the audit log says, the latest first.
func WriteHistory(w io.Writer, f Format, h *admin.History, v HistoryView) error {
	if f != Table {
		return Document(w, f, h)
	}
	if len(h.Records) == 0 {
		return emptyResult("The audit log has no such record%s.\n%s", Lines(below(v.Prefix)), Lines(v.notes(h)))
	}
	t := newTable("WHEN", "CLUSTER", "WHAT", "PATH", "WHO", "CLIENT", "HELD>", "TOKEN>", "WHY")
	epochs := map[string]uint64{"": v.Epoch} // by cluster
	for i := range h.Records {
		r := &h.Records[i]
		if r.Node == "" { // a node also writes records of its own before it has learned the epoch
			if r.Epoch < epochs[r.Cluster] {
				t.add("", r.Cluster, "new epoch", "", "", "", "", "",
					"the cluster was restored or recovered: grants below this line may have no end")
			}
			epochs[r.Cluster] = r.Epoch
		}
		what := r.Action + onlyIf(r.By != "", ", held by") // the principal is the one who lost the lock
		held := onlyIf(r.HeldMS > 0, span(time.Duration(r.HeldMS)*time.Millisecond))
		t.add(r.Time.In(v.Zone).Format(time.DateTime), r.Cluster, what, r.Path, r.Principal, cmp.Or(clientOf(r), r.Host),
			held, unlessZero(r.Token), why(r))
	}
	t.column("CLUSTER", h.Records[0].Cluster != "")
	// Rows without a path read as rows about the prefix.
	t.column("PATH", slices.ContainsFunc(h.Records, func(r admin.HistoryRecord) bool { return cmp.Or(r.Path, "/") != v.Prefix }))
	var p page
	p.table(t)
	p.WriteString(v.notes(h))
	return p.print(w)
}

// Unknown says why a response without records does not mean that there are none, or returns "".
func Unknown(h *admin.History) string {
	var missing []string
	for _, n := range h.Nodes {
		if n.Problem != "" {
			missing = append(missing, n.Node+": "+n.Problem)
		}
	}
	switch {
	case len(h.Records) > 0:
		return ""
	case len(missing) > 0:
		return "not all audit logs have been searched: " + strings.Join(missing, "; ")
	case h.More:
		return "the audit logs have not been searched to their beginning"
	}
	return ""
}

// clientOf returns the client's label in a record, and the ID of its lease.
func clientOf(r *admin.HistoryRecord) string {
	if r.Lease {
		return numbered(r.Session, r.Lease, r.Client)
	}
	return r.Client
}

// why names the operator, if there is one, the reason, and the node that relayed the request.
func why(r *admin.HistoryRecord) string {
	text := r.Reason
	if r.By != "" {
		text = "by " + client.Revoker{Principal: r.By, Label: r.ByClient, Reason: r.Reason}.String()
	}
	text += onlyIf(r.Lost > 0, fmt.Sprintf(" (and %d more before)", r.Lost))
	if r.Relay != "" { // first, because clients write the rest
		text = strings.TrimSuffix("through "+r.Relay+": "+text, ": ")
	}
	return text
}

// notes says what the history does not show.
func (v HistoryView) notes(h *admin.History) string {
	var notes []string
	if h.More {
		notes = append(notes, "There are older records. To see more of them, use --limit.")
	}
	for _, gap := range h.Missing {
		at := gap.Until.In(v.Zone).Format(time.DateTime)
		in := onlyIf(gap.Cluster != "", "Cluster "+prose.Escape(gap.Cluster)+": ")
		switch {
		case gap.Of != "":
			if !gap.Until.Before(v.Since) {
				notes = append(notes,
					in+leftOut(gap)+" between "+gap.Since.In(v.Zone).Format(time.DateTime)+" and "+at+" are missing: there were too many.")
			}
		case gap.Until.IsZero():
			notes = append(notes, in+"The audit log is empty.")
		case gap.FromStart && (v.Since.IsZero() || v.Since.Before(gap.Until)):
			notes = append(notes, in+"The audit log begins at "+at+".")
		case !gap.FromStart && !gap.Until.Before(v.Since):
			notes = append(notes, in+"Records from before "+at+" are missing on all nodes that answered.")
		}
	}
	for _, n := range h.Nodes {
		if n.Problem != "" {
			notes = append(notes, prose.Escape(n.Node+" contributed nothing: "+n.Problem+"."))
		}
	}
	return onlyIf(len(notes) > 0, "\n"+strings.Join(notes, "\n")+"\n")
}

// leftOut says which records are missing, and how many.
func leftOut(gap admin.HistoryGap) string {
	text := "Some records"
	if gap.Lost > 0 {
		text = fmt.Sprintf("Up to %d records", gap.Lost)
	}
	return text + onlyIf(gap.Of != "use", " ("+gap.Of+")") + onlyIf(gap.Principal != "", " of "+prose.Escape(gap.Principal))
}

// TakenAway says which operator took a lock away, and why.
func TakenAway(path string, by *client.Revoker) string {
	return prose.Escape("an operator takes " + path + " away: " + by.String())
}

// taken says who took a lock away from whom.
func taken(r *admin.HistoryRecord, now time.Time) string {
	from, did := cmp.Or(clientOf(r), r.Principal, "a former holder"), "took %[4]s away from %[3]s"
	if r.Action == "revoking" {
		did = "asked %[3]s to release %[4]s"
	}
	by := client.Revoker{Principal: r.By, Label: r.ByClient}
	words := fmt.Sprintf("%s ago, %v "+did, span(now.Sub(r.Time)), by, from, r.Path)
	return prose.Escape(words + onlyIf(r.Reason != "", ": "+r.Reason))
}
