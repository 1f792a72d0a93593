package serve

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/inspect/describe"
	"lockstep/nodes/protoconv"
)

const (
	defaultExplainedWaiters = 10
	maxExplainedWaiters     = 100
)

func explainLock(req *request) {
	v, limit := req.readView, int(req.frame.GetExplain().GetLimit())
	if limit == 0 {
		limit = defaultExplainedWaiters
	}
	lock, found := v.Lock(req.readPath)
	if !found {
		lock.Path = req.readPath
	}
	r, rulesPath := v.RulesOf(req.readPath)
	out := &lockstepv1.Explanation{
		ReadInfo: v.readInfo, Rules: protoconv.Rules(rulesPath, r), Lock: protoconv.Lock(&lock, v.logTime, v.IsLease),
	}
	req.addContentionStats(out.GetLock())
	var mentioned []engine.SessionID
	mention := func(id engine.SessionID) {
		if id != 0 && !slices.Contains(mentioned, id) {
			mentioned = append(mentioned, id)
		}
	}
	for _, h := range lock.Holders[:min(len(lock.Holders), maxExplainedWaiters)] {
		mention(h.Session)
	}
	explained := v.Explain(req.readPath, min(limit, maxExplainedWaiters))
	for i := range explained {
		x := &explained[i]
		out.Waiters = append(out.Waiters, protoconv.Explained(x))
		mention(x.Waiter.Session)
		for _, by := range x.Blockers {
			switch {
			case by.Holder != nil:
				mention(by.Holder.Session)
			case by.WaiterAhead != nil:
				mention(by.WaiterAhead.Session)
			}
		}
	}
	var neighbors engine.RelatedLocks
	if req.frame.GetExplain().GetDescribe() {
		neighbors = v.RelatedLocks(req.readPath, describe.MaxHolders-len(lock.Holders))
	}
	for _, h := range neighbors.Holders {
		mention(h.Session)
	}
	sessions, toProto := v.SessionsByID(mentioned), req.newSessionConverter()
	for i := range sessions {
		out.Sessions = append(out.Sessions, toProto(&sessions[i]))
	}
	if req.frame.GetExplain().GetDescribe() {
		out.Description = describe.Lock(req.collectLockDetails(out, &lock, neighbors))
	}
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Explanation{Explanation: out}})
}

func (req *request) collectLockDetails(
	x *lockstepv1.Explanation, lock *engine.LockInfo, neighbors engine.RelatedLocks,
) describe.LockDetails {
	facts := describe.LockDetails{Explanation: x, RelatedLocks: neighbors, Principal: req.Principal(), IsOperator: req.isOperator()}
	for _, g := range slices.Concat(lock.Holders[:min(len(lock.Holders), describe.MaxHolders)], neighbors.Holders) {
		held := protoconv.Grant(&g)
		held.IsLease = req.readView.IsLease(g.Session)
		facts.Holders = append(facts.Holders, held)
	}
	permitted := req.mayAttemptPrivilegedOp()
	facts.LookupGrantDetails = func(path string, token engine.Token) engine.GrantDetails {
		details := req.readView.GrantDetails(path, token)
		details.MayRevoke = details.MayRevoke && permitted
		return details
	}
	return facts
}
