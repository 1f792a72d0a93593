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

// HistoryView holds the display options for WriteHistory.
type HistoryView struct {
	// Prefix and Since are the query's path prefix and start time. Since is zero if no start time was given.
	Prefix string
	Since  time.Time
	// Epoch is the cluster's current epoch, or 0 if it is unknown.
	Epoch uint64
	// Zone is the time zone of the table.
	Zone *time.Location
}

// WriteHistory prints audit log records, newest first.
func WriteHistory(w io.Writer, f Format, h *admin.History, v HistoryView) error {
	if f != Table {
		return Document(w, f, h)
	}
	if len(h.Records) == 0 {
		return emptyResult("The audit log has no matching records%s.\n%s", Lines(below(v.Prefix)), Lines(v.notes(h)))
	}
	t := newTable("WHEN", "CLUSTER", "WHAT", "PATH", "WHO", "CLIENT", "HELD>", "TOKEN>", "WHY")
	epochs := map[string]uint64{"": v.Epoch} // by cluster
	for i := range h.Records {
		r := &h.Records[i]
		if r.Node == "" { // node-local records may be written before the epoch is known
			if r.Epoch < epochs[r.Cluster] {
				t.add("", r.Cluster, "new epoch", "", "", "", "", "",
					"the cluster was restored or recovered: grants below this line may have no release record")
			}
			epochs[r.Cluster] = r.Epoch
		}
		what := r.Action + onlyIf(r.Actor != "", ", held by") // the principal is the former holder
		held := onlyIf(r.HeldMS > 0, span(time.Duration(r.HeldMS)*time.Millisecond))
		t.add(r.Time.In(v.Zone).Format(time.DateTime), r.Cluster, what, r.Path, r.Principal, cmp.Or(clientOf(r), r.Host),
			held, unlessZero(r.Token), formatReason(r))
	}
	t.column("CLUSTER", h.Records[0].Cluster != "")
	// Hide the path column only if every record is about the prefix itself.
	t.column("PATH", slices.ContainsFunc(h.Records, func(r admin.HistoryRecord) bool { return cmp.Or(r.Path, "/") != v.Prefix }))
	var p page
	p.table(t)
	p.WriteString(v.notes(h))
	return p.print(w)
}

// Unknown returns an explanation if no records were found but the search was incomplete. Otherwise it
// returns "".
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
		return "the audit logs were only partially searched"
	}
	return ""
}

// clientOf formats a record's client label and lease ID.
func clientOf(r *admin.HistoryRecord) string {
	if r.Lease {
		return numbered(r.Session, r.Lease, r.Client)
	}
	return r.Client
}

// formatReason formats a record's reason, along with the operator and relaying node, if any.
func formatReason(r *admin.HistoryRecord) string {
	text := r.Reason
	if r.Actor != "" {
		text = "by " + client.Revoker{Principal: r.Actor, Label: r.ActorClient, Reason: r.Reason}.String()
	}
	text += onlyIf(r.LostRecords > 0, fmt.Sprintf(" (and %d more before)", r.LostRecords))
	if r.RelayNode != "" { // put this first, because the rest is client-controlled
		text = strings.TrimSuffix("via "+r.RelayNode+": "+text, ": ")
	}
	return text
}

// notes returns footnotes about missing records.
func (v HistoryView) notes(h *admin.History) string {
	var notes []string
	if h.More {
		notes = append(notes, "There are older records. Increase --limit to see them.")
	}
	for _, gap := range h.Gaps {
		at := gap.Until.In(v.Zone).Format(time.DateTime)
		in := onlyIf(gap.Cluster != "", "Cluster "+prose.EscapeControl(gap.Cluster)+": ")
		switch {
		case gap.Action != "":
			if !gap.Until.Before(v.Since) {
				notes = append(notes,
					in+leftOut(gap)+" between "+gap.Since.In(v.Zone).Format(time.DateTime)+" and "+at+" were dropped due to high volume.")
			}
		case gap.Until.IsZero():
			notes = append(notes, in+"The audit log is empty.")
		case gap.FromStart && (v.Since.IsZero() || v.Since.Before(gap.Until)):
			notes = append(notes, in+"The audit log begins at "+at+".")
		case !gap.FromStart && !gap.Until.Before(v.Since):
			notes = append(notes, in+"Records from before "+at+" are missing on all reachable nodes.")
		}
	}
	for _, n := range h.Nodes {
		if n.Problem != "" {
			notes = append(notes, prose.EscapeControl(n.Node+" could not be searched: "+n.Problem+"."))
		}
	}
	return onlyIf(len(notes) > 0, "\n"+strings.Join(notes, "\n")+"\n")
}

// leftOut describes the number and kind of records missing in a gap.
func leftOut(gap admin.HistoryGap) string {
	text := "Some records"
	if gap.LostRecords > 0 {
		text = fmt.Sprintf("Up to %d records", gap.LostRecords)
	}
	return text + onlyIf(gap.Action != "use", " ("+gap.Action+")") + onlyIf(gap.Principal != "", " of "+prose.EscapeControl(gap.Principal))
}

// TakenAway describes a revocation, including the operator and the reason.
func TakenAway(path string, by *client.Revoker) string {
	return prose.EscapeControl("an operator is revoking " + path + ": " + by.String())
}

// taken describes a past revocation from the audit log.
func taken(r *admin.HistoryRecord, now time.Time) string {
	from, did := cmp.Or(clientOf(r), r.Principal, "a former holder"), "revoked %[4]s from %[3]s"
	if r.Action == "revoking" {
		did = "asked %[3]s to release %[4]s"
	}
	by := client.Revoker{Principal: r.Actor, Label: r.ActorClient}
	words := fmt.Sprintf("%s ago, %v "+did, span(now.Sub(r.Time)), by, from, r.Path)
	return prose.EscapeControl(words + onlyIf(r.Reason != "", ": "+r.Reason))
}
