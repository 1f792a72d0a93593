package monitors

import (
	"math"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/nodes/audit"
)

// actions maps each audited change to its allowed audit actions.
var actions = map[history.ChangeKind][]audit.Action{
	history.ChangeSessionOpened:  {audit.ActionSessionOpened},
	history.ChangeSessionExpired: {audit.ActionSessionExpired}, history.ChangeSessionEnded: {audit.ActionSessionEnded},
	history.ChangeGranted: {audit.ActionGranted}, history.ChangeConverted: {audit.ActionConverted},
	history.ChangeRevoking: {audit.ActionRevoking}, history.ChangeOrphaned: {audit.ActionLeftLocked},
	history.ChangeValueSet: {audit.ActionValueSet}, history.ChangeValueCleared: {audit.ActionValueCleared},
	history.ChangeRulesSet: {audit.ActionPolicySet}, history.ChangeACLSet: {audit.ActionPermissionsSet}, history.ChangeRoutesSet: {audit.ActionRoutesSet},
	history.ChangeGrantEnded: {audit.ActionReleased, audit.ActionRevoked}, // a voluntary release may follow a revocation
	history.ChangeQueued:     {audit.ActionLeaseQueued},                   // leases only
}

// endings maps the reasons for losing a grant to audit actions.
var endings = map[history.EndReason]audit.Action{
	history.EndSessionExpired: audit.ActionExpired, history.EndHoldExpired: audit.ActionExpired, history.EndAbandoned: audit.ActionExpired,
	history.EndRevoked: audit.ActionRevoked, history.EndWounded: audit.ActionRevoked, history.EndBroken: audit.ActionBroken,
}

// audits implements the audit-log oracle. Each node's audit log must record every change accurately,
// once and in order, or report a gap.
type audits struct {
	// due holds the changes that must be recorded, in order.
	due []dueRecord
	// principals maps sessions and leases to their principals.
	principals map[uint64]string
	// next holds the index in due of each node's next expected change.
	next map[string]int
}

type dueRecord struct {
	history.Change
	epoch uint64
	// endedBy is the principal that deleted or overwrote the key, if any.
	endedBy *string
	// onRun is the expected audit action if the change affects a run-once record. These changes have no Kind.
	onRun audit.Action
}

// Logged records a log entry. It must be called before any node audits the entry.
func (i *Checker) Logged(epoch uint64, e history.Entry) {
	i.mu.Lock()
	defer i.mu.Unlock()
	leases, enders := map[uint64]bool{}, keyDeleters(e)
	leaseRejected := false
	for n, c := range e.Commands {
		if c.Kind == history.CommandAcquireLease && e.Results[n].Kind == history.ResultRejected {
			leaseRejected = true
		}
		if e.Results[n].Kind == history.ResultLeased {
			leases[e.Results[n].Session] = true
		}
		if (c.Kind == history.CommandOpenSession || c.Kind == history.CommandAcquireLease) && e.Results[n].Kind != history.ResultRejected {
			i.audits.principals[e.Results[n].Session] = c.Principal
		}
	}
	for _, c := range e.Changes {
		// A lease that would deadlock is queued and then rejected, so its ID never appears in a result.
		_, known := i.audits.principals[c.Session]
		isLease := leases[c.Session] || leaseRejected && !known
		if actions[c.Kind] != nil && (c.Kind != history.ChangeQueued || isLease) {
			i.audits.due = append(i.audits.due, dueRecord{Change: c, epoch: epoch, endedBy: enders[c.Token]})
		}
	}
	for n, c := range e.Runs {
		at := history.Position{Index: e.Index, Ordinal: uint32(len(e.Changes) + n + 1)}
		d := dueRecord{Change: history.Change{Position: at, Path: c.Run.Path, Token: c.Run.Token}, epoch: epoch, onRun: audit.ActionRunRepeated}
		if c.Deleted {
			d.onRun = audit.ActionRunDeleted
		}
		if c.Deleted || c.Run.State == history.RunRunning && c.Run.Attempts > 1 {
			i.audits.due = append(i.audits.due, d)
		}
	}
}

// keyDeleters maps the token of each key deleted or overwritten in e to the responsible principal.
func keyDeleters(e history.Entry) map[uint64]*string {
	enders := map[uint64]*string{}
	for n := range e.Commands {
		for _, k := range e.Commands[n].Keys.Items() {
			if e.Results[n].Changed && (k.Action == history.KeyPut || k.Action == history.KeyDelete) {
				enders[k.ExpectedToken] = new(e.Commands[n].Principal)
			}
		}
	}
	return enders
}

// Audited checks a record that a node has appended to its audit log.
func (i *Checker) Audited(node string, r *audit.Record) {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case r.Action == audit.ActionGap && r.GapAction == "":
		i.checkComplete(node, i.audits.behind(r.GapAfter.Index, math.MaxUint32))
		i.audits.next[node] = max(i.audits.next[node], i.audits.behind(r.Index, math.MaxUint32))
	case r.Node == "": // node-local records are not in the replicated log
		i.recordIsTrue(node, r)
	}
}

// AuditedThrough checks a node's claim that its audit log is complete up to an entry.
func (i *Checker) AuditedThrough(node string, index uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.checkComplete(node, i.audits.behind(index, math.MaxUint32))
}

// behind returns the index in due of the first change after a position.
func (a *audits) behind(index uint64, n uint32) int {
	at, found := slices.BinarySearchFunc(a.due, history.Position{Index: index, Ordinal: n}, func(d dueRecord, p history.Position) int {
		return d.Position.Compare(p)
	})
	if found {
		at++
	}
	return at
}

// checkComplete checks that a node has audited the first count changes in due.
func (i *Checker) checkComplete(node string, count int) {
	if next := i.audits.next[node]; next < count {
		i.found(history.OracleAuditLog, "NothingIsMissing", "audit log on %s is missing %d changes without reporting a gap, starting with: %v",
			node, count-next, i.audits.due[next].Change)
		i.audits.next[node] = count
	}
}

func (i *Checker) recordIsTrue(node string, r *audit.Record) {
	i.checked(history.OracleAuditLog)
	at := i.audits.behind(r.Index, r.Ordinal) - 1
	if at < 0 || i.audits.due[at].Position != (history.Position{Index: r.Index, Ordinal: r.Ordinal}) {
		i.found(history.OracleAuditLog, "RecordsAreTrue",
			"%s recorded %s at %d.%d, but the log has no matching change", node, r.Action, r.Index, r.Ordinal)
		return
	}
	d := i.audits.due[at]
	if at < i.audits.next[node] {
		i.found(history.OracleAuditLog, "RecordsAreInOrder", "%s recorded a change twice or out of order: %v", node, d.Change)
		return
	}
	i.checkComplete(node, at)
	i.audits.next[node] = at + 1
	called := slices.Contains(actions[d.Kind], r.Action) || d.onRun != "" && r.Action == d.onRun
	if want, forced := endings[d.Reason]; forced && d.Kind == history.ChangeGrantEnded {
		if d.endedBy != nil && *d.endedBy == r.Principal {
			want = audit.ActionKeyDropped
		}
		called = r.Action == want
	}
	principal, known := i.audits.principals[d.Session]
	if !called || r.Epoch != d.epoch || r.Path != d.Path || r.Session != d.Session || r.Token != d.Token ||
		r.PreviousToken != d.PreviousToken || known && r.Principal != principal {
		i.found(history.OracleAuditLog, "RecordsAreTrue",
			"%s recorded %+v, but the actual change in epoch %d for %q was: %v", node, *r, d.epoch, principal, d.Change)
	}
}
