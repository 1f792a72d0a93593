package audit

import (
	"cmp"
	"fmt"
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// maxRevoking is the maximum number of pending revocations that a Translator tracks.
const maxRevoking = 10_000

// Translator turns collected events into records. It is not safe for concurrent use.
type Translator struct {
	// revoking holds pending revocations by token, until a later entry releases the grant.
	revoking map[engine.Token]revocation
}

// revocation records the operator and origin of a revocation request.
type revocation struct {
	by     *engine.Revoker
	origin *replica.CommandOrigin
}

// Records calls yield with each record of a batch. The record is valid only during the call.
func (t *Translator) Records(b Batch, yield func(*Record)) {
	var r Record // reused, because it escapes to the heap
	for _, chunk := range b.chunks {
		for i := range chunk {
			if chunk[i].kind == 0 {
				yield(chunk[i].record)
				continue
			}
			r = t.record(&chunk[i])
			r.Epoch = b.epoch
			yield(&r)
		}
	}
}

func (t *Translator) record(ev *item) Record {
	r := Record{
		Time: stamp(time.Unix(0, ev.at)), Path: ev.path, Session: uint64(ev.session), Token: uint64(ev.token), PreviousToken: uint64(ev.previous),
		Position: Position{Index: ev.index, Ordinal: ev.n},
	}
	r.setOrigin(ev.origin)
	if ev.source != nil {
		r.Link = ev.source.Link
	}
	if ev.mode != 0 {
		r.Mode = ev.mode.String()
	}
	if ev.client != nil {
		r.Principal = ev.client.Principal
		r.Client = ev.client.Label
		r.Host = ev.client.Host
		r.Lease = ev.client.IsLease
	}
	if ev.reason != 0 && ev.reason != engine.EndReleased {
		r.Reason = ev.reason.String()
	}
	if ev.record != nil {
		r.Reason = ev.record.Reason
	}
	r.Action = actionOf(ev.kind, ev.client)
	switch ev.kind { //nolint:exhaustive // the others have nothing else to record
	case engine.EventGrantEnded:
		t.ended(&r, ev)
	case engine.EventRevoking:
		t.remember(ev)
		r.caused(ev.revoker)
	}
	return r
}

// ended fills in the record for a grant that has ended.
func (t *Translator) ended(r *Record, ev *item) {
	r.HeldMS = ev.held.Milliseconds()
	switch ev.reason { //nolint:exhaustive // the other reasons end waits
	case engine.EndRevoked, engine.EndWounded:
		r.Action = Revoked
	case engine.EndBroken:
		r.Action = Broken
		if dropped(ev.client, ev.revoker) {
			r.Action = KeyDropped
		}
	case engine.EndSessionExpired, engine.EndHoldExpired, engine.EndAbandoned:
		r.Action = Expired
	default:
		r.Action = Released
	}
	by := ev.revoker
	asked, pending := t.revoking[ev.token]
	delete(t.revoking, ev.token)
	if byAnother := by != nil && (r.Action == Released || by.IsLease); pending && !byAnother {
		by = cmp.Or(by, asked.by)
		r.setOrigin(cmp.Or(ev.origin, asked.origin))
		if r.Action == Released {
			r.Action = Revoked // the holder complied with the revocation
		}
	}
	r.caused(by)
}

// dropped reports whether to record the event as KeyDropped. Only key writes can revoke a grant
// without a session.
func dropped(holder *engine.Client, by *engine.Revoker) bool {
	return by != nil && by.IsLease && by.Principal == holder.Principal
}

func (t *Translator) remember(ev *item) {
	if ev.revoker == nil || len(t.revoking) >= maxRevoking {
		return
	}
	if t.revoking == nil {
		t.revoking = map[engine.Token]revocation{}
	}
	t.revoking[ev.token] = revocation{ev.revoker, ev.origin}
}

// caused records the operator who caused the event, if any. It also records the operator's reason,
// unless the grant expired before it could be revoked.
func (r *Record) caused(by *engine.Revoker) {
	if by == nil {
		return
	}
	r.Actor, r.ActorClient = by.Principal, by.Label
	if r.Action != Expired {
		r.Reason = by.Reason
	}
}

// describe formats rules in the terms used by `lockstep policy`.
func describe(r engine.Rules) string {
	hierarchy := "off"
	if r.Hierarchy {
		hierarchy = "on"
	}
	return fmt.Sprintf("queue %v, deadlocks %v, hierarchy %s", r.Policy, r.DeadlockScheme, hierarchy)
}

// setOrigin copies the request's origin into the record. It does nothing if o is nil.
func (r *Record) setOrigin(o *replica.CommandOrigin) {
	if o != nil {
		r.RelayNode, r.Address, r.Credential = o.RelayNode, o.ClientAddress, o.Credential
	}
}

// runAuditRecord returns an audit record if a run was deleted or restarted, and nil otherwise.
func runAuditRecord(change *engine.RunChange, commands []engine.Command) *Record {
	switch {
	case change.Deleted:
		c := commands[change.Command-1].(*engine.DeleteRun)
		reason := fmt.Sprintf("run %s, %v", change.ID, change.State)
		if c.ClearFloor {
			reason = "floor " + change.ID
		} else if c.Prune {
			reason = "scheduled runs up to " + change.ID
		}
		return &Record{Action: RunDeleted, Path: change.Path, Token: uint64(change.Token), Principal: c.Principal, Reason: reason}
	case change.State == engine.RunRunning && change.Attempts > 1:
		return &Record{
			Action: RunRepeated, Path: change.Path, Token: uint64(change.Token), Principal: change.Principal, Host: change.Host,
			Reason: fmt.Sprintf("run %s, attempt %d", change.ID, change.Attempts),
		}
	default:
		return nil
	}
}
