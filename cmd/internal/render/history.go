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

// HistoryOptions holds the display options for WriteHistory.
type HistoryOptions struct {
	// Prefix and Since are the query's path prefix and start time. Since is zero if no start time was given.
	Prefix string
	Since  time.Time
	// Epoch is the cluster's current epoch, or 0 if it is unknown.
	Epoch    uint64
	TimeZone *time.Location
}

// WriteHistory prints audit log records, newest first.
func WriteHistory(w io.Writer, f Format, h *admin.History, v HistoryOptions) error {
	if f != FormatTable {
		return EncodeDocument(w, f, h)
	}
	if len(h.Records) == 0 {
		return newEmptyResultError("The audit log has no matching records%s.\n%s",
			EscapedLines(formatPrefixClause(v.Prefix)), EscapedLines(v.formatFootnotes(h)))
	}
	t := newTable("WHEN", "CLUSTER", "WHAT", "PATH", "WHO", "CLIENT", "HELD>", "TOKEN>", "WHY")
	epochs := map[string]uint64{"": v.Epoch} // by cluster
	for i := range h.Records {
		r := &h.Records[i]
		if r.Node == "" { // node-local records may be written before the epoch is known
			if r.Epoch < epochs[r.Cluster] {
				t.addRow("", r.Cluster, "new epoch", "", "", "", "", "",
					"the cluster was restored or recovered: grants below this line may have no release record")
			}
			epochs[r.Cluster] = r.Epoch
		}
		what := r.Action + textIf(r.Actor != "", ", held by") // the principal is the former holder
		held := textIf(r.HeldMS > 0, formatDuration(time.Duration(r.HeldMS)*time.Millisecond))
		t.addRow(r.Time.In(v.TimeZone).Format(time.DateTime), r.Cluster, what, r.Path, r.Principal, cmp.Or(formatAuditClient(r), r.Host),
			held, formatNonZero(r.Token), formatAuditReason(r))
	}
	t.keepColumnIf("CLUSTER", h.Records[0].Cluster != "")
	// Hide the path column only if every record is about the prefix itself.
	t.keepColumnIf("PATH", slices.ContainsFunc(h.Records, func(r admin.HistoryRecord) bool { return cmp.Or(r.Path, "/") != v.Prefix }))
	var p textBuffer
	p.printTable(t)
	p.WriteString(v.formatFootnotes(h))
	return p.flushTo(w)
}

// IncompleteSearchReason returns an explanation if no records were found but the search was
// incomplete. Otherwise it returns "".
func IncompleteSearchReason(h *admin.History) string {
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

func formatAuditClient(r *admin.HistoryRecord) string {
	if r.Lease {
		return formatSessionName(r.Session, r.Lease, r.Client)
	}
	return r.Client
}

// formatAuditReason formats a record's reason, along with the operator and relaying node, if any.
func formatAuditReason(r *admin.HistoryRecord) string {
	text := r.Reason
	switch {
	case r.Actor != "" && r.Action == "expired": // the operator's reason is in the "revoking" record
		text += " during a revocation by " + client.Revoker{Principal: r.Actor, Label: r.ActorClient}.String()
	case r.Actor != "":
		text = "by " + client.Revoker{Principal: r.Actor, Label: r.ActorClient, Reason: r.Reason}.String()
	}
	text += textIf(r.LostRecords > 0, fmt.Sprintf(" (and %d more before)", r.LostRecords))
	if r.RelayNode != "" { // put this first, because the rest is client-controlled
		text = strings.TrimSuffix("via "+r.RelayNode+": "+text, ": ")
	}
	return text
}

// formatFootnotes returns footnotes about missing records.
func (o HistoryOptions) formatFootnotes(h *admin.History) string {
	var notes []string
	if h.More {
		notes = append(notes, "There are older records. Increase --limit to see them.")
	}
	for _, gap := range h.Gaps {
		untilText := gap.Until.In(o.TimeZone).Format(time.DateTime)
		clusterPrefix := textIf(gap.Cluster != "", "Cluster "+prose.EscapeControl(gap.Cluster)+": ")
		switch {
		case gap.Action != "":
			if !gap.Until.Before(o.Since) {
				notes = append(notes,
					clusterPrefix+formatHistoryGap(gap)+" between "+gap.Since.In(o.TimeZone).Format(time.DateTime)+
						" and "+untilText+" were dropped due to high volume.")
			}
		case gap.Until.IsZero():
			notes = append(notes, clusterPrefix+"The audit log is empty.")
		case gap.FromStart && (o.Since.IsZero() || o.Since.Before(gap.Until)):
			notes = append(notes, clusterPrefix+"The audit log begins at "+untilText+".")
		case !gap.FromStart && !gap.Until.Before(o.Since):
			notes = append(notes, clusterPrefix+"Records from before "+untilText+" are missing on all reachable nodes.")
		}
	}
	for _, n := range h.Nodes {
		if n.Problem != "" {
			notes = append(notes, prose.EscapeControl(n.Node+" could not be searched: "+n.Problem+"."))
		}
	}
	return textIf(len(notes) > 0, "\n"+strings.Join(notes, "\n")+"\n")
}

func formatHistoryGap(gap admin.HistoryGap) string {
	text := "Some records"
	if gap.LostRecords > 0 {
		text = fmt.Sprintf("Up to %d records", gap.LostRecords)
	}
	return text + textIf(gap.Action != "use", " ("+gap.Action+")") + textIf(gap.Principal != "", " of "+prose.EscapeControl(gap.Principal))
}

// FormatRevocationNotice describes a revocation, including the operator and the reason.
func FormatRevocationNotice(path string, revoker *client.Revoker) string {
	return prose.EscapeControl("an operator is revoking " + path + ": " + revoker.String())
}

func formatPastRevocation(r *admin.HistoryRecord, now time.Time) string {
	from, actionFormat := cmp.Or(formatAuditClient(r), r.Principal, "a former holder"), "revoked %[4]s from %[3]s"
	switch r.Action {
	case "revoking":
		actionFormat = "asked %[3]s to release %[4]s"
	case "broken":
		actionFormat = "force released %[4]s from %[3]s"
	}
	revoker := client.Revoker{Principal: r.Actor, Label: r.ActorClient}
	words := fmt.Sprintf("%s ago, %v "+actionFormat, formatDuration(now.Sub(r.Time)), revoker, from, r.Path)
	return prose.EscapeControl(words + textIf(r.Reason != "", ": "+r.Reason))
}
