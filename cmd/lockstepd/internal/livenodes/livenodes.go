//go:build unix

// Package livenodes finds cluster members that are still running. Restore and recover use it as a
// safety check before starting a new epoch.
package livenodes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/cmd/internal/version"
	"lockstep/nodes/peers"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/quictcp"
)

const probeTimeout = 5 * time.Second

// RunningNode describes a running node that has the cluster's data.
type RunningNode struct {
	// LastLogTerm and LastLogIndex are 0 if the node did not report them.
	LastLogTerm, LastLogIndex, Epoch uint64
	// HasChangedAddress is set if the node has changed its advertised address to one that its log does not have.
	HasChangedAddress bool
	// HasLeader is set if the node is following a leader or is the leader.
	HasLeader bool
	// RejectionReason is the error message if the node rejected the query.
	RejectionReason string
}

// Find probes the nodes in lists, which map node IDs to addresses, and returns the ones running with the
// cluster's data. Nodes that reject the probe are included, since they are evidently alive. command identifies
// the caller in the nodes' logs. credentials is not called if there are no addresses.
func Find(
	ctx context.Context, command, cluster string, credentials func() (*certs.Credentials, error), lists ...map[string]string,
) (map[string]RunningNode, error) {
	if !slices.ContainsFunc(lists, func(addresses map[string]string) bool { return len(addresses) > 0 }) {
		return make(map[string]RunningNode), nil
	}
	creds, err := credentials()
	if err != nil {
		return nil, err
	}
	network, err := quictcp.New(quictcp.DefaultConfig(transport.Auto), quictcp.Deps{Auth: authn.NewStatic(creds)})
	if err != nil {
		return nil, err
	}
	defer network.Close()
	return probeNodes(ctx, network, &lockstepv1.Hello{Cluster: cluster, FromNode: creds.Node, Agent: version.UserAgent(command)}, lists...),
		nil
}

func probeNodes(
	ctx context.Context, network transport.Network, hello *lockstepv1.Hello, lists ...map[string]string,
) map[string]RunningNode {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	liveNodes := make(map[string]RunningNode)
	type target struct{ node, address string }
	targets := make(map[target]bool)
	for _, addresses := range lists {
		for node, address := range addresses {
			targets[target{node, address}] = true
		}
	}
	for dest := range targets {
		wg.Go(func() {
			if found, isRunning := probeNode(ctx, network, hello, dest.node, dest.address); isRunning {
				mu.Lock()
				defer mu.Unlock()
				if known, isKnown := liveNodes[dest.node]; !isKnown || known.HasChangedAddress { // prefer the original to a copy
					liveNodes[dest.node] = found
				}
			}
		})
	}
	wg.Wait()
	return liveNodes
}

// probeNode probes one node by performing the peer handshake, which returns its epoch and last log entry.
// The handshake only requires a node certificate.
func probeNode(ctx context.Context, network transport.Network, from *lockstepv1.Hello, node, address string) (_ RunningNode,
	isRunning bool,
) {
	conn, err := network.Dial(ctx, address)
	if err != nil {
		return RunningNode{RejectionReason: err.Error()}, errors.Is(err, transport.ErrRejected) || errors.Is(err, transport.ErrBusy)
	}
	defer conn.Close("probe finished")
	if conn.Peer().Node != node {
		return RunningNode{}, false
	}
	welcome, err := peers.SendHello(ctx, conn, transport.PurposeHeartbeat, &lockstepv1.Hello{
		Kind: lockstepv1.Hello_KIND_PEER, Version: peers.ProtocolVersion, Cluster: from.GetCluster(), Agent: from.GetAgent(),
		FromNode: from.GetFromNode(), ToNode: node, Handshake: new(lockstepv1.PeerHandshake),
	})
	if err != nil {
		return RunningNode{RejectionReason: err.Error()}, true
	}
	handshake := welcome.GetHandshake()
	return RunningNode{
		LastLogTerm: handshake.GetLastTerm(), LastLogIndex: handshake.GetLastIndex(), Epoch: welcome.GetEpoch(),
		RejectionReason:   welcome.GetProblem().GetDetail(),
		HasChangedAddress: handshake.GetOldAddress() != "", HasLeader: handshake.GetLastIndex() > 0 && !handshake.GetQuorumUncertain(),
	}, welcome.GetCluster() == from.GetCluster() && welcome.GetClusterId() != ""
}
