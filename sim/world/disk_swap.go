package world

import (
	"context"
	"fmt"

	"lockstep/chaos/fault"
	"lockstep/client/admin"
	"lockstep/linearizability/history"
	"lockstep/nodes"
	"lockstep/nodes/splitbrain"
	"lockstep/sim/disk"
	"lockstep/sim/monitors"
	"lockstep/sim/sandbox"
	"lockstep/transport/simnet"
)

// CopyDisk implements fault.IdentityControl.
func (w *World) CopyDisk(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.findNode(name)
	if err == nil {
		n.diskCopy = n.disk.CopyContents()
	}
	return err
}

// SwapDisk implements fault.IdentityControl. It replaces the contents of a node's disk.
func (w *World) SwapDisk(name string, with fault.DiskContents) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.findNode(name)
	if err != nil {
		return err
	}
	if n.originalDisk == nil {
		own := n.disk.CopyContents()
		n.originalDisk = &own
	}
	switch with {
	case fault.DiskOriginal:
		n.swapDiskContents(*n.originalDisk, history.DiskOriginal)
		n.originalDisk = nil
	case fault.DiskEmpty:
		n.swapDiskContents(disk.Contents{}, history.DiskEmpty)
	case fault.DiskOldCopy:
		n.swapDiskContents(n.diskCopy, history.DiskStaleCopy)
	case fault.DiskInitCopy, fault.DiskTornInitCopy:
		initCopy := n.initDiskCopy.Load()
		if initCopy == nil {
			return fmt.Errorf("world: %s has not created a cluster", name)
		}
		if with == fault.DiskTornInitCopy {
			initCopy.CopyStableStoreFrom(*n.originalDisk)
		}
		n.swapDiskContents(*initCopy, history.DiskStaleCopy)
	default:
		return fmt.Errorf("world: no such contents: %v", with)
	}
	return nil
}

// observeBootstrap is called just before a process writes the first log entry of a new cluster.
func (n *nodeMachine) observeBootstrap(sb *sandbox.Sandbox) {
	if sb.IsClosed() || n.isIntruder {
		return
	}
	n.initDiskCopy.Store(new(n.disk.CopyContents()))
	n.world.deps.Monitors.RecordBootstrap(n.name)
}

// swapDiskContents replaces the contents of the node's disk with c. The caller holds world.mu.
func (n *nodeMachine) swapDiskContents(c disk.Contents, diskKind history.DiskContents) {
	n.disk.ReplaceContents(c)
	n.world.expectSplitBrain(splitbrain.KindRivalCluster, n.id)
	if diskKind == history.DiskStaleCopy || diskKind == history.DiskClone || n.hasStolenKey {
		n.world.expectSplitBrain(splitbrain.KindCopiedDisk, n.id)
	}
	n.hasStaleDisk = diskKind == history.DiskStaleCopy
	n.hasSwappedDisk, n.auditProgress = diskKind != history.DiskOriginal, auditProgress{}
	n.world.deps.Monitors.RecordDiskSwap(n.name)
	n.world.deps.Recorder.Record(history.DiskSwap{Name: n.name, Contents: diskKind})
}

// AcceptNewDisk asks the leader to accept a node's new disk and make it a voter.
func (w *World) AcceptNewDisk(ctx context.Context, name string) error {
	n, err := w.findNode(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	if n.originalDisk != nil {
		n.originalDisk = nil
		w.deps.Recorder.Record(history.DiskSwap{Name: name, Contents: history.DiskOriginal})
	}
	w.mu.Unlock()
	_, err = w.requestMemberChange(ctx, monitors.MemberChange{Node: name, Role: monitors.RoleVoter},
		func(a *admin.Client) ([]admin.MemberInfo, error) {
			if members, err := a.ReplaceMember(ctx, name); err != nil {
				return members, err
			}
			return a.PromoteMember(ctx, name)
		})
	return err
}

// StartIntruder starts a node that does not belong to the cluster.
func (w *World) StartIntruder(s fault.Intruder) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.findNode(s.Name)
	if err != nil {
		return err
	}
	n.id = s.Name
	n.initialMembers = s.Members
	w.setIntruderClones(n, s.ClonesByNode)
	n.isInitRequested = s.ClonedNode == "" && len(s.Members) > 0
	n.hasStolenKey = s.ForgesMessages
	diskKind, contents := history.DiskEmpty, disk.Contents{}
	if s.ClonedNode != "" {
		original, err := w.findNode(s.ClonedNode)
		if err != nil {
			return err
		}
		n.id = s.ClonedNode
		diskKind = history.DiskClone
		contents = original.disk.CopyContents()
	}
	if s.FromRestore {
		contents, err = w.restoreForIntruder(n, s)
		if err != nil {
			return err
		}
		diskKind = history.DiskOriginal
	}
	if err := w.net.hostsByName[s.Name].setIdentity(simnet.NodeIdentity(n.id)); err != nil {
		return err
	}
	if w.formsSeparateCluster(s) {
		diskKind = history.DiskOriginal
	}
	n.swapDiskContents(contents, diskKind)
	n.startProcess()
	return nil
}

// setIntruderClones records the clones that an intruder belongs with and partitions it from all nodes,
// or reconnects it if clones is nil. The caller holds world.mu.
func (w *World) setIntruderClones(intruder *nodeMachine, clones map[string]string) {
	intruder.intruderClonesByNode = clones
	setLink := simnet.LinkFaults.CutLink
	if clones == nil {
		setLink = simnet.LinkFaults.RestoreLink
	}
	for _, n := range w.nodes {
		for _, links := range []simnet.LinkFaults{w.net.tcp, w.net.udp} {
			setLink(links, intruder.name, n.name)
			setLink(links, n.name, intruder.name)
		}
	}
}

// formsSeparateCluster reports whether an intruder's initial members are all intruders, in which case they may
// form a separate cluster.
func (w *World) formsSeparateCluster(s fault.Intruder) bool {
	for _, name := range s.Members {
		if n, err := w.findNode(name); err != nil || !n.isIntruder {
			return false
		}
	}
	return len(s.Members) > 0
}

// RemoveIntruder kills an intruder process.
func (w *World) RemoveIntruder(name string) error { return w.Crash(name, fault.UnsyncedWritesKept) }

// AddToRivalCluster asks the leader of an intruder cluster to add one of this cluster's nodes.
func (w *World) AddToRivalCluster(ctx context.Context, intruder, name string) error {
	return w.callOnNode(ctx, intruder, func(ctx context.Context, leader *nodes.Node) error {
		return leader.AddVoter(ctx, name, w.nodeAddress(name))
	})
}
