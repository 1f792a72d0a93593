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
	// Faults counts the injected faults by kind. Core lists the healed nodes and clients.
	Faults []Tally `json:"faults,omitempty"`
	Core   Core    `json:"core"`
	// Victims counts the processes that the faults hit.
	Victims Victims `json:"victims,omitempty"`
	// UnfinishedClients lists the healed clients that did not finish in time, and Behind lists the healed nodes
	// that did not catch up. An entry in either list is a liveness violation.
	UnfinishedClients []string `json:"unfinished_clients,omitempty"`
	LaggingNodes      []string `json:"lagging_nodes,omitempty"`
	// Remaining is the state remaining on the leader after all clients have exited. Any leftover is a
	// liveness violation.
	Remaining history.RemainingCounts `json:"remaining,omitzero"`
	// SettleTime is how long the clients and nodes took to finish after the faults were healed.
	SettleTime time.Duration `json:"settle_time_ns"`
	// VirtualTime is the elapsed true time, and Entries is the last log index. Both are set by the target.
	VirtualTime time.Duration `json:"virtual_time_ns"`
	Entries     uint64        `json:"entries"`
}

// Quiet reports whether the healed clients have finished, the healed nodes have caught up, and no
// state has leaked.
func (o Outcome) Quiet() bool {
	return len(o.UnfinishedClients) == 0 && len(o.LaggingNodes) == 0 && o.Remaining == history.RemainingCounts{}
}

// Run executes the plan on a running cluster. It injects the faults, heals the core and then calls
// settle, which must notify the clients, wait for the core, and fill in Unfinished, Behind and Left.
// An error indicates a broken run.
func (n *Nemesis) Run(ctx context.Context, settle func(context.Context, *Outcome) error) (o Outcome, err error) {
	n.record.Record(history.Phase{Name: history.PhaseSafety, MaxGrantInterval: n.plan.Settings.GrantWithin})
	if err := n.Orchestrate(ctx); err != nil {
		return o, err
	}
	o.Core, err = n.Heal(ctx)
	o.Faults, o.Victims = n.Tallies(), n.victims
	if err != nil {
		return o, err
	}
	core := o.Core
	keeping, enough := context.WithCancel(ctx)
	kept := make(chan error, 1)
	go func() { kept <- n.Keep(keeping, core) }()
	for _, c := range n.clusters {
		c.ongoing.Ungovern(ctx) // needs a quorum, so Keep must already be restarting halted nodes
	}
	n.ongoing.SyncRoutes(ctx)
	n.record.Record(history.Phase{Name: history.PhaseHealed, Nodes: core.Nodes, Clients: core.Clients})
	healed := n.target.Now()
	err = settle(ctx, &o)
	o.SettleTime = n.target.Now() - healed
	enough()
	if err := errors.Join(err, <-kept); err != nil {
		return o, err
	}
	n.record.Record(history.Phase{Name: history.PhaseSettled, Nodes: o.LaggingNodes, Clients: o.UnfinishedClients, Remaining: o.Remaining})
	n.record.Record(history.Phase{Name: history.PhaseEnd})
	return o, nil
}

// Header returns the first line of the history, which describes the run.
func Header(p plan.Plan, target string, limits history.Limits, mutants []string) history.Header {
	h := history.Header{
		Version: history.FormatVersion, Seed: p.Seed, Target: target, Plan: p.String(), Clients: p.Clients(),
		MaxDriftPercent: 1, DriftPercent: float64(p.Drift()) / 1e6 * 100, Tick: time.Second, MutexDelay: p.Settings.MutexDelay,
		RequestTimeout: p.Settings.RequestTimeout, SettleTimeout: p.Settings.LiveWithin, Limits: limits, Mutants: mutants,
	}
	for _, n := range p.Settings.Nodes() {
		h.Nodes = append(h.Nodes, n.Name)
	}
	if s := p.Settings; target == history.TargetSim && !s.Federated() && slices.Contains(h.Clients, plan.Canary) {
		const commandBytes, minRecovery = 256, 5 * time.Second
		h.Canary = history.Canary{
			Client: plan.Canary, WriteTime: s.WriteTime(), MaxOutage: s.MaxOutage(),
			RecoveryTime:     max(s.IdleTimeout, s.HandshakeTimeout, minRecovery),
			CommandsPerEntry: min(s.BatchCommands, s.ProposalQueue, s.BatchBytes/commandBytes),
		}
	}
	if p.Settings.Federated() {
		for i := range p.Settings.Clusters {
			c := p.ClusterAt(i)
			h.Clusters = append(h.Clusters, history.Cluster{Name: plan.ClusterName(i), Nodes: slices.Concat(c.Voters, c.Nonvoters, c.Spares)})
		}
	}
	return h
}
