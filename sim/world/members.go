package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/chaos/fault"
	"lockstep/client/admin"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/sim/monitors"
)

// errNoLeader means that there is no leader to ask.
var errNoLeader = errors.New("world: no leader")

// AddNonvoter implements fault.Membership.
func (w *World) AddNonvoter(ctx context.Context, name string) error {
	return w.add(ctx, name, monitors.RoleReplica, func(a *admin.Client, address string) ([]admin.MemberInfo, error) {
		return a.AddReplica(ctx, name, address)
	})
}

// AddVoter implements fault.Membership.
func (w *World) AddVoter(ctx context.Context, name string) error {
	return w.add(ctx, name, monitors.RoleVoter, func(a *admin.Client, address string) ([]admin.MemberInfo, error) {
		return a.AddMember(ctx, name, address)
	})
}

// ReplaceBy implements fault.Membership.
func (w *World) ReplaceBy(ctx context.Context, old, name string) error {
	w.deps.Monitors.RemovalRequested(old)
	return w.add(ctx, name, monitors.RoleVoter, func(a *admin.Client, address string) ([]admin.MemberInfo, error) {
		return a.ReplaceMemberBy(ctx, old, name, address)
	})
}

// add starts a node and asks the cluster to add it as a member with the given role.
func (w *World) add(
	ctx context.Context, name string, role monitors.MemberRole, ask func(a *admin.Client, address string) ([]admin.MemberInfo, error),
) error {
	n, err := w.node(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	n.upgraded, n.old = true, false // always add upgraded nodes, since the cluster version may be raised at any time
	if n.process != nil {
		n.process.SetMaxClusterVersion(engine.MaxClusterVersion)
	}
	if n.gate == nil {
		n.start()
	}
	address := cmp.Or(w.listedAt[name], w.address(name))
	w.mu.Unlock()
	_, err = w.change(ctx, monitors.Change{Node: name, Role: role}, func(a *admin.Client) ([]admin.MemberInfo, error) {
		return ask(a, address)
	})
	return err
}

// Promote implements fault.Membership. It returns an error if the member has not become a voter yet.
func (w *World) Promote(ctx context.Context, name string) error {
	members, err := w.change(ctx, monitors.Change{Node: name, Role: monitors.RoleVoter}, func(a *admin.Client) ([]admin.MemberInfo, error) {
		return a.PromoteMember(ctx, name)
	})
	if err != nil {
		return err
	}
	return promoted(members, name)
}

// Remove implements fault.Membership.
func (w *World) Remove(ctx context.Context, name string) error {
	return w.withdraw(ctx, name, monitors.RoleNone, func(a *admin.Client) ([]admin.MemberInfo, error) { return a.RemoveMember(ctx, name) })
}

// Demote implements fault.Membership.
func (w *World) Demote(ctx context.Context, name string) error {
	return w.withdraw(ctx, name, monitors.RoleReplica, func(a *admin.Client) ([]admin.MemberInfo, error) { return a.DemoteMember(ctx, name) })
}

// withdraw removes or demotes a node.
func (w *World) withdraw(ctx context.Context, name string, role monitors.MemberRole, ask memberRequest) error {
	w.deps.Monitors.RemovalRequested(name)
	w.nemesis.Happened(fault.EventRemoval, "")
	// The request may take effect long after the fault and cause a leader change.
	w.deps.Record.Record(history.Impairment{Name: name, Type: "removal"})
	defer w.deps.Record.Record(history.Impairment{Name: name, Type: "removal", Ended: true})
	_, err := w.change(ctx, monitors.Change{Node: name, Role: role}, ask)
	return err
}

// aliasMark separates an alias prefix from the real host name.
const aliasMark = ".alias."

// SetAddress implements fault.Membership.
func (w *World) SetAddress(ctx context.Context, name string) error {
	address := fmt.Sprint(w.serials.Add(1), aliasMark, w.address(name))
	_, err := w.change(ctx, monitors.Change{Node: name, Address: address}, func(a *admin.Client) ([]admin.MemberInfo, error) {
		return a.SetMemberAddress(ctx, name, address)
	})
	return err
}

// HandOver implements fault.Membership.
func (w *World) HandOver(ctx context.Context, to string) error {
	_, err := w.change(ctx, monitors.Change{Node: to, Leads: true}, func(a *admin.Client) ([]admin.MemberInfo, error) {
		for _, n := range w.nodes { // the request may reach any node that becomes leader
			w.deps.Record.Record(history.Impairment{Name: n.name, Type: "requested transfer", CausesElection: true})
			defer w.deps.Record.Record(history.Impairment{Name: n.name, Type: "requested transfer", Ended: true, CausesElection: true})
		}
		return a.TransferLeadership(ctx, to)
	})
	return err
}

// unfinishedChanges returns the healed nodes with a pending promotion or replacement.
func (w *World) unfinishedChanges(healed []string) (names []string) {
	leader, err := w.node(w.Leader())
	if err != nil || !slices.Contains(healed, leader.name) {
		return nil
	}
	process := leader.current()
	if process == nil {
		return nil
	}
	members := process.Members()
	degraded := slices.ContainsFunc(members, func(m raftwire.Server) bool { return m.Voter && !slices.Contains(healed, m.Node) })
	for _, m := range members {
		if slices.Contains(healed, m.Node) && (m.Joining || m.ReplacesNode != "" && !degraded) {
			names = append(names, m.Node)
		}
	}
	return names
}

// Transfer implements fault.Membership. It calls the leader directly so that faults can be timed
// precisely around the transfer.
func (w *World) Transfer(ctx context.Context, to string) error {
	from := w.Leader()
	return w.ask(ctx, from, func(ctx context.Context, leader *nodes.Node) error {
		transfer := history.LeaderTransfer{OldLeader: from, NewLeader: to}
		w.deps.Record.Record(transfer)
		err := leader.TransferLeadership(ctx, to)
		transfer.Ended = true
		if err != nil && ctx.Err() == nil {
			transfer.Error = err.Error()
		}
		w.deps.Record.Record(transfer)
		return err
	})
}

// Snapshot tells a node to take a snapshot.
func (w *World) Snapshot(ctx context.Context, name string) error {
	return w.ask(ctx, name, func(ctx context.Context, n *nodes.Node) error {
		succeeded := w.deps.Monitors.SnapshotRequested(name)
		err := n.Snapshot(ctx)
		if err == nil || errors.Is(err, raftwire.ErrNothingToSnapshot) {
			succeeded()
		}
		return err
	})
}

// ask runs f in a separate goroutine, which may be terminated if the node crashes. It returns when f
// does or when ctx is canceled.
func (w *World) ask(ctx context.Context, name string, f func(context.Context, *nodes.Node) error) error {
	if name == "" {
		return errNoLeader
	}
	n, err := w.node(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	process, g := n.process, n.gate
	w.mu.Unlock()
	if process == nil {
		return errNoLeader
	}
	response := make(chan error, 1)
	go func() {
		g.Pass()
		err := f(ctx, process)
		g.Pass()
		response <- err
	}()
	select {
	case err := <-response:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
