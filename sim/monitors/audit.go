package monitors

import (
	"math"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/nodes/audit"
)

// actions lists the changes that an audit log must record, and what it may call each.
var actions = map[history.ChangeKind][]audit.Action{
	history.ChangeSessionOpened:  {audit.SessionOpened},
	history.ChangeSessionExpired: {audit.SessionExpired}, history.ChangeSessionEnded: {audit.SessionEnded},
	history.ChangeGranted: {audit.Granted}, history.ChangeConverted: {audit.Converted},
	history.ChangeRevoking: {audit.Revoking}, history.ChangeLeftBehind: {audit.LeftLocked},
	history.ChangeValueSet: {audit.ValueSet}, history.ChangeValueCleared: {audit.ValueCleared},
	history.ChangeRulesSet: {audit.PolicySet}, history.ChangeACLSet: {audit.PermissionsSet}, history.ChangeRoutesSet: {audit.RoutesSet},
	history.ChangeGrantEnded: {audit.Released, audit.Revoked}, // a holder may release because it was asked to
	history.ChangeQueued:     {audit.LeaseQueued},             // only that of a lease
}

// endings says what an audit log calls the end of a grant that its holder has not ended.
var endings = map[history.EndReason]audit.Action{
	history.EndSessionExpired: audit.Expired, history.EndHoldExpired: audit.Expired, history.EndAbandoned: audit.Expired,
	history.EndRevoked: audit.Revoked, history.EndWounded: audit.Revoked, history.EndBroken: audit.Broken,
}

// audits compares the audit log of each node with the cluster's log. The audit-log oracle: an audit log has each change once, in
// order and as it happened, or says that it lacks it.
type audits struct {
	// due holds the changes that must be recorded, in order.
	due []dueRecord
	// principals maps sessions and leases to their principals.
	principals map[uint64]string
	// next holds, for each node, the index in due of the change that its audit log must have next.
	next map[string]int
}

type dueRecord struct {
	history.Change
	epoch uint64
	// endedBy is the principal that has deleted or overwritten the key, if the change ends one so.
	endedBy *string
	// onRun is the action for a change of a run record, which has no Kind.
	onRun audit.Action
}

// Logged takes an entry of the cluster's log, before any node can have a record of it.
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
		// A lease that closes a deadlock is queued and then rejected, so no result has its number.
		_, known := i.audits.principals[c.Session]
		isLease := leases[c.Session] || leaseRejected && !known
		if actions[c.Kind] != nil && (c.Kind != history.ChangeQueued || isLease) {
			i.audits.due = append(i.audits.due, dueRecord{Change: c, epoch: epoch, endedBy: enders[c.Token]})
		}
	}
	for n, c := range e.Runs {
		at := history.Position{Index: e.Index, N: uint32(len(e.Changes) + n + 1)}
		d := dueRecord{Change: history.Change{Position: at, Path: c.Run.Path, Token: c.Run.Token}, epoch: epoch, onRun: audit.RunRepeated}
		if c.Deleted {
			d.onRun = audit.RunDeleted
		}
		if c.Deleted || c.Run.State == history.RunRunning && c.Run.Attempts > 1 {
			i.audits.due = append(i.audits.due, d)
		}
	}
}

// keyDeleters returns the principals that delete or overwrite keys in an entry, by the tokens of these keys.
func keyDeleters(e history.Entry) map[uint64]*string {
	enders := map[uint64]*string{}
	for n := range e.Commands {
		for _, k := range e.Commands[n].Keys.Items() {
			if e.Results[n].Changed && (k.Action == history.KeyPut || k.Action == history.KeyDelete) {
				enders[k.Token] = new(e.Commands[n].Principal)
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
	case r.Action == audit.Gap && r.Of == "":
		i.checkComplete(node, i.audits.behind(r.After.Index, math.MaxUint32))
		i.audits.next[node] = max(i.audits.next[node], i.audits.behind(r.Index, math.MaxUint32))
	case r.Node == "": // the others are not in the cluster's log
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
	at, found := slices.BinarySearchFunc(a.due, history.Position{Index: index, N: n}, func(d dueRecord, p history.Position) int {
		return d.Position.Compare(p)
	})
	if found {
		at++
	}
	return at
}

// checkComplete checks that a node's audit log has the first changes of due, as many as count.
func (i *Checker) checkComplete(node string, count int) {
	if next := i.audits.next[node]; next < count {
		i.found(history.OracleAuditLog, "NothingIsMissing", "the audit log of %s lacks %d changes and does not say so; the first is: %v",
			node, count-next, i.audits.due[next].Change)
		i.audits.next[node] = count
	}
}

func (i *Checker) recordIsTrue(node string, r *audit.Record) {
	i.checked(history.OracleAuditLog)
	at := i.audits.behind(r.Index, r.N) - 1
	if at < 0 || i.audits.due[at].Position != (history.Position{Index: r.Index, N: r.N}) {
		i.found(history.OracleAuditLog, "RecordsAreTrue",
			"%s records %s at %d.%d, where the log has no such change", node, r.Action, r.Index, r.N)
		return
	}
	d := i.audits.due[at]
	if at < i.audits.next[node] {
		i.found(history.OracleAuditLog, "RecordsAreInOrder", "%s records a change again, or after later ones: %v", node, d.Change)
		return
	}
	i.checkComplete(node, at)
	i.audits.next[node] = at + 1
	called := slices.Contains(actions[d.Kind], r.Action) || d.onRun != "" && r.Action == d.onRun
	if want, forced := endings[d.Reason]; forced && d.Kind == history.ChangeGrantEnded {
		if d.endedBy != nil && *d.endedBy == r.Principal {
			want = audit.KeyDropped
		}
		called = r.Action == want
	}
	principal, known := i.audits.principals[d.Session]
	if !called || r.Epoch != d.epoch || r.Path != d.Path || r.Session != d.Session || r.Token != d.Token ||
		r.Previous != d.Previous || known && r.Principal != principal {
		i.found(history.OracleAuditLog, "RecordsAreTrue",
			"%s records %+v, but in epoch %d this happened to %q: %v", node, *r, d.epoch, principal, d.Change)
	}
}
