package monitors

import (
	"math"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/nodes/audit"
)

var auditActionsByChange = map[history.ChangeKind][]audit.Action{
	history.ChangeSessionOpened:  {audit.ActionSessionOpened},
	history.ChangeSessionExpired: {audit.ActionSessionExpired}, history.ChangeSessionEnded: {audit.ActionSessionEnded},
	history.ChangeGranted: {audit.ActionGranted}, history.ChangeConverted: {audit.ActionConverted},
	history.ChangeRevoking: {audit.ActionRevokeRequested}, history.ChangeOrphaned: {audit.ActionGrantOrphaned},
	history.ChangeValueSet: {audit.ActionValueSet}, history.ChangeValueCleared: {audit.ActionValueCleared},
	history.ChangeRulesSet: {audit.ActionPolicySet}, history.ChangeACLSet: {audit.ActionPermissionsSet},
	history.ChangeRoutesSet:  {audit.ActionRoutesSet},
	history.ChangeGrantEnded: {audit.ActionReleased, audit.ActionRevoked}, // a voluntary release may follow a revocation
	history.ChangeQueued:     {audit.ActionLeaseQueued},                   // leases only
}

var auditActionsByEndReason = map[history.EndReason]audit.Action{
	history.EndSessionExpired: audit.ActionExpired, history.EndHoldExpired: audit.ActionExpired, history.EndAbandoned: audit.ActionExpired,
	history.EndRevoked: audit.ActionRevoked, history.EndWounded: audit.ActionRevoked, history.EndBroken: audit.ActionLockBroken,
}

// auditTracker implements the audit-log oracle. Each node's audit log must record every change accurately,
// once and in order, or report a gap.
type auditTracker struct {
	expectedRecords []expectedAuditRecord
	// principalsBySession also covers leases.
	principalsBySession map[uint64]string
	// nextExpectedByNode holds indexes into expectedRecords.
	nextExpectedByNode map[string]int
}

type expectedAuditRecord struct {
	history.Change
	epoch uint64
	// deletingPrincipal is the principal that deleted or overwrote the key, if any.
	deletingPrincipal *string
	// jobRunAction is the expected audit action if the change affects a run-once record. These changes have no Kind.
	jobRunAction audit.Action
}

// RecordLogEntry records a log entry. It must be called before any node audits the entry.
func (chk *Checker) RecordLogEntry(epoch uint64, e history.Entry) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	leases, deleters := map[uint64]bool{}, keyDeletersByToken(e)
	leaseRejected := false
	for n, c := range e.Commands {
		if c.Kind == history.CommandAcquireLease && e.Results[n].Kind == history.ResultRejected {
			leaseRejected = true
		}
		if e.Results[n].Kind == history.ResultLeased {
			leases[e.Results[n].Session] = true
		}
		if (c.Kind == history.CommandOpenSession || c.Kind == history.CommandAcquireLease) && e.Results[n].Kind != history.ResultRejected {
			chk.auditTracker.principalsBySession[e.Results[n].Session] = c.Principal
		}
	}
	for _, c := range e.Changes {
		// A lease that would deadlock is queued and then rejected, so its ID never appears in a result.
		_, known := chk.auditTracker.principalsBySession[c.Session]
		isLease := leases[c.Session] || leaseRejected && !known
		if auditActionsByChange[c.Kind] != nil && (c.Kind != history.ChangeQueued || isLease) {
			chk.auditTracker.expectedRecords = append(chk.auditTracker.expectedRecords,
				expectedAuditRecord{Change: c, epoch: epoch, deletingPrincipal: deleters[c.Token]})
		}
	}
	for n, c := range e.Runs {
		pos := history.Position{Index: e.Index, Ordinal: uint32(len(e.Changes) + n + 1)}
		d := expectedAuditRecord{
			Change: history.Change{Position: pos, Path: c.Run.Path, Token: c.Run.Token}, epoch: epoch, jobRunAction: audit.ActionJobRunRepeated,
		}
		if c.Deleted {
			d.jobRunAction = audit.ActionJobRunDeleted
		}
		if c.Deleted || c.Run.State == history.RunRunning && c.Run.Attempts > 1 {
			chk.auditTracker.expectedRecords = append(chk.auditTracker.expectedRecords, d)
		}
	}
}

func keyDeletersByToken(e history.Entry) map[uint64]*string {
	deleters := map[uint64]*string{}
	for n := range e.Commands {
		for _, k := range e.Commands[n].Keys.Items() {
			if e.Results[n].Changed && (k.Action == history.KeyPut || k.Action == history.KeyDelete) {
				deleters[k.ExpectedToken] = new(e.Commands[n].Principal)
			}
		}
	}
	return deleters
}

// CheckAuditRecord checks a record that a node has appended to its audit log.
func (chk *Checker) CheckAuditRecord(node string, r *audit.Record) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	switch {
	case r.Action == audit.ActionGap && r.GapAction == "":
		chk.checkAuditComplete(node, chk.auditTracker.firstIndexAfter(r.GapAfterPosition.Index, math.MaxUint32))
		chk.auditTracker.nextExpectedByNode[node] = max(chk.auditTracker.nextExpectedByNode[node],
			chk.auditTracker.firstIndexAfter(r.Index, math.MaxUint32))
	case r.Node == "": // node-local records are not in the replicated log
		chk.checkAuditRecordMatchesLog(node, r)
	}
}

// CheckAuditProgress checks a node's claim that its audit log is complete up to an entry.
func (chk *Checker) CheckAuditProgress(node string, index uint64) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	chk.checkAuditComplete(node, chk.auditTracker.firstIndexAfter(index, math.MaxUint32))
}

// firstIndexAfter returns the index in expectedRecords of the first change after a position.
func (a *auditTracker) firstIndexAfter(index uint64, n uint32) int {
	pos, found := slices.BinarySearchFunc(a.expectedRecords, history.Position{Index: index, Ordinal: n},
		func(d expectedAuditRecord, p history.Position) int {
			return d.Position.Compare(p)
		})
	if found {
		pos++
	}
	return pos
}

// checkAuditComplete checks that a node has audited the first count expected changes.
func (chk *Checker) checkAuditComplete(node string, count int) {
	if next := chk.auditTracker.nextExpectedByNode[node]; next < count {
		chk.reportViolation(history.OracleAuditLog, "AuditLogIsComplete",
			"audit log on %s is missing %d changes without reporting a gap, starting with: %v",
			node, count-next, chk.auditTracker.expectedRecords[next].Change)
		chk.auditTracker.nextExpectedByNode[node] = count
	}
}

func (chk *Checker) checkAuditRecordMatchesLog(node string, r *audit.Record) {
	chk.countCheck(history.OracleAuditLog)
	pos := chk.auditTracker.firstIndexAfter(r.Index, r.Ordinal) - 1
	if pos < 0 || chk.auditTracker.expectedRecords[pos].Position != (history.Position{Index: r.Index, Ordinal: r.Ordinal}) {
		chk.reportViolation(history.OracleAuditLog, "AuditRecordsMatchLog",
			"%s recorded %s at %d.%d, but the log has no matching change", node, r.Action, r.Index, r.Ordinal)
		return
	}
	d := chk.auditTracker.expectedRecords[pos]
	if pos < chk.auditTracker.nextExpectedByNode[node] {
		chk.reportViolation(history.OracleAuditLog, "AuditRecordsAreOrdered", "%s recorded a change twice or out of order: %v", node, d.Change)
		return
	}
	chk.checkAuditComplete(node, pos)
	chk.auditTracker.nextExpectedByNode[node] = pos + 1
	actionMatches := slices.Contains(auditActionsByChange[d.Kind], r.Action) || d.jobRunAction != "" && r.Action == d.jobRunAction
	if want, isInvoluntary := auditActionsByEndReason[d.Reason]; isInvoluntary && d.Kind == history.ChangeGrantEnded {
		if d.deletingPrincipal != nil && *d.deletingPrincipal == r.Principal {
			want = audit.ActionKeyDropped
		}
		actionMatches = r.Action == want
	}
	principal, known := chk.auditTracker.principalsBySession[d.Session]
	if !actionMatches || r.Epoch != d.epoch || r.Path != d.Path || r.Session != d.Session || r.Token != d.Token ||
		r.PreviousToken != d.PreviousToken || known && r.Principal != principal {
		chk.reportViolation(history.OracleAuditLog, "AuditRecordsMatchLog",
			"%s recorded %+v, but the actual change in epoch %d for %q was: %v", node, *r, d.epoch, principal, d.Change)
	}
}
