package workload

import (
	"context"
	"errors"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/linearizability/history"
)

// rulesTimeout keeps a rule change from blocking forever without a quorum.
const rulesTimeout = 5 * time.Second

// setInitialRules configures the plan's namespaces. Every process calls it before starting its
// workers, so that the hierarchy setting is in place before any lock is acquired. By the time a later
// process starts, the rules may have changed and locks may be held.
func (p *process) setInitialRules(ctx context.Context) {
	if len(p.cfg.Plan.Namespaces) == 0 || p.cfg.Client == plan.CanaryClient {
		return
	}
	name := p.extraWorkerName()
	own := newSlot(p, name)
	own.secret = true
	for _, t := range p.cfg.Plan.Namespaces {
		for tries := 0; ; tries++ {
			if set, inUse := p.setRules(ctx, own, name, t); set || inUse {
				break
			}
			if !p.sleep(ctx, p.backoff(tries)) {
				return
			}
		}
	}
	own.end(ctx, name)
}

// change runs a step that changes rules.
func (w *worker) change(ctx context.Context, a *plan.SetRules) bool {
	set, _ := w.setRules(ctx, w.slot, w.name, plan.NamespaceRules{Path: a.Path, Hierarchy: a.Hierarchy, WaitPolicy: a.WaitPolicy})
	return set
}

func (p *process) setRules(ctx context.Context, at *slot, worker string, t plan.NamespaceRules) (set, inUse bool) {
	rules := rulesOf(t)
	if len(rules) == 0 {
		return true, false // the server rejects an empty change
	}
	session := at.session(ctx, worker)
	if session == nil {
		return false, false
	}
	ctx, cancel := p.within(ctx, rulesTimeout)
	defer cancel()
	op := p.call(in(session, history.Call{
		Worker: worker, Operation: history.OpSetRules, Path: t.Path,
		Hierarchy: history.Switch(t.Hierarchy), Policy: history.Policy(t.WaitPolicy.Queue), DeadlockScheme: history.Scheme(t.WaitPolicy.Deadlocks),
	}))
	err := admin.InSession(session).SetRules(ctx, t.Path, rules...)
	return p.concluded(op, history.OpSetRules, err), errors.Is(err, client.ReasonNamespaceInUse)
}

// rulesOf converts a namespace's rules to the client's types.
func rulesOf(t plan.NamespaceRules) (rules []admin.Rule) {
	w := t.WaitPolicy
	if t.Hierarchy != plan.ToggleUnchanged {
		rules = append(rules, admin.RuleHierarchy(t.Hierarchy == plan.ToggleOn))
	}
	if w.Queue != 0 {
		rules = append(rules, admin.RulePolicy(client.Policy(w.Queue)))
	}
	if w.Deadlocks != 0 {
		rules = append(rules, admin.RuleDeadlocks(client.Deadlocks(w.Deadlocks)))
	}
	if w.AgingInterval != 0 {
		rules = append(rules, admin.RuleStep(w.AgingInterval))
	}
	if w.QueueSeed != 0 {
		rules = append(rules, admin.RuleSeed(uint64(w.QueueSeed)))
	}
	return rules
}
