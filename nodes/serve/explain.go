package serve

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/inspect/describe"
	"lockstep/nodes/protoconv"
)

const (
	// defaultExplained is how many waiters are explained by default, and maxExplained the maximum.
	defaultExplained = 10
	maxExplained     = 100
)

func explain(q *request) {
	v, limit := q.view, int(q.frame.GetExplain().GetLimit())
	if limit == 0 {
		limit = defaultExplained
	}
	lock, found := v.Lock(q.path)
	if !found {
		lock.Path = q.path
	}
	r, at := v.RulesOf(q.path)
	out := &lockstepv1.Explanation{ReadInfo: v.info, Rules: protoconv.Rules(at, r), Lock: protoconv.Lock(&lock, v.now, v.IsLease)}
	q.addDemand(out.GetLock())
	var mentioned []engine.SessionID
	mention := func(id engine.SessionID) {
		if id != 0 && !slices.Contains(mentioned, id) {
			mentioned = append(mentioned, id)
		}
	}
	for _, h := range lock.Holders[:min(len(lock.Holders), maxExplained)] {
		mention(h.Session)
	}
	explained := v.Explain(q.path, min(limit, maxExplained))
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
	var neighbors engine.Neighbors
	if q.frame.GetExplain().GetDescribe() {
		neighbors = v.Neighbors(q.path, describe.MaxHolders-len(lock.Holders))
	}
	for _, h := range neighbors.Holders {
		mention(h.Session)
	}
	sessions, translate := v.SessionsByID(mentioned), q.describe()
	for i := range sessions {
		out.Sessions = append(out.Sessions, translate(&sessions[i]))
	}
	if q.frame.GetExplain().GetDescribe() {
		out.Description = describe.Lock(q.facts(out, &lock, neighbors))
	}
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Explanation{Explanation: out}})
}

// facts gathers the input for describe.Lock.
func (q *request) facts(x *lockstepv1.Explanation, lock *engine.LockInfo, neighbors engine.Neighbors) describe.Facts {
	facts := describe.Facts{Explanation: x, Neighbors: neighbors, Principal: q.Principal(), Operator: q.operator()}
	for _, g := range slices.Concat(lock.Holders[:min(len(lock.Holders), describe.MaxHolders)], neighbors.Holders) {
		held := protoconv.Grant(&g)
		held.IsLease = q.view.IsLease(g.Session)
		facts.Holders = append(facts.Holders, held)
	}
	permitted := q.mayAffectOthers()
	facts.Details = func(path string, token engine.Token) engine.GrantDetails {
		details := q.view.GrantDetails(path, token)
		details.MayRevoke = details.MayRevoke && permitted
		return details
	}
	return facts
}
