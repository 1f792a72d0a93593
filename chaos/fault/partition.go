package fault

import (
	"slices"
	"time"

	"lockstep/chaos/random"
)

// Partition topologies. partitionFaultKinds fills in the common fields.
var partitionShapes = []Kind{
	{
		Name: "split", precondition: hasMultipleNodes, params: []paramDef{cutClientLinksParam}, inject: injectSplitPartition,
		Guarantee:   guaranteeLinearizable,
		Description: "the nodes are divided into two halves that cannot reach each other",
	},
	{
		Name: "isolate", precondition: hasMultipleNodes, params: []paramDef{nodeParam, cutClientLinksParam},
		Guarantee:   guaranteeStableLeader,
		Description: "a node is partitioned from all other nodes",
		inject:      func(in *Injection, v paramValues) error { return in.isolateNode(v.nodeSelector, v.cutClientLinks) },
	},
	{
		Name: "isolate-leader", precondition: hasMultipleNodes, params: []paramDef{cutClientLinksParam},
		Guarantee:   guaranteeAckAfterQuorumCheck,
		Description: "the leader is partitioned from all other nodes, and optionally from clients",
		inject:      func(in *Injection, v paramValues) error { return in.isolateNode(selectorLeader, v.cutClientLinks) },
	},
	{
		Name: "one-way", precondition: hasMultipleNodes, params: []paramDef{nodeParam, directionParam(directionOutbound), cutClientLinksParam},
		Guarantee:   guaranteeLinearizable,
		Description: "a node can receive from the other nodes but not send to them, or the reverse",
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.members(),
				func(node string) { in.cutOneWay(node, in.peersToCut(v.cutClientLinks), v.direction) })
		},
	},
	{
		Name: "partial", precondition: hasMultipleNodes, params: []paramDef{nodePairCountParam}, inject: injectPartialPartition,
		Guarantee:   guaranteeLinearizable,
		Description: "random pairs of nodes cannot reach each other",
	},
	{
		Name: "bridge", precondition: hasMultipleNodes, params: []paramDef{cutClientLinksParam}, inject: injectBridgePartition,
		Guarantee:   guaranteeLinearizable,
		Description: "two halves of the cluster reach each other only through one node that belongs to both",
	},
	{
		Name: "mute-catching-up", RequiredCaps: CanResetConns, MinDuration: 2 * time.Second, precondition: hasMultipleNodes,
		Guarantee:   guaranteeIdenticalReplicas,
		Description: "a node catches up after a partition, but its responses are repeatedly lost",
		params:      []paramDef{intervalParam(5*time.Millisecond, 100*time.Millisecond)}, inject: injectLostCatchUpAcks,
	},
	{
		Name: "ring", precondition: hasAtLeastFourNodes, inject: injectRingPartition,
		Guarantee:   guaranteeLinearizable,
		Description: "each node reaches only its two neighbors in a ring",
	},
	{
		Name: "flap", MinDuration: 500 * time.Millisecond, precondition: hasMultipleNodes,
		params:      []paramDef{nodeParam, intervalParam(5*time.Millisecond, 500*time.Millisecond)},
		Guarantee:   guaranteeStableLeader,
		Description: "the links between a node and all others are cut and restored repeatedly",
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.members(), func(node string) { in.flapLinks(node, v.interval) })
		},
	},
	{
		Name: "swizzle", MinDuration: time.Second, precondition: hasMultipleNodes, inject: injectRollingPartition,
		Guarantee:   guaranteeLinearizable,
		Description: "nodes are disconnected one by one and reconnected in random order",
	},
	{
		Name: "blackout", inject: injectNetworkBlackout,
		Guarantee:   guaranteeWaitersServed,
		Description: "no process can reach any other",
	},
}

// partitionFaultKinds returns one kind per shape, so that shapes are generated and counted separately.
func partitionFaultKinds() (kinds []Kind) {
	for _, k := range partitionShapes {
		k.Name = "partition shape=" + k.Name
		k.Family = familyNetwork
		k.HealDescription = "the links work again"
		k.RequiredCaps, k.MinDuration = k.RequiredCaps|CanCutLinks, max(k.MinDuration, 200*time.Millisecond)
		kinds = append(kinds, k)
	}
	return kinds
}

const familyNetwork = "network"

func hasMultipleNodes(c ClusterSpec) bool    { return len(c.Voters)+len(c.Nonvoters) > 1 }
func hasAtLeastFourNodes(c ClusterSpec) bool { return len(c.Voters)+len(c.Nonvoters) >= 4 }

func (in *Injection) partitionGroups(groupA, groupB []string) {
	for _, a := range groupA {
		for _, b := range groupB {
			in.cutBothWays(a, b)
		}
	}
}

// splitCluster partitions two groups of nodes. If cutClients is set, each client is placed on a random
// side.
func (in *Injection) splitCluster(groupA, groupB []string, cutClients bool) {
	in.partitionGroups(groupA, groupB)
	if !cutClients {
		return
	}
	for _, c := range in.clients() {
		in.partitionGroups([]string{c}, random.Pick(in.rng, groupA, groupB))
	}
}

// peersToCut returns the processes on the other side of a single-node partition.
func (in *Injection) peersToCut(cutClients bool) []string {
	if cutClients {
		return in.allProcesses()
	}
	return in.members()
}

func injectSplitPartition(in *Injection, v paramValues) error {
	nodes := in.pickRandom(in.members(), 1<<10)
	if len(nodes) < 2 {
		return errNoVictim
	}
	half := (len(nodes) - in.rng.IntN(2)) / 2
	half = max(half, 1)
	in.markAffected(nodes[:half]...)
	in.addParamDetail("%s | %s", formatProcessGroup(nodes[:half]), formatProcessGroup(nodes[half:]))
	in.splitCluster(nodes[:half], nodes[half:], v.cutClientLinks)
	return nil
}

func (in *Injection) isolateNode(selector string, cutClients bool) error {
	return in.applyToVictim(selector, in.members(), func(node string) { in.partitionGroups([]string{node}, in.peersToCut(cutClients)) })
}

type cutDirection uint8

const (
	directionOutbound cutDirection = 1
	directionInbound  cutDirection = 2
)

var cutDirectionNames = []string{directionOutbound: "mute", directionInbound: "deaf"}

func (in *Injection) cutOneWay(name string, others []string, direction cutDirection) {
	for _, other := range others {
		if direction == directionOutbound {
			in.cutLink(name, other)
		} else {
			in.cutLink(other, name)
		}
	}
}

// injectLostCatchUpAcks makes the leader resend entries that the follower already has.
func injectLostCatchUpAcks(in *Injection, v paramValues) error {
	follower, err := in.pickVictim(selectorFollower, in.liveMembers())
	if err != nil {
		return err
	}
	others := withoutName(in.members(), follower)
	in.partitionGroups([]string{follower}, others)
	in.runAfter(in.duration/2, func() {
		for _, other := range others {
			in.restoreBothWays(follower, other)
		}
		isCut := false
		in.runEvery(v.interval, func() {
			isCut = !isCut
			for _, other := range others {
				if isCut {
					in.cutLink(follower, other)
				} else {
					in.resetConnections(follower, other)
					in.restoreLink(follower, other)
				}
			}
		})
	})
	return nil
}

func injectPartialPartition(in *Injection, v paramValues) error {
	nodes := in.members()
	if len(nodes) < 2 {
		return errNoVictim
	}
	for range v.nodePairCount {
		pair := in.pickRandom(nodes, 2)
		in.markAffected(pair...)
		in.cutBothWays(pair[0], pair[1])
	}
	return nil
}

func injectBridgePartition(in *Injection, v paramValues) error {
	nodes := in.pickRandom(in.members(), 1<<10)
	if len(nodes) < 3 {
		return errNoVictim
	}
	half := 1 + (len(nodes)-1)/2
	in.markAffected(nodes[0])
	in.addParamDetail("%s | %s | %s", formatProcessGroup(nodes[1:half]), nodes[0], formatProcessGroup(nodes[half:]))
	in.splitCluster(nodes[1:half], nodes[half:], v.cutClientLinks)
	return nil
}

func injectRingPartition(in *Injection, _ paramValues) error {
	nodes := in.pickRandom(in.members(), 1<<10)
	if len(nodes) < 4 {
		return errNoVictim
	}
	in.addParamDetail("%s", formatProcessGroup(nodes))
	for i, a := range nodes {
		for j, b := range nodes {
			if gap := (j - i + len(nodes)) % len(nodes); gap != 1 && gap != len(nodes)-1 {
				in.cutLink(a, b)
			}
		}
	}
	return nil
}

func (in *Injection) flapLinks(name string, interval time.Duration) {
	in.runAlternately(interval, func() { in.partitionGroups([]string{name}, in.members()) }, func() {
		for _, node := range in.members() {
			in.restoreBothWays(name, node)
		}
	})
}

func injectRollingPartition(in *Injection, _ paramValues) error {
	nodes := in.members()
	if len(nodes) < 2 {
		return errNoVictim
	}
	cutOrder := in.pickRandom(nodes, random.Between(in.rng, 1, len(nodes)))
	restoreOrder := in.pickRandom(cutOrder, len(cutOrder))
	in.markAffected(cutOrder...)
	// Disconnect the nodes during the first half of the fault and reconnect them during the second.
	step := in.duration / time.Duration(2*len(cutOrder)+1)
	in.partitionGroups(cutOrder[:1], in.allProcesses())
	for i := 1; i < len(cutOrder); i++ {
		in.runAfter(step*time.Duration(i), func() { in.partitionGroups(cutOrder[i:i+1], in.allProcesses()) })
	}
	in.addParamDetail("%s, then %s", formatProcessGroup(cutOrder), formatProcessGroup(restoreOrder))
	stillCut := slices.Clone(cutOrder)
	for i, node := range restoreOrder {
		in.runAfter(step*time.Duration(len(cutOrder)+1+i), func() {
			stillCut = withoutName(stillCut, node)
			for _, other := range in.allProcesses() {
				if !slices.Contains(stillCut, other) {
					in.restoreBothWays(node, other)
				}
			}
		})
	}
	return nil
}

func injectNetworkBlackout(in *Injection, _ paramValues) error {
	processes := in.allProcesses()
	if len(processes) < 2 {
		return errNoVictim
	}
	in.markAffected(processes...)
	in.partitionGroups(processes, processes)
	return nil
}
