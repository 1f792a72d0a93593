package serve

import (
	"bytes"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/audit"
)

// visibilityFilter controls a caller's access to data outside the lock state, across all request types.
// engine.FilteredView does the same for the lock state.
type visibilityFilter struct {
	principal string
	// canSeeTotals is set if the principal may see cluster-wide counts, which include hidden locks
	// and their clients.
	canSeeTotals bool
	// isOperator is set if the principal may see the ACL and other principals' addresses,
	// credentials and resource usage.
	isOperator bool
}

func (c *Caller) newVisibilityFilter() visibilityFilter {
	return visibilityFilter{
		principal: c.Principal(), canSeeTotals: c.conn.permissions(c.server).Allows(authz.Read, "/"), isOperator: c.isOperator(),
	}
}

// canSeeConnectionsOf reports whether the caller may see a principal's addresses, credentials and request rates.
func (v visibilityFilter) canSeeConnectionsOf(principal string) bool {
	return v.isOperator || principal == v.principal
}

// filterACL returns the part of the ACL that the caller may see. It filters even if there are no rules
// yet, in which case the engine treats everyone as an operator.
func (v visibilityFilter) filterACL(list authz.ACL) authz.ACL {
	if v.isOperator {
		return list
	}
	return list.EntriesFor(v.principal)
}

func (v visibilityFilter) filterStatus(st *lockstepv1.Status) {
	if !v.canSeeTotals {
		redactClusterCounts(st)
	}
	if !v.isOperator {
		RedactCapacityNames(st)
	}
}

// filterHistory redacts a history response. The query's principal filter is only applied to gaps if the caller
// may see which principal a gap belongs to. Otherwise the caller could find that out by trying different names.
func (v visibilityFilter) filterHistory(history *lockstepv1.History, query *audit.Query) {
	if v.canSeeTotals {
		history.Gaps = slices.DeleteFunc(history.GetGaps(), func(gap *lockstepv1.HistoryGap) bool {
			return !query.IsAffectedByGap(audit.Action(gap.GetAction()), gap.GetPrincipal())
		})
	} else {
		for _, gap := range history.GetGaps() {
			gap.Principal, gap.LostRecords = "", 0
		}
	}
	if v.isOperator {
		return
	}
	hits := audit.ResultFromProto(history).Hits
	history.Records = nil
	for i := range hits {
		record := &hits[i].Record
		v.filterAuditRecord(record)
		history.Records = append(history.Records, bytes.TrimSpace(audit.AppendLine(nil, record)))
	}
}

// filterAuditRecord clears the operator-only fields. Connection details are removed even from the caller's
// own records, because another principal's request may have triggered them.
func (v visibilityFilter) filterAuditRecord(r *audit.Record) {
	if r.Host == r.Address && !v.canSeeConnectionsOf(r.Principal) {
		r.Host = ""
	}
	r.Address, r.Credential = "", ""
	if r.Action == audit.ActionPermissionsSet || r.Action == audit.ActionConnectionRejected {
		r.Reason = "" // it names rules, passwords or certificates
	}
}
