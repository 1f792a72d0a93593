package neutral

import (
	"encoding/hex"
	"fmt"
	"time"

	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes/group/replica"
)

// Entry converts an applied entry. Kinds, modes and reasons have the same numbers in package
// engine, in package history and on the wire.
func Entry(a *replica.Applied) history.Entry {
	e := history.Entry{Index: a.Entry.Index, Term: a.Entry.Term, Time: time.Duration(a.Entry.Time)}
	for _, c := range a.Entry.Commands {
		e.Commands = append(e.Commands, Command(c))
	}
	for _, r := range a.Outcome.Results {
		e.Results = append(e.Results, Result(r))
	}
	for _, ev := range a.Outcome.Events {
		e.Changes = append(e.Changes, Change(ev))
	}
	return e
}

// holderOf returns the holder that a refusal names, or none.
func holderOf(r *engine.Refused) history.Grant {
	if r.Holder == nil {
		return history.Grant{}
	}
	return Grant(*r.Holder)
}

// Command converts a command.
func Command(c engine.Command) history.Command {
	out := history.Command{Kind: history.CommandKind(c.Kind())}
	switch c := c.(type) {
	case *engine.BecomeLeader:
		out.Node, out.Term = c.Node, c.Term
	case *engine.Tick:
		out.Term = c.Term
	case *engine.OpenSession:
		out.SecretHash, out.TTL, out.Grace = hex.EncodeToString(c.SecretHash[:]), c.TTL, c.Grace
		out.Principal, out.Label = c.Principal, c.Label
		out.Outers = history.ListOf(All(c.Outers, func(o engine.Outer) history.Outer {
			return history.Outer{Session: uint64(o.Session), Owner: uint64(o.Owner)}
		})...)
	case *engine.TakeOver:
		out.Session, out.SecretHash = uint64(c.Session), hex.EncodeToString(c.SecretHash[:])
		out.Principal, out.Nonce = c.Principal, c.Nonce
	case *engine.Leave:
		request(&out, c.Request)
	case *engine.EndSession:
		request(&out, c.Request)
	case *engine.Silent:
		out.Term, out.Session, out.Observed = c.Term, uint64(c.Session), c.Observed
	case *engine.Alive:
		out.Term, out.Session = c.Term, uint64(c.Session)
	case *engine.ExpireSession:
		out.Term, out.Session = c.Term, uint64(c.Session)
	case *engine.Acquire:
		request(&out, c.Request)
		out.Owner, out.Path, out.Mode = uint64(c.Owner), c.Path, history.Mode(c.Mode)
		out.Wait, out.Hold, out.Delay = time.Duration(c.Wait), c.Hold, c.Delay
		out.Permits, out.Of, out.And = c.Permits, c.Of, history.ListOf(All(c.And, LockRequest)...)
		out.Priority, out.Age = c.Priority, c.Age
		out.Persistent = c.Persistent
	case *engine.Release:
		request(&out, c.Request)
		out.Owner, out.Path, out.Token = uint64(c.Owner), c.Path, uint64(c.Token)
	case *engine.Convert:
		request(&out, c.Request)
		out.Owner, out.Path, out.Token = uint64(c.Owner), c.Path, uint64(c.Token)
		out.Mode, out.Wait = history.Mode(c.Mode), time.Duration(c.Wait)
	case *engine.SetValue:
		request(&out, c.Request)
		out.Path, out.Token, out.Data = c.Path, uint64(c.Token), c.Data
		out.Checked, out.Version, out.GoesWithGrant = c.Checked, uint64(c.Version), c.GoesWithGrant
	case *engine.SetRules:
		request(&out, c.Request)
		out.Path, out.Hierarchy, out.Policy = c.Path, history.Switch(c.Hierarchy), history.Policy(c.Policy)
		out.Scheme, out.Step, out.Seed = history.Scheme(c.Scheme), c.Step, c.Seed
	case *engine.SetACL:
		request(&out, c.Request)
		out.ACL, out.Version, out.Sure = ACL(&c.List), c.Version, c.Sure
	case *engine.Cancel:
		request(&out, c.Request)
		out.Target = c.Target
	case *engine.Revoke:
		request(&out, c.Request)
		out.Path, out.Token, out.Now = c.Path, uint64(c.Token), c.Now
	case *engine.RevocationSeen:
		request(&out, c.Request)
		out.Number = c.Number
	case *engine.Lengthen:
		out.Term, out.Session, out.TTL, out.Grace = c.Term, uint64(c.Session), c.TTL, c.Grace
	case *engine.RaiseLevel:
		out.Term, out.Version = c.Term, uint64(c.Level)
	case *engine.Shorten:
		request(&out, c.Request)
		out.TTL, out.Grace, out.Version = c.TTL, c.Grace, c.Version
	default:
		panic(fmt.Sprintf("neutral: no neutral form for command %v", c.Kind()))
	}
	return out
}

func request(out *history.Command, r engine.Request) {
	out.Session, out.Incarnation, out.Sequence = uint64(r.Session), r.Incarnation, r.Sequence
	out.AckedThrough, out.SeenThrough = r.AckedThrough, positionOf(r.SeenThrough)
}

func positionOf(p engine.Position) history.Position { return history.Position{Index: p.Index, N: p.N} }

// Grant converts a grant.
func Grant(g engine.Grant) history.Grant {
	return history.Grant{
		Path: g.Path, Session: uint64(g.Session), Owner: uint64(g.Owner), Mode: history.Mode(g.Mode),
		Token: uint64(g.Token), Floor: uint64(g.Floor), Count: g.Count, Permits: g.Permits, Since: positionOf(g.Since),
		SinceTime: time.Duration(g.SinceTime), Waiter: uint64(g.Waiter), Until: time.Duration(g.Until), First: uint64(g.First),
		Revocation: g.Revocation, Persistent: g.Persistent,
	}
}

// Result converts the result of a command.
func Result(r engine.Result) history.Result {
	switch r := r.(type) {
	case *engine.BecameLeader:
		return history.Result{Kind: history.ResultBecameLeader, Time: time.Duration(r.Time)}
	case *engine.Opened:
		return history.Result{
			Kind: history.ResultOpened, Session: uint64(r.Session), Incarnation: r.Incarnation,
			TTL: r.TTL, Grace: r.Grace, TTLVersion: r.TTLVersion, Position: positionOf(r.Position),
		}
	case *engine.TakenOver:
		return history.Result{
			Kind: history.ResultTakenOver, Incarnation: r.Incarnation, TTL: r.TTL, Grace: r.Grace,
			TTLVersion: r.TTLVersion, Position: positionOf(r.Position), LastSequence: r.LastSequence, TakeoverWait: r.TakeoverWait,
		}
	case *engine.Done:
		return history.Result{Kind: history.ResultDone, Position: positionOf(r.Position)}
	case *engine.Granted:
		return history.Result{
			Kind: history.ResultGranted, Grant: Grant(r.Grant), And: history.ListOf(All(r.And, Grant)...),
			HoldRemaining: r.HoldRemaining, Position: positionOf(r.Position),
		}
	case *engine.Queued:
		return history.Result{Kind: history.ResultQueued, Waiter: uint64(r.Waiter), Ahead: r.Ahead, Position: positionOf(r.Position)}
	case *engine.Released:
		return history.Result{Kind: history.ResultReleased, Remaining: r.Remaining, Position: positionOf(r.Position)}
	case *engine.Revoked:
		return history.Result{Kind: history.ResultRevoked, Number: r.Number, Position: positionOf(r.Position)}
	case *engine.Cancelled:
		return history.Result{
			Kind: history.ResultCancelled, Cancel: history.CancelOutcome(r.Outcome), Grant: Grant(r.Grant),
			And: history.ListOf(All(r.And, Grant)...), HoldRemaining: r.HoldRemaining, Position: positionOf(r.Position),
		}
	case *engine.ValueSet:
		return history.Result{Kind: history.ResultValueSet, Version: uint64(r.Version), Position: positionOf(r.Position)}
	case *engine.Refused:
		return history.Result{
			Kind: history.ResultRefused, Reason: history.Reason(r.Reason), Grant: holderOf(r), Limit: r.Limit,
			RetryAfter: r.RetryAfter, Detail: r.Detail, Position: positionOf(r.Position),
			Age: r.Age, Links: history.ListOf(All(r.Links, Link)...),
		}
	default:
		panic(fmt.Sprintf("neutral: no neutral form for result %T", r))
	}
}

// Change converts an event.
func Change(ev engine.Event) history.Change {
	return history.Change{
		Position: positionOf(ev.Position), Kind: history.ChangeKind(ev.Kind), Time: time.Duration(ev.Time),
		Path: ev.Path, Session: uint64(ev.Session), Incarnation: ev.Incarnation, Owner: uint64(ev.Owner),
		Mode: history.Mode(ev.Mode), Token: uint64(ev.Token), Floor: uint64(ev.Floor), Count: ev.Count,
		Previous: uint64(ev.Previous), Waiter: uint64(ev.Waiter), Sequence: ev.Sequence, Until: time.Duration(ev.Until),
		Reason: history.EndReason(ev.Reason), Term: ev.Term, Name: ev.Name,
		Value: Value(ev.Value), Permits: ev.Permits, And: ev.And,
		Revocation: ev.Revocation, TTL: ev.TTL, Age: ev.Age,
	}
}
