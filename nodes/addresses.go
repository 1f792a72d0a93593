package nodes

import (
	"context"
	"slices"
	"time"

	"lockstep/nodes/group/raftwire"
)

// This file handles nodes that start at a new address. DESIGN.md explains why that is safe.

const (
	// Before starting, a moved node probes its old address originalProbes times, waiting
	// originalProbePause before each attempt.
	originalProbes     = 3
	originalProbePause = 500 * time.Millisecond
	// voterProbePause is how long a moved node waits between probes of the other voters.
	voterProbePause = time.Second
	// addressRetryPause is how long the leader waits before retrying a failed address update.
	addressRetryPause = 5 * time.Second
)

// checkNotCopy returns ErrOutdated if this node has a new address, but another instance is still
// running at the old one. The copy could otherwise join a member that cannot reach the original.
func (n *Node) checkNotCopy() error {
	former := n.identity.Load().FormerAddress()
	if former == "" {
		return nil
	}
	n.deps.Logger.Info("node address changed; checking for an instance at the old address", "old", former, "new", n.cfg.Address)
	for range originalProbes {
		<-n.deps.Clocks.Mono.After(originalProbePause)
		if err := n.probeOriginal(n.lifetime); err != nil {
			return err
		}
	}
	return nil
}

// probeOriginal probes the node's former address. If another instance responds there, it disables this
// disk and returns ErrOutdated.
func (n *Node) probeOriginal(ctx context.Context) error {
	keeper := n.identity.Load()
	self, former := n.cfg.Node, keeper.FormerAddress()
	found := n.peers.IntroductionsAt(ctx, map[string]string{self: former})[self]
	if found.GetClusterId() == keeper.ClusterID() && found.GetProcessId() != keeper.Process(self) {
		return keeper.MarkCopy()
	}
	return nil
}

// confirmAddress runs the probes of a node whose log does not have its advertised address, until the node
// has joined or ctx is done. It returns ErrOutdated if a moved node finds its original.
func (n *Node) confirmAddress(ctx context.Context, raft *raftwire.Raft) error {
	keeper := n.identity.Load()
	stored := make(map[string]string)
	for _, m := range raft.Members() {
		if m.Voter || m.Node == n.cfg.Node {
			stored[m.Node] = m.Address
		}
	}
	for {
		isMovePending := keeper.MovedFrom() != "" && !keeper.Ready()
		if isMovePending {
			if err := n.probeOriginal(ctx); err != nil {
				return err
			}
		}
		if !keeper.MayDialPeers() {
			keeper.RecordProbes(n.peers.IntroductionsWithin(ctx, stored, requiredProbeTimeout))
		}
		if !isMovePending && keeper.MayDialPeers() {
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.deps.Clocks.Mono.After(voterProbePause):
		}
	}
}

// storeAddresses applies pending address changes. A member's address is only updated if it responds at
// the new address and no other process does at the old one. It reports whether all requests were handled.
func (n *Node) storeAddresses(ctx context.Context, raft *raftwire.Raft) (done bool) {
	keeper := n.identity.Load()
	requested := keeper.RequestedAddresses()
	if len(requested) == 0 {
		return true
	}
	n.changing <- struct{}{}
	defer func() { <-n.changing }()
	term := raft.Term() // another leader may change the members during the probes
	moved := slices.DeleteFunc(raft.Members(), func(m raftwire.Server) bool { return requested[m.Node] == "" })
	stored := make(map[string]string)
	for _, m := range moved {
		stored[m.Node] = m.Address
	}
	atOld, atNew := n.peers.IntroductionsAt(ctx, stored), n.peers.IntroductionsAt(ctx, requested)
	changing, cancel := n.timeout(changeTimeout)
	defer cancel()
	done = true
	for _, m := range moved {
		found := atNew[m.Node]
		isOnlyProcess := atOld[m.Node] == nil || atOld[m.Node].GetProcessId() == found.GetProcessId()
		verified := isOnlyProcess && found.GetOldAddress() == m.Address && found.GetProcessId() == keeper.Process(m.Node)
		m.Address = requested[m.Node]
		if !verified || raftwire.CheckAddress(m.Address) != nil || raft.Term() != term {
			done = false
			continue
		}
		if err := raft.Put(changing, m); err != nil {
			n.deps.Logger.Info("failed to update member address; retrying", "peer", m.Node, "error", err)
			return false
		}
		n.deps.Logger.Info("updated member address", "peer", m.Node, "old", stored[m.Node], "new", m.Address)
	}
	return done
}
