package serve

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/wire"
)

// table has one row for each request, by its name in ClientFrame. row.go explains the columns.
var table = map[protoreflect.Name]*row{
	// Sessions.
	"open_session":      {who: anyRight, fresh: inLog, cost: ordinary, command: toOpenSession, answer: openSession, check: checkOpening},
	"take_over_session": {who: knowsSecret, fresh: inLog, cost: ordinary, command: toTakeOver, answer: byEngine, check: checkTakeOver},
	"bind_session":      {who: knowsSecret, fresh: byLeader, cost: binds, answer: bindSession, check: checkBinding},
	"leave_session":     {who: ownSession, fresh: inLog, cost: givesBack, command: toLeave, answer: byEngine},
	"end_session":       {who: ownSession, fresh: inLog, cost: givesBack, command: toEndSession, answer: byEngine},
	"shorten_ttl":       {who: ownSession, fresh: inLog, cost: ordinary, command: toShorten, answer: byEngine},
	"get_session":       {who: ownSession, fresh: linearizable, cost: bySession, answer: sessionState},

	// Locks.
	"acquire":         {who: ownSession, fresh: inLog, cost: ordinary, command: toAcquire, answer: byEngine},
	"convert":         {who: ownSession, fresh: inLog, cost: ordinary, command: toConvert, answer: byEngine},
	"release":         {who: ownSession, fresh: inLog, cost: givesBack, command: toRelease, answer: byEngine},
	"cancel":          {who: ownSession, fresh: inLog, cost: givesBack, command: toCancel, answer: byEngine},
	"set_value":       {who: ownSession, fresh: inLog, cost: ordinary, command: toSetValue, answer: byEngine},
	"revocation_seen": {who: ownSession, fresh: inLog, cost: givesBack, command: toRevocationSeen, answer: byEngine},
	"validate":        {who: ownSession, path: "path", fresh: linearizable, cost: ordinary, answer: validate},
	"revoke":          {who: affectsOthers, fresh: inLog, cost: ordinary, command: toRevoke, answer: revoke},
	"set_rules":       {who: affectsOthers, fresh: inLog, cost: ordinary, command: toSetRules, answer: byEngine},

	// Listings.
	"list_locks":     {who: readsBelow, path: "prefix", fresh: asRequested, cost: large, answer: listLocks, check: checkListLocks},
	"list_waiters":   {who: readsBelow, path: "prefix", fresh: asRequested, cost: large, answer: listWaiters, check: checkListWaiters},
	"list_left":      {who: readsBelow, path: "prefix", fresh: asRequested, cost: large, answer: listLeft, check: checkListLeft},
	"list_rules":     {who: readsBelow, path: "path", fresh: asRequested, cost: large, answer: listRules},
	"explain":        {who: readsLock, path: "path", fresh: asRequested, cost: large, answer: explain},
	"list_sessions":  {who: anybody, fresh: asRequested, cost: large, answer: listSessions},
	"list_deadlocks": {who: anybody, fresh: asRequested, cost: large, answer: listDeadlocks},
	"list_history":   {who: readsHistory, path: "prefix", fresh: rightsKnown, cost: search, answer: listHistory, check: checkHistory},

	// The cluster.
	"get_status":    {who: anybody, fresh: quorumProbed, cost: large, answer: status},
	"list_members":  {who: anybody, fresh: linearizable, cost: ordinary, answer: listMembers},
	"change_member": {who: operatorsOnly, fresh: byLeader, cost: ordinary, answer: changeMember, check: checkChange},
	"get_acl":       {who: anybody, fresh: asRequested, cost: large, answer: getACL},
	"set_acl":       {who: operatorsOnly, fresh: inLog, cost: ordinary, command: toSetACL, answer: setACL},
}

func toOpenSession(q *request) engine.Command {
	m := q.frame.GetOpenSession()
	c := &engine.OpenSession{
		SecretHash: hashSecret(m.GetSecret()), TTL: time.Duration(m.GetTtlNs()), Grace: time.Duration(m.GetGraceNs()),
		Principal: q.principal(), Label: m.GetLabel(),
	}
	for _, o := range m.GetOuters() {
		c.Outers = append(c.Outers, engine.Outer{Session: engine.SessionID(o.GetSession()), Owner: engine.OwnerID(o.GetOwner())})
	}
	return c
}

func toTakeOver(q *request) engine.Command {
	m := q.frame.GetTakeOverSession()
	return &engine.TakeOver{
		Session: engine.SessionID(m.GetSession()), SecretHash: hashSecret(m.GetSecret()), Principal: q.principal(), Nonce: m.GetNonce(),
	}
}

func toLeave(q *request) engine.Command {
	return &engine.Leave{Request: wire.FromHeader(q.frame.GetLeaveSession().GetHeader())}
}

func toEndSession(q *request) engine.Command {
	return &engine.EndSession{Request: wire.FromHeader(q.frame.GetEndSession().GetHeader())}
}

func toShorten(q *request) engine.Command {
	m := q.frame.GetShortenTtl()
	return &engine.Shorten{
		Request: wire.FromHeader(m.GetHeader()), TTL: time.Duration(m.GetTtlNs()), Grace: time.Duration(m.GetGraceNs()), Version: m.GetVersion(),
	}
}

func toAcquire(q *request) engine.Command {
	m := q.frame.GetAcquire()
	c := &engine.Acquire{
		Request: wire.FromHeader(m.GetHeader()), Owner: engine.OwnerID(m.GetOwner()), Path: m.GetPath(),
		Mode: wire.FromMode(m.GetMode()), Wait: engine.Waiting(m.GetWaitNs()),
		Hold: time.Duration(m.GetHoldNs()), Delay: time.Duration(m.GetDelayNs()),
		Permits: m.GetPermits(), Of: m.GetOf(), Priority: m.GetPriority(), Age: m.GetAge(), Persistent: m.GetPersistent(),
	}
	for _, w := range m.GetAnd() {
		c.And = append(c.And, engine.LockRequest{Path: w.GetPath(), Mode: wire.FromMode(w.GetMode()), Permits: w.GetPermits(), Of: w.GetOf()})
	}
	return c
}

func toConvert(q *request) engine.Command {
	m := q.frame.GetConvert()
	return &engine.Convert{
		Request: wire.FromHeader(m.GetHeader()), Owner: engine.OwnerID(m.GetOwner()), Path: m.GetPath(), Token: engine.Token(m.GetToken()),
		Mode: wire.FromMode(m.GetMode()), Wait: engine.Waiting(m.GetWaitNs()),
	}
}

func toRelease(q *request) engine.Command {
	m := q.frame.GetRelease()
	return &engine.Release{
		Request: wire.FromHeader(m.GetHeader()), Owner: engine.OwnerID(m.GetOwner()), Path: m.GetPath(), Token: engine.Token(m.GetToken()),
	}
}

func toCancel(q *request) engine.Command {
	m := q.frame.GetCancel()
	return &engine.Cancel{Request: wire.FromHeader(m.GetHeader()), Target: m.GetTarget()}
}

func toSetValue(q *request) engine.Command {
	m := q.frame.GetSetValue()
	return &engine.SetValue{
		Request: wire.FromHeader(m.GetHeader()), Path: m.GetPath(), Token: engine.Token(m.GetToken()), Data: string(m.GetData()),
		Checked: m.IfVersion != nil, Version: engine.Version(m.GetIfVersion()), GoesWithGrant: m.GetGoesWithGrant(),
	}
}

func toRevocationSeen(q *request) engine.Command {
	m := q.frame.GetRevocationSeen()
	return &engine.RevocationSeen{Request: wire.FromHeader(m.GetHeader()), Number: m.GetNumber()}
}

func toRevoke(q *request) engine.Command {
	m := q.frame.GetRevoke()
	return &engine.Revoke{
		Request: wire.FromHeader(m.GetHeader()), Path: m.GetPath(), Token: engine.Token(m.GetToken()), Now: m.GetNow(), Reason: m.GetReason(),
	}
}

func toSetRules(q *request) engine.Command {
	m := q.frame.GetSetRules()
	c := &engine.SetRules{
		Request: wire.FromHeader(m.GetHeader()), Path: m.GetPath(), Step: time.Duration(m.GetStepNs()), Seed: m.GetSeed(),
		Policy: engine.Policy(wire.Small(m.GetPolicy())), Scheme: engine.Scheme(wire.Small(m.GetDeadlocks())),
	}
	if m.Hierarchy != nil {
		c.Hierarchy = engine.Off
		if m.GetHierarchy() {
			c.Hierarchy = engine.On
		}
	}
	if m.GetRemove() {
		c.Hierarchy += engine.Unset // with a hierarchy, that is invalid
	}
	return c
}

func toSetACL(q *request) engine.Command {
	m := q.frame.GetSetAcl()
	return &engine.SetACL{Request: wire.FromHeader(m.GetHeader()), List: wire.FromACL(m.GetAcl()), Version: m.GetVersion(), Sure: m.GetSure()}
}

func checkOpening(f *lockstepv1.ClientFrame) string {
	return checkSecret(f.GetOpenSession().GetSecret())
}

func checkTakeOver(f *lockstepv1.ClientFrame) string {
	return checkSecret(f.GetTakeOverSession().GetSecret())
}

func checkBinding(f *lockstepv1.ClientFrame) string {
	m := f.GetBindSession()
	return cmp.Or(checkSession(m.GetSession()), checkSecret(m.GetSecret()))
}

func checkListLocks(f *lockstepv1.ClientFrame) string {
	return checkCursor(f.GetListLocks().GetAfter())
}

func checkListWaiters(f *lockstepv1.ClientFrame) string {
	return checkCursor(f.GetListWaiters().GetAfterPath())
}

func checkListLeft(f *lockstepv1.ClientFrame) string {
	m := f.GetListLeft()
	return cmp.Or(checkText("principal", m.GetPrincipal(), engine.MaxPrincipalBytes), checkRulesPath(m.GetAfter().GetPath()))
}

// checkHistory leaves the actions to package audit, which knows their names.
func checkHistory(f *lockstepv1.ClientFrame) string {
	m := f.GetListHistory()
	_, err := audit.FromRequest(m)
	return cmp.Or(
		checkText("principal", m.GetPrincipal(), engine.MaxPrincipalBytes),
		checkText("node of the position", m.GetBefore().GetNode(), engine.MaxNodeBytes), complaint(err),
	)
}

// maxAddressBytes is more than the longest name of a host has, with its port.
const maxAddressBytes = 300

// checkChange bounds the texts of a membership change. Package nodes decides whether it is possible.
func checkChange(f *lockstepv1.ClientFrame) string {
	m := f.GetChangeMember()
	return cmp.Or(
		checkText("name of the node", m.GetNode(), engine.MaxNodeBytes), checkText("name of the old node", m.GetOld(), engine.MaxNodeBytes),
		checkText("address", m.GetAddress(), maxAddressBytes), checkText("description of the client", m.GetClient(), engine.MaxLabelBytes),
	)
}
