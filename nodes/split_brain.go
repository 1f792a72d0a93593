package nodes

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/splitbrain"
)

// SplitBrainFindings returns the diverged replicas, copied disks and rival clusters that this node has detected.
func (n *Node) SplitBrainFindings() []splitbrain.Finding { return n.splitBrainMonitor.Findings() }

// runDigestComparisons periodically compares state digests with the other members until ctx is canceled. It
// runs on every member, so that operators can tell which replica is the outlier.
func (n *Node) runDigestComparisons(ctx context.Context, raft *raftwire.Raft) {
	pacer := backgroundLoopPacer{node: n}
	for {
		pacer.sleep(ctx, splitbrain.DetectionRoundInterval, nil /* changed */)
		if ctx.Err() != nil {
			return
		}
		members, disks := raft.Members(), map[string]string{}
		for _, m := range members {
			disks[m.Node] = m.DiskID
		}
		n.splitBrainMonitor.AdvanceRound(n.localDigests(), disks)
		connected := n.peers.Stats().ConnectedByNode
		for _, m := range members {
			if connected[m.Node] {
				n.compareDigestsWith(m.Node)
			}
		}
		n.probeOldCluster(ctx)
	}
}

// probeOldCluster reports a split brain if the cluster that this one was recovered from has a leader.
func (n *Node) probeOldCluster(ctx context.Context) {
	identityMgr := n.identity.Load()
	addresses := identityMgr.OldClusterAddresses(n.deps.Clocks.Wall())
	if len(addresses) == 0 {
		return
	}
	for node, handshake := range n.peers.ProbeNodes(ctx, addresses) {
		if handshake.GetClusterId() != identityMgr.ClusterID() && !handshake.GetQuorumUncertain() {
			n.splitBrainMonitor.RecordRivalCluster(node, handshake)
		}
	}
}

func (n *Node) localDigests() *lockstepv1.Digests {
	all := &lockstepv1.Digests{Format: engine.DigestFormat}
	for _, d := range n.replica.Digests() {
		all.Digests = append(all.Digests, &lockstepv1.Digest{Index: d.Index, Sum: d.Sum})
	}
	return all
}

func (n *Node) compareDigestsWith(node string) {
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Capabilities{Capabilities: &lockstepv1.CapabilitiesRequest{}}}
	n.peerRPC.SendRequest(node, request, func(reply *lockstepv1.PeerReply) {
		if reply != nil {
			n.splitBrainMonitor.RecordPeerDigests(node, reply.GetCapabilities().GetDigests())
		}
	})
}
