package nemesis

import (
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// ErrNoInitialLeader means that the cluster elected no leader before the first fault.
var ErrNoInitialLeader = errors.New("nemesis: no leader was elected at the start")

// Outcome is the result of a run, apart from its history.
type Outcome struct {
	// Faults counts the injected faults by kind. HealedSet lists the healed nodes and clients.
	Faults    []FaultTally `json:"faults,omitempty"`
	HealedSet HealedSet    `json:"healed_set"`
	// VictimCounts counts the processes that the faults hit.
	VictimCounts VictimCounts `json:"victims,omitempty"`
	// UnfinishedClients lists the healed clients that did not finish in time, and LaggingNodes
	// lists the healed nodes that did not catch up. An entry in either list is a liveness
	// violation.
	UnfinishedClients []string `json:"unfinished_clients,omitempty"`
	LaggingNodes      []string `json:"lagging_nodes,omitempty"`
	// RemainingState is the state remaining on the leader after all clients have exited. Any leftover is a
	// liveness violation.
	RemainingState history.RemainingCounts `json:"remaining,omitzero"`
	// SettleTime is how long the clients and nodes took to finish after the faults were healed.
	SettleTime time.Duration `json:"settle_time_ns"`
	// VirtualTime is the elapsed true time. It and LastLogIndex are set by the target.
	VirtualTime  time.Duration `json:"virtual_time_ns"`
	LastLogIndex uint64        `json:"last_log_index"`
}

// IsSettled reports whether the healed clients have finished, the healed nodes have caught up, and no
// state has leaked.
func (o Outcome) IsSettled() bool {
	return len(o.UnfinishedClients) == 0 && len(o.LaggingNodes) == 0 && o.RemainingState == history.RemainingCounts{}
}

// Run executes the plan on a running cluster. It injects the faults, heals the core and then calls
// settle, which must notify the clients, wait for the core, and fill in the Outcome's liveness fields.
// An error indicates a broken run.
func (n *Nemesis) Run(ctx context.Context, settle func(context.Context, *Outcome) error) (o Outcome, err error) {
	n.recorder.Record(history.Phase{Name: history.PhaseSafety, MaxGrantInterval: n.plan.Settings.MaxGrantGap})
	if err := n.InjectFaults(ctx); err != nil {
		return o, err
	}
	o.HealedSet, err = n.Heal(ctx)
	o.Faults, o.VictimCounts = n.FaultTallies(), n.victimCounts
	if err != nil {
		return o, err
	}
	healedSet := o.HealedSet
	superviseCtx, stopSupervising := context.WithCancel(ctx)
	superviseErr := make(chan error, 1)
	go func() { superviseErr <- n.SuperviseHealedSet(superviseCtx, healedSet) }()
	for _, c := range n.clusters {
		c.injector.ClearACL(ctx) // needs a quorum, so SuperviseHealedSet must already be restarting halted nodes
		c.injector.FinishRevocations(ctx)
	}
	n.injector.SyncRoutes(ctx)
	n.recorder.Record(history.Phase{Name: history.PhaseHealed, Nodes: healedSet.Nodes, Clients: healedSet.Clients})
	healedAt := n.target.Now()
	err = settle(ctx, &o)
	o.SettleTime = n.target.Now() - healedAt
	stopSupervising()
	if err := errors.Join(err, <-superviseErr); err != nil {
		return o, err
	}
	n.recorder.Record(history.Phase{
		Name: history.PhaseSettled, Nodes: o.LaggingNodes, Clients: o.UnfinishedClients, Remaining: o.RemainingState,
	})
	n.recorder.Record(history.Phase{Name: history.PhaseEnd})
	return o, nil
}

// HistoryHeader returns the first line of the history, which describes the run.
func HistoryHeader(p plan.Plan, target string, limits history.Limits, mutants []string) history.Header {
	h := history.Header{
		Version: history.FormatVersion, Seed: p.Seed, Target: target, Plan: p.String(), Clients: p.Clients(),
		MaxDriftPercent: 1, DriftPercent: float64(p.MaxDrift()) / 1e6 * 100, Tick: time.Second, MutexDelay: p.Settings.MutexDelay,
		RequestTimeout: p.Settings.RequestTimeout, SettleTimeout: p.Settings.LivenessTimeout, Limits: limits, Mutants: mutants,
	}
	for _, n := range p.Settings.Nodes() {
		h.Nodes = append(h.Nodes, n.Name)
	}
	if s := p.Settings; target == history.TargetSim && !s.Federated() && slices.Contains(h.Clients, plan.CanaryClient) {
		const commandBytes = 256
		h.Canary = history.Canary{
			Client: plan.CanaryClient, WriteTime: s.MaxWriteLatency(), MaxOutage: s.MaxOutage(), MaxMinorityOutage: s.MaxMinorityOutage(),
			RecoveryTime:     s.RecoveryTime(),
			CommandsPerEntry: min(s.MaxBatchCommands, s.ProposalQueueSize, s.MaxBatchBytes/commandBytes),
		}
	}
	if p.Settings.Federated() {
		for i := range p.Settings.Clusters {
			c := p.ClusterSpecAt(i)
			h.Clusters = append(h.Clusters, history.Cluster{Name: plan.ClusterName(i), Nodes: slices.Concat(c.Voters, c.Nonvoters, c.Spares)})
		}
	}
	return h
}
