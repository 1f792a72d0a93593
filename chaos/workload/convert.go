package workload

import (
	"time"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/logpos"
	"lockstep/linearizability/history"
)

// This file converts client types to history types. Both packages use the same numeric values for
// kinds, modes and reasons.

func toHistoryPosition(p client.Position) history.Position {
	pos := logpos.Position(p)
	return history.Position{Index: pos.Index(), Ordinal: pos.Ordinal()}
}

func toHistoryChange(e client.Event) history.Change {
	c := history.Change{
		Position: toHistoryPosition(e.Position), Kind: history.ChangeKind(e.Kind), Time: time.Duration(e.Time),
		Path: e.Path, Session: uint64(e.Session), Owner: uint64(e.Owner), Mode: history.Mode(e.Mode),
		Token: uint64(e.Token), Floor: uint64(e.Floor), PreviousToken: uint64(e.PreviousToken),
		HoldCount: e.HoldCount, Permits: e.Permits, Waiter: uint64(e.Waiter), Sequence: e.Sequence,
		ExpiresAt: time.Duration(e.ExpiresAt), Reason: history.EndReason(e.Reason), Term: e.Term, Name: e.Node,
		RevocationNumber: e.RevocationNumber, OwnerAge: e.OwnerAge,
	}
	if e.Value != nil {
		c.Value = toHistoryValue(*e.Value)
	}
	if e.Kind == client.EventSessionOpened || e.Kind == client.EventACLSet || c.Kind == history.ChangeRoutesSet {
		c.Name = e.Principal
	}
	return c
}

func toHistoryGrant(g client.GrantInfo) history.Grant {
	return history.Grant{
		Path: g.Path, Session: uint64(g.Session), Owner: uint64(g.Owner), Mode: history.Mode(g.Mode),
		Token: uint64(g.Token), Floor: uint64(g.Floor), HoldCount: g.HoldCount, Permits: g.Permits,
		GrantedPosition: toHistoryPosition(g.GrantedPosition), GrantedAt: time.Duration(g.GrantedAt), Waiter: uint64(g.Waiter),
		ExpiresAt:  time.Duration(g.ExpiresAt),
		FirstToken: uint64(g.FirstToken), RevocationNumber: g.RevocationNumber, Persistent: g.Persistent,
	}
}

func toHistoryLock(l client.LockInfo) history.Lock {
	row := history.Lock{Path: l.Path, Waiters: l.Waiters, LastToken: uint64(l.LastToken)}
	if l.Value != nil {
		row.Value = toHistoryValue(*l.Value)
	}
	for _, g := range l.Holders {
		row.Holders = append(row.Holders, toHistoryGrant(g))
	}
	for _, c := range l.LockDelays {
		row.LockDelays = append(row.LockDelays,
			history.LockDelay{Mode: history.Mode(c.Mode), Permits: c.Permits, Token: uint64(c.Token), ExpiresAt: time.Duration(c.ExpiresAt)})
	}
	return row
}

func toHistoryValue(v client.Value) history.Value {
	return history.Value{Data: string(v.Data), Version: uint64(v.Version), GrantToken: uint64(v.GrantToken)}
}

func toHistoryLocks(infos []client.LockInfo) []history.Lock {
	var rows []history.Lock
	for _, l := range infos {
		rows = append(rows, toHistoryLock(l))
	}
	return rows
}

func toHistorySession(s inspect.SessionInfo) history.SessionInfo {
	return history.SessionInfo{
		Session: uint64(s.Session), State: history.SessionState(s.State), Ended: s.Ended,
		Principal: s.Principal, Label: s.Label, TTL: s.TTL, Grace: s.Grace, Unresponsive: s.Unresponsive,
		Grants: s.Grants, Waiters: s.Waiters, OpenedPosition: toHistoryPosition(s.OpenedPosition),
	}
}

func toHistoryWaiter(w client.WaiterInfo) history.Waiter {
	return history.Waiter{
		Waiter: uint64(w.Waiter), Path: w.Path, Session: uint64(w.Session), Owner: uint64(w.Owner), Mode: history.Mode(w.Mode),
		Sequence: w.Sequence, QueuedPosition: toHistoryPosition(w.QueuedPosition), QueuedAt: time.Duration(w.QueuedAt),
		Deadline: time.Duration(w.Deadline), WaitersAhead: w.WaitersAhead, ConvertingToken: uint64(w.ConvertingToken),
		Permits: w.Permits, TotalPermits: w.TotalPermits, Priority: w.Priority,
	}
}

func toHistoryView(info client.ReadInfo) history.View {
	return history.View{
		Node: info.Node, Position: toHistoryPosition(info.Position), Linearizable: info.Linearizable, Staleness: info.Staleness, More: info.More,
	}
}
