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

// timeout limits how long Find waits for responses.
const timeout = 5 * time.Second

// Node describes a running node that has the cluster's data.
type Node struct {
	// Term and Index identify the node's last log entry. Both are 0 if it did not report them.
	Term, Index, Epoch uint64
	// HasMoved is set if the node has changed its advertised address to one that its log does not have.
	HasMoved bool
	// HasLeader is set if the node is following a leader or is the leader.
	HasLeader bool
	// Rejects is the error message if the node rejected the query.
	Rejects string
}

// Find probes the nodes in lists, which map node IDs to addresses, and returns the ones running with the
// cluster's data. Nodes that reject the probe are included, since they are evidently alive. command identifies
// the caller in the nodes' logs. credentials is not called if there are no addresses.
func Find(
	ctx context.Context, command, cluster string, credentials func() (*certs.Credentials, error), lists ...map[string]string,
) (map[string]Node, error) {
	if !slices.ContainsFunc(lists, func(addresses map[string]string) bool { return len(addresses) > 0 }) {
		return make(map[string]Node), nil
	}
	own, err := credentials()
	if err != nil {
		return nil, err
	}
	network, err := quictcp.New(quictcp.DefaultConfig(transport.Auto), quictcp.Deps{Auth: authn.NewStatic(own)})
	if err != nil {
		return nil, err
	}
	defer network.Close()
	return ask(ctx, network, &lockstepv1.Hello{Cluster: cluster, FromNode: own.Node, Agent: version.Agent(command)}, lists...), nil
}

func ask(ctx context.Context, network transport.Network, hello *lockstepv1.Hello, lists ...map[string]string) map[string]Node {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	run := make(map[string]Node)
	type target struct{ node, address string }
	targets := make(map[target]bool)
	for _, addresses := range lists {
		for node, address := range addresses {
			targets[target{node, address}] = true
		}
	}
	for to := range targets {
		wg.Go(func() {
			if found, runs := call(ctx, network, hello, to.node, to.address); runs {
				mu.Lock()
				defer mu.Unlock()
				if known, isKnown := run[to.node]; !isKnown || known.HasMoved { // prefer the original to a copy
					run[to.node] = found
				}
			}
		})
	}
	wg.Wait()
	return run
}

// call probes one node by performing the peer handshake, which returns its epoch and last log entry.
// The handshake only requires a node certificate.
func call(ctx context.Context, network transport.Network, from *lockstepv1.Hello, node, address string) (_ Node, runs bool) {
	conn, err := network.Dial(ctx, address)
	if err != nil {
		return Node{Rejects: err.Error()}, errors.Is(err, transport.ErrRejected) || errors.Is(err, transport.ErrBusy)
	}
	defer conn.Close("probe finished")
	if conn.Peer().Node != node {
		return Node{}, false
	}
	welcome, err := peers.SendHello(ctx, conn, transport.PurposeHeartbeat, &lockstepv1.Hello{
		Kind: lockstepv1.Hello_KIND_PEER, Version: peers.ProtocolVersion, Cluster: from.GetCluster(), Agent: from.GetAgent(),
		FromNode: from.GetFromNode(), ToNode: node, Handshake: new(lockstepv1.PeerHandshake),
	})
	if err != nil {
		return Node{Rejects: err.Error()}, true
	}
	said := welcome.GetHandshake()
	return Node{
		Term: said.GetLastTerm(), Index: said.GetLastIndex(), Epoch: welcome.GetEpoch(), Rejects: welcome.GetProblem().GetDetail(),
		HasMoved: said.GetOldAddress() != "", HasLeader: said.GetLastIndex() > 0 && !said.GetQuorumUncertain(),
	}, welcome.GetCluster() == from.GetCluster() && welcome.GetClusterId() != ""
}
