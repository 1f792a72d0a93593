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

var errNoLeader = errors.New("world: no leader")

// AddNonvoter implements fault.MembershipControl.
func (w *World) AddNonvoter(ctx context.Context, name string) error {
	return w.startAndAddMember(ctx, name, monitors.RoleReplica, func(a *admin.Client, address string) ([]admin.MemberInfo, error) {
		return a.AddReplica(ctx, name, address)
	})
}

// AddVoter implements fault.MembershipControl.
func (w *World) AddVoter(ctx context.Context, name string) error {
	return w.startAndAddMember(ctx, name, monitors.RoleVoter, func(a *admin.Client, address string) ([]admin.MemberInfo, error) {
		return a.AddMember(ctx, name, address)
	})
}

// ReplaceMember implements fault.MembershipControl.
func (w *World) ReplaceMember(ctx context.Context, old, name string) error {
	w.deps.Monitors.RecordRemovalRequest(old)
	return w.startAndAddMember(ctx, name, monitors.RoleVoter, func(a *admin.Client, address string) ([]admin.MemberInfo, error) {
		return a.ReplaceMemberWithNode(ctx, old, name, address)
	})
}

// startAndAddMember starts a node and asks the cluster to add it as a member with the given role.
func (w *World) startAndAddMember(
	ctx context.Context, name string, role monitors.MemberRole, request func(a *admin.Client, address string) ([]admin.MemberInfo, error),
) error {
	n, err := w.findNode(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	n.isUpgraded, n.runsOldVersion = true, false // always add upgraded nodes, since the cluster version may be raised at any time
	if n.process != nil {
		n.process.SetMaxClusterVersion(engine.MaxClusterVersion)
	}
	if n.sandbox == nil {
		n.startProcess()
	}
	address := cmp.Or(w.addressByMember[name], w.nodeAddress(name))
	w.mu.Unlock()
	_, err = w.requestMemberChange(ctx, monitors.MemberChange{Node: name, Role: role}, func(a *admin.Client) ([]admin.MemberInfo, error) {
		return request(a, address)
	})
	return err
}

// Promote implements fault.MembershipControl. It returns an error if the member has not become a voter yet.
func (w *World) Promote(ctx context.Context, name string) error {
	members, err := w.requestMemberChange(ctx, monitors.MemberChange{Node: name, Role: monitors.RoleVoter},
		func(a *admin.Client) ([]admin.MemberInfo, error) {
			return a.PromoteMember(ctx, name)
		})
	if err != nil {
		return err
	}
	return checkIsVoter(members, name)
}

// RemoveMember implements fault.MembershipControl.
func (w *World) RemoveMember(ctx context.Context, name string) error {
	return w.removeOrDemote(ctx, name, monitors.RoleNone,
		func(a *admin.Client) ([]admin.MemberInfo, error) { return a.RemoveMember(ctx, name) })
}

// Demote implements fault.MembershipControl.
func (w *World) Demote(ctx context.Context, name string) error {
	return w.removeOrDemote(ctx, name, monitors.RoleReplica,
		func(a *admin.Client) ([]admin.MemberInfo, error) { return a.DemoteMember(ctx, name) })
}

func (w *World) removeOrDemote(ctx context.Context, name string, role monitors.MemberRole, request memberRequestFunc) error {
	w.deps.Monitors.RecordRemovalRequest(name)
	w.nemesis.ReportEvent(fault.EventRemovingMember, "")
	// The request may take effect long after the fault and cause a leader change.
	w.deps.Recorder.Record(history.Impairment{Name: name, Type: "removal"})
	defer w.deps.Recorder.Record(history.Impairment{Name: name, Type: "removal", Ended: true})
	_, err := w.requestMemberChange(ctx, monitors.MemberChange{Node: name, Role: role}, request)
	return err
}

// hostAliasSeparator separates an alias prefix from the real host name.
const hostAliasSeparator = ".alias."

// SetAddress implements fault.MembershipControl.
func (w *World) SetAddress(ctx context.Context, name string) error {
	address := fmt.Sprint(w.lastProcessOrConnID.Add(1), hostAliasSeparator, w.nodeAddress(name))
	_, err := w.requestMemberChange(ctx, monitors.MemberChange{Node: name, Address: address},
		func(a *admin.Client) ([]admin.MemberInfo, error) {
			return a.SetMemberAddress(ctx, name, address)
		})
	return err
}

// TransferViaAdminAPI implements fault.MembershipControl.
func (w *World) TransferViaAdminAPI(ctx context.Context, to string) error {
	_, err := w.requestMemberChange(ctx, monitors.MemberChange{Node: to, IsLeaderTransfer: true},
		func(a *admin.Client) ([]admin.MemberInfo, error) {
			for _, n := range w.nodes { // the request may reach any node that becomes leader
				w.deps.Recorder.Record(history.Impairment{Name: n.name, Type: "requested transfer", CausesElection: true})
				defer w.deps.Recorder.Record(history.Impairment{Name: n.name, Type: "requested transfer", Ended: true, CausesElection: true})
			}
			return a.TransferLeadership(ctx, to)
		})
	return err
}

func (w *World) nodesWithPendingChange(healed []string) (names []string) {
	leader, err := w.findNode(w.Leader())
	if err != nil || !slices.Contains(healed, leader.name) {
		return nil
	}
	process := leader.currentProcess()
	if process == nil {
		return nil
	}
	members := process.Members()
	degraded := slices.ContainsFunc(members, func(m raftwire.Server) bool { return m.IsVoter && !slices.Contains(healed, m.Node) })
	for _, m := range members {
		if slices.Contains(healed, m.Node) && (m.IsJoining || m.ReplacesNode != "" && !degraded) {
			names = append(names, m.Node)
		}
	}
	return names
}

// TransferLeadership implements fault.MembershipControl. It calls the leader directly so that faults can be timed
// precisely around the transfer.
func (w *World) TransferLeadership(ctx context.Context, to string) error {
	from := w.Leader()
	return w.callOnNode(ctx, from, func(ctx context.Context, leader *nodes.Node) error {
		transfer := history.LeaderTransfer{OldLeader: from, NewLeader: to}
		w.deps.Recorder.Record(transfer)
		err := leader.TransferLeadership(ctx, to)
		transfer.Ended = true
		if err != nil && ctx.Err() == nil {
			transfer.Error = err.Error()
		}
		w.deps.Recorder.Record(transfer)
		return err
	})
}

// Snapshot tells a node to take a snapshot.
func (w *World) Snapshot(ctx context.Context, name string) error {
	return w.callOnNode(ctx, name, func(ctx context.Context, n *nodes.Node) error {
		onSuccess := w.deps.Monitors.RecordSnapshotRequest(name)
		err := n.Snapshot(ctx)
		if err == nil || errors.Is(err, raftwire.ErrNothingToSnapshot) {
			onSuccess()
		}
		return err
	})
}

// callOnNode runs f in a separate goroutine, which may be terminated if the node crashes. It returns when f
// does or when ctx is canceled.
func (w *World) callOnNode(ctx context.Context, name string, f func(context.Context, *nodes.Node) error) error {
	if name == "" {
		return errNoLeader
	}
	n, err := w.findNode(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	process, sb := n.process, n.sandbox
	w.mu.Unlock()
	if process == nil {
		return errNoLeader
	}
	response := make(chan error, 1)
	go func() {
		sb.WaitIfPaused()
		err := f(ctx, process)
		sb.WaitIfPaused()
		response <- err
	}()
	select {
	case err := <-response:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
