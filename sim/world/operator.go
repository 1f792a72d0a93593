package world

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/chaos/trafficlog"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/linearizability/history"
	"lockstep/sim/monitors"
	"lockstep/sim/sandbox"
	"lockstep/transport/simnet"
)

// operator is the admin client machine. It sends the same requests as `lockstep members` and `lockstep
// acl`, and is exempt from faults.
type operator struct {
	machine
	// busy is a semaphore that allows one operator connection at a time.
	busy chan struct{}
}

func (w *World) newOperator() (*operator, error) {
	o := &operator{machine: w.newMachine(workload.Operator), busy: make(chan struct{}, 1)}
	return o, w.join(o.name, simnet.AsClient(workload.Operator), o.clocks)
}

// operate waits for the previous operator connection to close and opens a new one. The returned
// function closes it. If observed is true, requests are recorded in the history.
func (w *World) operate(ctx context.Context, observed bool) (*client.Client, func(), error) {
	select {
	case w.operator.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	w.mu.Lock()
	w.operator.incarnation++
	incarnation, host := w.operator.incarnation, w.net.hosts[w.operator.name]
	network := host.enter()
	w.mu.Unlock()
	leave := func() {
		w.mu.Lock()
		host.leave()
		w.mu.Unlock()
		<-w.operator.busy
	}
	cfg := w.clientConfig(workload.Operator)
	cfg.Agent = workload.Operator
	deps := client.Deps{
		Network: network, Clocks: w.operator.clocks.Clocks(sandbox.New()), Logger: w.deps.Logger,
		Rand: random.New(w.plan.Seed, random.ForClients, operators<<16+incarnation),
	}
	if observed {
		deps.Observer = trafficlog.New(w.operator.name, incarnation, w.deps.Record, w.Now)
	}
	c, err := client.New(ctx, cfg, deps)
	if err != nil {
		leave()
		return nil, nil, err
	}
	return c, func() {
		c.Close()
		leave()
	}, nil
}

// operators is the random stream ID reserved for the operator.
const operators = 1 << 16

// errNoVote means that a member is not a voter yet because it has not caught up.
var errNoVote = errors.New("world: member is not a voter yet")

type memberRequest func(*admin.Client) ([]admin.MemberInfo, error)

// change connects as the operator and requests a membership change, which the cluster may reject.
func (w *World) change(ctx context.Context, change monitors.Change, ask memberRequest) ([]admin.MemberInfo, error) {
	c, leave, err := w.operate(ctx, false)
	if err != nil {
		return nil, err
	}
	defer leave()
	succeeded := w.deps.Monitors.ChangeRequested(change)
	members, err := ask(admin.New(c))
	for _, m := range members {
		if err == nil && m.Leader {
			succeeded(m.Node)
		}
	}
	return members, err
}

// promoted returns an error if the node is not a voter.
func promoted(members []admin.MemberInfo, name string) error {
	if slices.ContainsFunc(members, func(m admin.MemberInfo) bool { return m.Node == name && m.Voter && !m.Joining }) {
		return nil
	}
	return fmt.Errorf("%w: %s", errNoVote, name)
}

// Backup implements fault.Exchanges.
func (w *World) Backup(ctx context.Context) error {
	c, leave, err := w.operate(ctx, false /* observed */)
	if err != nil {
		return err
	}
	defer leave()
	committed := w.lastEntry()
	var file bytes.Buffer
	if err := admin.New(c).Backup(ctx, &file); err != nil {
		return err
	}
	w.deps.Monitors.BackedUp(file.Bytes(), committed)
	return nil
}

// Govern implements fault.Governance. Like `lockstep acl`, it changes every cluster of a federation.
func (w *World) Govern(ctx context.Context, list fault.AccessList) (err error) {
	if len(w.clusters) > 1 {
		list.Revoke = "" // revocation times would differ between clusters, which prevents moves and activations
	}
	for _, cluster := range w.clusters {
		err = errors.Join(err, cluster.setACL(ctx, list))
	}
	return err
}

// setACL sets the ACL on one cluster. Each call appears in the history as a separate process.
func (w *World) setACL(ctx context.Context, list fault.AccessList) error {
	name, record := w.operator.name, w.deps.Record.Record
	record(history.Process{Name: name, Transition: history.ProcessStarted, Principal: name})
	defer func() { record(history.Process{Name: name, Transition: history.ProcessStopped}) }()
	c, leave, err := w.operate(ctx, true)
	if err != nil {
		return err
	}
	err = workload.Govern(ctx, c, list)
	op := w.ops.Add(1)
	record(history.Call{Op: op, Client: name, Worker: name + "/w1", Operation: history.OpCloseClient})
	leave()
	record(history.Return{Op: op, Outcome: history.OutcomeOK})
	return err
}
