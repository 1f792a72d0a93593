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
	"lockstep/transport/simnet"
)

// CopyDisk implements fault.Exchanges.
func (w *World) CopyDisk(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.node(name)
	if err == nil {
		n.copied = n.disk.CopyContents()
	}
	return err
}

// Exchange implements fault.Exchanges. It replaces the contents of a node's disk.
func (w *World) Exchange(name string, with fault.Contents) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.node(name)
	if err != nil {
		return err
	}
	if n.own == nil {
		own := n.disk.CopyContents()
		n.own = &own
	}
	switch with {
	case fault.ContentsOwn:
		n.insert(*n.own, history.DiskOriginal)
		n.own = nil
	case fault.ContentsNone:
		n.insert(disk.Contents{}, history.DiskEmpty)
	case fault.ContentsOld:
		n.insert(n.copied, history.DiskStaleCopy)
	default:
		return fmt.Errorf("world: no such contents: %v", with)
	}
	return nil
}

// insert replaces the contents of the node's disk with c. The caller holds world.mu.
func (n *node) insert(c disk.Contents, holds history.DiskContents) {
	n.disk.ReplaceContents(c)
	n.world.suspect(splitbrain.KindRivalCluster, n.id)
	if holds == history.DiskStaleCopy || holds == history.DiskClone || n.stolenKey {
		n.world.suspect(splitbrain.KindCopiedDisk, n.id)
	}
	n.oldCopy = holds == history.DiskStaleCopy
	n.foreign, n.audited = holds != history.DiskOriginal, auditFile{}
	n.world.deps.Monitors.Exchanged(n.name)
	n.world.deps.Record.Record(history.DiskSwap{Name: n.name, Contents: holds})
}

// Replace asks the leader to accept a node's new disk and make it a voter.
func (w *World) Replace(ctx context.Context, name string) error {
	n, err := w.node(name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	if n.own != nil {
		n.own = nil
		w.deps.Record.Record(history.DiskSwap{Name: name, Contents: history.DiskOriginal})
	}
	w.mu.Unlock()
	_, err = w.change(ctx, monitors.Change{Node: name, Role: monitors.RoleVoter}, func(a *admin.Client) ([]admin.MemberInfo, error) {
		if members, err := a.ReplaceMember(ctx, name); err != nil {
			return members, err
		}
		return a.PromoteMember(ctx, name)
	})
	return err
}

// Intrude starts a node that does not belong to the cluster.
func (w *World) Intrude(s fault.Intruder) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.node(s.Name)
	if err != nil {
		return err
	}
	n.id = s.Name
	n.members = s.Members
	w.moveToSite(n, s.Site)
	n.needsInit = s.CopyOf == "" && len(s.Members) > 0
	n.stolenKey = s.Lies
	holds, contents := history.DiskEmpty, disk.Contents{}
	if s.CopyOf != "" {
		original, err := w.node(s.CopyOf)
		if err != nil {
			return err
		}
		n.id = s.CopyOf
		holds = history.DiskClone
		contents = original.disk.CopyContents()
	}
	if s.Restored {
		contents, err = w.restoreAgain(n, s)
		if err != nil {
			return err
		}
		holds = history.DiskOriginal
	}
	if err := w.net.hosts[s.Name].setIdentity(simnet.AsNode(n.id)); err != nil {
		return err
	}
	if w.ownCluster(s) {
		holds = history.DiskOriginal
	}
	n.insert(contents, holds)
	n.start()
	return nil
}

// moveToSite partitions an intruder from all nodes, or reconnects it if site is nil. The caller holds world.mu.
func (w *World) moveToSite(intruder *node, site map[string]string) {
	intruder.site = site
	setLink := simnet.Links.Cut
	if site == nil {
		setLink = simnet.Links.Join
	}
	for _, n := range w.nodes {
		for _, links := range []simnet.Links{w.net.tcp, w.net.udp} {
			setLink(links, intruder.name, n.name)
			setLink(links, n.name, intruder.name)
		}
	}
}

// ownCluster reports whether an intruder's initial members are all intruders, in which case they may
// form a separate cluster.
func (w *World) ownCluster(s fault.Intruder) bool {
	for _, name := range s.Members {
		if n, err := w.node(name); err != nil || !n.intruder {
			return false
		}
	}
	return len(s.Members) > 0
}

// Expel kills an intruder process.
func (w *World) Expel(name string) error { return w.Crash(name, fault.UnsyncedKept) }

// Annex asks the leader of an intruder cluster to add one of this cluster's nodes.
func (w *World) Annex(ctx context.Context, intruder, name string) error {
	return w.ask(ctx, intruder, func(ctx context.Context, leader *nodes.Node) error {
		return leader.AddVoter(ctx, name, w.address(name))
	})
}
