package nodes

import (
	"context"
	"slices"
	"time"

	"lockstep/nodes/group/raftwire"
)

// This file handles nodes that start at a new address. DESIGN.md explains why that is safe.

const (
	// Before starting, a moved node probes its old address oldAddressProbeCount times, waiting
	// oldAddressProbeDelay before each attempt.
	oldAddressProbeCount = 3
	oldAddressProbeDelay = 500 * time.Millisecond
	voterProbeInterval   = time.Second
	addressRetryDelay    = 5 * time.Second
)

// checkNotDiskCopy returns ErrDiskDisabled if this node has a new address, but another instance is still
// running at the old one. The copy could otherwise join a member that cannot reach the original.
func (n *Node) checkNotDiskCopy() error {
	former := n.identity.Load().FormerAddress()
	if former == "" {
		return nil
	}
	n.deps.Logger.Info("node address changed; checking for an instance at the old address", "old", former, "new", n.cfg.Address)
	for range oldAddressProbeCount {
		<-n.deps.Clocks.Mono.After(oldAddressProbeDelay)
		if err := n.probeOldAddress(n.lifetimeCtx); err != nil {
			return err
		}
	}
	return nil
}

// probeOldAddress probes the node's former address. If another instance responds there, it disables this
// disk and returns ErrDiskDisabled.
func (n *Node) probeOldAddress(ctx context.Context) error {
	identityMgr := n.identity.Load()
	self, former := n.cfg.Node, identityMgr.FormerAddress()
	found := n.peers.ProbeNodes(ctx, map[string]string{self: former})[self]
	if found.GetClusterId() == identityMgr.ClusterID() && found.GetProcessId() != identityMgr.ProcessID(self) {
		return identityMgr.DisableCopiedDisk()
	}
	return nil
}

// confirmAdvertisedAddress runs the probes of a node whose log does not have its advertised
// address, until the node has joined or ctx is done. It returns ErrDiskDisabled if a moved node
// finds its original.
func (n *Node) confirmAdvertisedAddress(ctx context.Context, raft *raftwire.Raft) error {
	identityMgr := n.identity.Load()
	stored := make(map[string]string)
	for _, m := range raft.Members() {
		if m.IsVoter || m.Node == n.cfg.Node {
			stored[m.Node] = m.Address
		}
	}
	for {
		isMovePending := identityMgr.PendingOldAddress() != "" && !identityMgr.HasJoined()
		if isMovePending {
			if err := n.probeOldAddress(ctx); err != nil {
				return err
			}
		}
		if !identityMgr.MayDialPeers() {
			identityMgr.RecordAddressProbes(n.peers.ProbeNodesWithTimeout(ctx, stored, startupProbeTimeout))
		}
		if !isMovePending && identityMgr.MayDialPeers() {
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.deps.Clocks.Mono.After(voterProbeInterval):
		}
	}
}

// applyAddressChanges applies pending address changes. A member's address is only updated if it responds at
// the new address and no other process does at the old one. It reports whether all requests were handled.
func (n *Node) applyAddressChanges(ctx context.Context, raft *raftwire.Raft) (allApplied bool) {
	identityMgr := n.identity.Load()
	requested := identityMgr.PendingAddressChanges()
	if len(requested) == 0 {
		return true
	}
	n.membershipLock <- struct{}{}
	defer func() { <-n.membershipLock }()
	term := raft.Term() // another leader may change the members during the probes
	moved := slices.DeleteFunc(raft.Members(), func(m raftwire.Server) bool { return requested[m.Node] == "" })
	stored := make(map[string]string)
	for _, m := range moved {
		stored[m.Node] = m.Address
	}
	atOld, atNew := n.peers.ProbeNodes(ctx, stored), n.peers.ProbeNodes(ctx, requested)
	changeCtx, cancel := n.newTimeoutContext(configChangeTimeout)
	defer cancel()
	allApplied = true
	for _, m := range moved {
		found := atNew[m.Node]
		isOnlyProcess := atOld[m.Node] == nil || atOld[m.Node].GetProcessId() == found.GetProcessId()
		verified := isOnlyProcess && found.GetOldAddress() == m.Address && found.GetProcessId() == identityMgr.ProcessID(m.Node)
		m.Address = requested[m.Node]
		if !verified || raftwire.CheckAddress(m.Address) != nil || raft.Term() != term {
			allApplied = false
			continue
		}
		if err := raft.PutMember(changeCtx, m, raftwire.AnyMembersIndex); err != nil {
			n.deps.Logger.Info("failed to update member address; retrying", "peer", m.Node, "error", err)
			return false
		}
		n.deps.Logger.Info("updated member address", "peer", m.Node, "old", stored[m.Node], "new", m.Address)
	}
	return allApplied
}
