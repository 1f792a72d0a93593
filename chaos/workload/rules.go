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

// namespaceRulesTimeout keeps a rule change from blocking forever without a quorum.
const namespaceRulesTimeout = 5 * time.Second

// setInitialNamespaceRules configures the plan's namespaces. Every process calls it before starting its
// workers, so that the hierarchy setting is in place before any lock is acquired. By the time a later
// process starts, the rules may have changed and locks may be held.
func (p *clientProcess) setInitialNamespaceRules(ctx context.Context) {
	if len(p.cfg.Plan.Namespaces) == 0 || p.cfg.ClientName == plan.CanaryClient {
		return
	}
	name := p.nextTempWorkerName()
	ws := newWorkerSession(p, name)
	ws.isUnpublished = true
	for _, ns := range p.cfg.Plan.Namespaces {
		for attempts := 0; ; attempts++ {
			if set, inUse := p.setNamespaceRules(ctx, ws, name, ns); set || inUse {
				break
			}
			if !p.sleep(ctx, p.backoffDelay(attempts)) {
				return
			}
		}
	}
	ws.endSession(ctx, name)
}

func (w *worker) runSetNamespaceRules(ctx context.Context, step *plan.SetNamespaceRules) bool {
	set, _ := w.setNamespaceRules(ctx, w.workerSession, w.name,
		plan.NamespaceRules{Path: step.Path, Hierarchy: step.Hierarchy, WaitPolicy: step.WaitPolicy})
	return set
}

func (p *clientProcess) setNamespaceRules(ctx context.Context, ws *workerSession, worker string, ns plan.NamespaceRules) (set, inUse bool) {
	rules := toAdminRules(ns)
	if len(rules) == 0 {
		return true, false // the server rejects an empty change
	}
	session := ws.ensureSession(ctx, worker)
	if session == nil {
		return false, false
	}
	ctx, cancel := p.withTimeout(ctx, namespaceRulesTimeout)
	defer cancel()
	op := p.recordCall(callWithSession(session, history.Call{
		Worker: worker, Operation: history.OpSetRules, Path: ns.Path,
		Hierarchy: history.Switch(ns.Hierarchy), Policy: history.Policy(ns.WaitPolicy.QueuePolicy),
		DeadlockScheme: history.Scheme(ns.WaitPolicy.DeadlockPolicy),
	}))
	err := admin.InSession(session).SetRules(ctx, ns.Path, rules...)
	return p.recordOutcome(op, history.OpSetRules, err), errors.Is(err, client.ReasonNamespaceInUse)
}

func toAdminRules(ns plan.NamespaceRules) (rules []admin.Rule) {
	if ns.Hierarchy == plan.ToggleRemoveRules {
		return []admin.Rule{admin.RuleRemoveAll()}
	}
	policy := ns.WaitPolicy
	if ns.Hierarchy != plan.ToggleUnchanged {
		rules = append(rules, admin.RuleHierarchy(ns.Hierarchy == plan.ToggleOn))
	}
	if policy.QueuePolicy != 0 {
		rules = append(rules, admin.RulePolicy(admin.Policy(policy.QueuePolicy)))
	}
	if policy.DeadlockPolicy != 0 {
		rules = append(rules, admin.RuleDeadlocks(admin.DeadlockScheme(policy.DeadlockPolicy)))
	}
	if policy.AgingInterval != 0 {
		rules = append(rules, admin.RuleAgingStep(policy.AgingInterval))
	}
	if policy.QueueSeed != 0 {
		rules = append(rules, admin.RuleSeed(uint64(policy.QueueSeed)))
	}
	return rules
}
