package audit

import (
	"cmp"
	"fmt"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

const maxPendingRevocations = 10_000

// EventTranslator turns collected events into records. It is not safe for concurrent use.
type EventTranslator struct {
	// pendingRevocations holds pending revocations by token, until a later entry releases the grant.
	pendingRevocations map[engine.Token]pendingRevocation
}

type pendingRevocation struct {
	revoker       *engine.Revoker
	requestOrigin *replica.CommandOrigin
}

// ForEachRecord calls yield with each record of a batch. The record is valid only during the call.
func (t *EventTranslator) ForEachRecord(b EventBatch, yield func(*Record)) {
	var r Record // reused, because it escapes to the heap
	for _, chunk := range b.chunks {
		for i := range chunk {
			if chunk[i].eventKind == 0 {
				yield(chunk[i].prebuiltRecord)
				continue
			}
			r = t.buildRecord(&chunk[i])
			r.Epoch = b.epoch
			yield(&r)
		}
	}
}

func (t *EventTranslator) buildRecord(ev *bufferedEvent) Record {
	r := Record{
		Time: toRecordTime(time.Unix(0, ev.timeNanos)), Path: ev.path, Session: uint64(ev.session),
		Token: uint64(ev.token), PreviousToken: uint64(ev.previousToken),
		Position: Position{Index: ev.logIndex, Ordinal: ev.ordinalInEntry},
	}
	r.setRequestOrigin(ev.requestOrigin)
	if ev.acquireSource != nil {
		r.JobLink = ev.acquireSource.Link
	}
	if ev.mode != 0 {
		r.Mode = ev.mode.String()
	}
	if ev.client != nil {
		r.Principal = ev.client.Principal
		r.Client = ev.client.Label
		r.Host = ev.client.Host
		r.IsLease = ev.client.IsLease
	}
	if ev.endReason != 0 && ev.endReason != engine.EndReleased {
		r.Reason = ev.endReason.String()
	}
	if ev.prebuiltRecord != nil {
		r.Reason = ev.prebuiltRecord.Reason
	}
	r.Action = actionForEvent(ev.eventKind, ev.client)
	switch ev.eventKind { //nolint:exhaustive // the others have nothing else to record
	case engine.EventGrantEnded:
		t.fillGrantEndRecord(&r, ev)
	case engine.EventRevoking:
		t.trackRevocation(ev)
		r.setRevoker(ev.revoker)
	}
	return r
}

func (t *EventTranslator) fillGrantEndRecord(r *Record, ev *bufferedEvent) {
	r.HeldMS = ev.heldDuration.Milliseconds()
	switch ev.endReason { //nolint:exhaustive // the other reasons end waits
	case engine.EndRevoked, engine.EndWounded:
		r.Action = ActionRevoked
	case engine.EndBroken:
		r.Action = ActionLockBroken
		if isKeyDrop(ev.client, ev.revoker) {
			r.Action = ActionKeyDropped
		}
	case engine.EndSessionExpired, engine.EndHoldExpired, engine.EndAbandoned:
		r.Action = ActionExpired
	default:
		r.Action = ActionReleased
	}
	by := ev.revoker
	revocation, pending := t.pendingRevocations[ev.token]
	delete(t.pendingRevocations, ev.token)
	if byAnother := by != nil && (r.Action == ActionReleased || by.IsLease); pending && !byAnother {
		by = cmp.Or(by, revocation.revoker)
		r.setRequestOrigin(cmp.Or(ev.requestOrigin, revocation.requestOrigin))
		if r.Action == ActionReleased {
			r.Action = ActionRevoked // the holder complied with the revocation
		}
	}
	r.setRevoker(by)
}

// isKeyDrop reports whether to record the event as ActionKeyDropped. Only key writes can revoke a grant
// without a session.
func isKeyDrop(holder *engine.Client, by *engine.Revoker) bool {
	return by != nil && by.IsLease && by.Principal == holder.Principal
}

func (t *EventTranslator) trackRevocation(ev *bufferedEvent) {
	if ev.revoker == nil || len(t.pendingRevocations) >= maxPendingRevocations {
		return
	}
	if t.pendingRevocations == nil {
		t.pendingRevocations = map[engine.Token]pendingRevocation{}
	}
	t.pendingRevocations[ev.token] = pendingRevocation{ev.revoker, ev.requestOrigin}
}

// setRevoker records the operator who caused the event, if any. It also records the operator's reason,
// unless the grant expired before it could be revoked.
func (r *Record) setRevoker(by *engine.Revoker) {
	if by == nil {
		return
	}
	r.Actor, r.ActorClient = by.Principal, by.Label
	if r.Action != ActionExpired {
		r.Reason = by.Reason
	}
}

// formatPolicyRules formats rules in the terms used by `lockstep policy`.
func formatPolicyRules(r engine.Rules) string {
	hierarchy := "off"
	if r.Hierarchy {
		hierarchy = "on"
	}
	return fmt.Sprintf("queue %v, deadlocks %v, hierarchy %s", r.Policy, r.DeadlockScheme, hierarchy)
}

// setRequestOrigin copies the request's origin into the record. It does nothing if o is nil.
func (r *Record) setRequestOrigin(o *replica.CommandOrigin) {
	if o != nil {
		r.RelayNode, r.Address, r.Credential = o.RelayNode, o.ClientAddress, o.Credential
	}
}

// recordForJobRunChange returns an audit record if a run was deleted or restarted, and nil otherwise.
func recordForJobRunChange(change *engine.RunChange, commands []engine.Command) *Record {
	switch {
	case change.Deleted:
		c := commands[change.Command-1].(*engine.DeleteRun)
		reason := fmt.Sprintf("run %s, %v", change.ID, change.State)
		if c.ClearFloor {
			reason = "floor " + change.ID
		} else if c.Prune {
			reason = "scheduled runs up to " + change.ID
		}
		return &Record{Action: ActionJobRunDeleted, Path: change.Path, Token: uint64(change.Token), Principal: c.Principal, Reason: reason}
	case change.State == engine.RunRunning && change.Attempts > 1:
		return &Record{
			Action: ActionJobRunRepeated, Path: change.Path, Token: uint64(change.Token), Principal: change.Principal, Host: change.Host,
			Reason: fmt.Sprintf("run %s, attempt %d", change.ID, change.Attempts),
		}
	default:
		return nil
	}
}
