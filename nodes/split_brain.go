package nodes

import (
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/splitbrain"
)

// SplitBrain returns the diverged replicas, copied disks and rival clusters that this node has detected.
func (n *Node) SplitBrain() []splitbrain.Finding { return n.splitBrain.Findings() }

// compareReplicas periodically compares state digests with the other members until ctx is canceled. It
// runs on every member, so that operators can tell which replica is the outlier.
func (n *Node) compareReplicas(ctx context.Context, raft *raftwire.Raft) {
	pace := poller{node: n}
	for {
		pace.sleep(ctx, splitbrain.Interval, nil /* changed */)
		if ctx.Err() != nil {
			return
		}
		members, disks := raft.Members(), map[string]string{}
		for _, m := range members {
			disks[m.Node] = m.Disk
		}
		n.splitBrain.NextRound(n.digests(), disks)
		connected := n.peers.Stats().Connected
		for _, m := range members {
			if connected[m.Node] {
				n.compareWith(m.Node)
			}
		}
		n.probeOldCluster(ctx)
	}
}

// probeOldCluster reports a split brain if the cluster that this one was recovered from has a leader.
func (n *Node) probeOldCluster(ctx context.Context) {
	keeper := n.identity.Load()
	addresses := keeper.OldClusterAddresses(n.deps.Clocks.Wall())
	if len(addresses) == 0 {
		return
	}
	for node, intro := range n.peers.IntroductionsAt(ctx, addresses) {
		if intro.GetClusterId() != keeper.ClusterID() && !intro.GetQuorumUncertain() {
			n.splitBrain.Rival(node, intro)
		}
	}
}

func (n *Node) digests() *lockstepv1.Digests {
	all := &lockstepv1.Digests{Format: engine.DigestFormat}
	for _, d := range n.replica.Digests() {
		all.Digests = append(all.Digests, &lockstepv1.Digest{Index: d.Index, Sum: d.Sum})
	}
	return all
}

func (n *Node) compareWith(node string) {
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_Capabilities{Capabilities: &lockstepv1.CapabilitiesRequest{}}}
	n.asker.Ask(node, request, func(reply *lockstepv1.PeerReply) {
		if reply != nil {
			n.splitBrain.Responded(node, reply.GetCapabilities().GetDigests())
		}
	})
}
