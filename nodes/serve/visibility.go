package serve

import (
	"bytes"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/audit"
)

// visibility controls a caller's access to data outside the lock state, across all request types.
// engine.FilteredView does the same for the lock state.
type visibility struct {
	principal string
	// totals is set if the principal may see cluster-wide counts, which include hidden locks and their clients.
	totals bool
	// operator is set if the principal may see the ACL and other principals' addresses, credentials and resource usage.
	operator bool
}

func (c *Caller) visibility() visibility {
	return visibility{principal: c.Principal(), totals: c.conn.permissions(c.server).Allows(authz.Read, "/"), operator: c.operator()}
}

// connectionsOf reports whether the caller may see a principal's addresses, credentials and request rates.
func (v visibility) connectionsOf(principal string) bool {
	return v.operator || principal == v.principal
}

// filterACL returns the part of the ACL that the caller may see. It filters even if there are no rules
// yet, in which case the engine treats everyone as an operator.
func (v visibility) filterACL(list authz.ACL) authz.ACL {
	if v.operator {
		return list
	}
	return list.EntriesFor(v.principal)
}

func (v visibility) filterStatus(st *lockstepv1.Status) {
	if !v.totals {
		hideCounts(st)
	}
	if !v.operator {
		HideSubjects(st)
	}
}

// filterHistory redacts a history response. The query's principal filter is only applied to gaps if the caller
// may see which principal a gap belongs to. Otherwise the caller could find that out by trying different names.
func (v visibility) filterHistory(history *lockstepv1.History, query *audit.Query) {
	if v.totals {
		history.Gaps = slices.DeleteFunc(history.GetGaps(), func(gap *lockstepv1.HistoryGap) bool {
			return !query.Concerns(audit.Action(gap.GetAction()), gap.GetPrincipal())
		})
	} else {
		for _, gap := range history.GetGaps() {
			gap.Principal, gap.LostRecords = "", 0
		}
	}
	if v.operator {
		return
	}
	hits := audit.FromResponse(history).Hits
	history.Records = nil
	for i := range hits {
		record := &hits[i].Record
		v.filterRecord(record)
		history.Records = append(history.Records, bytes.TrimSpace(audit.AppendLine(nil, record)))
	}
}

// filterRecord clears the operator-only fields. Connection details are removed even from the caller's
// own records, because another principal's request may have triggered them.
func (v visibility) filterRecord(r *audit.Record) {
	if r.Host == r.Address && !v.connectionsOf(r.Principal) {
		r.Host = ""
	}
	r.Address, r.Credential = "", ""
	if r.Action == audit.PermissionsSet || r.Action == audit.ConnectionRejected {
		r.Reason = "" // it names rules, passwords or certificates
	}
}
