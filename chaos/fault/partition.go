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
		inject:      func(inj *Injection, v paramValues) error { return inj.isolateNode(v.nodeSelector, v.cutClientLinks) },
	},
	{
		Name: "isolate-leader", precondition: hasMultipleNodes, params: []paramDef{cutClientLinksParam},
		Guarantee:   guaranteeAckAfterQuorumCheck,
		Description: "the leader is partitioned from all other nodes, and optionally from clients",
		inject:      func(inj *Injection, v paramValues) error { return inj.isolateNode(selectorLeader, v.cutClientLinks) },
	},
	{
		Name: "one-way", precondition: hasMultipleNodes, params: []paramDef{nodeParam, directionParam(directionOutbound), cutClientLinksParam},
		Guarantee:   guaranteeLinearizable,
		Description: "a node can receive from the other nodes but not send to them, or the reverse",
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.members(),
				func(node string) { inj.cutOneWay(node, inj.peersToCut(v.cutClientLinks), v.direction) })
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
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.members(), func(node string) { inj.flapLinks(node, v.interval) })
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

func (inj *Injection) partitionGroups(groupA, groupB []string) {
	for _, a := range groupA {
		for _, b := range groupB {
			inj.cutBothWays(a, b)
		}
	}
}

// splitCluster partitions two groups of nodes. If cutClients is set, each client is placed on a random
// side.
func (inj *Injection) splitCluster(groupA, groupB []string, cutClients bool) {
	inj.partitionGroups(groupA, groupB)
	if !cutClients {
		return
	}
	for _, c := range inj.clients() {
		inj.partitionGroups([]string{c}, random.Pick(inj.rng, groupA, groupB))
	}
}

// peersToCut returns the processes on the other side of a single-node partition.
func (inj *Injection) peersToCut(cutClients bool) []string {
	if cutClients {
		return inj.allProcesses()
	}
	return inj.members()
}

func injectSplitPartition(inj *Injection, v paramValues) error {
	nodes := inj.pickRandom(inj.members(), 1<<10)
	if len(nodes) < 2 {
		return errNoVictim
	}
	half := (len(nodes) - inj.rng.IntN(2)) / 2
	half = max(half, 1)
	inj.markAffected(nodes[:half]...)
	inj.addParamDetail("%s | %s", formatProcessGroup(nodes[:half]), formatProcessGroup(nodes[half:]))
	inj.splitCluster(nodes[:half], nodes[half:], v.cutClientLinks)
	return nil
}

func (inj *Injection) isolateNode(selector string, cutClients bool) error {
	return inj.applyToVictim(selector, inj.members(), func(node string) { inj.partitionGroups([]string{node}, inj.peersToCut(cutClients)) })
}

type cutDirection uint8

const (
	directionOutbound cutDirection = 1
	directionInbound  cutDirection = 2
)

var cutDirectionNames = []string{directionOutbound: "mute", directionInbound: "deaf"}

func (inj *Injection) cutOneWay(name string, others []string, direction cutDirection) {
	for _, other := range others {
		if direction == directionOutbound {
			inj.cutLink(name, other)
		} else {
			inj.cutLink(other, name)
		}
	}
}

// injectLostCatchUpAcks makes the leader resend entries that the follower already has.
func injectLostCatchUpAcks(inj *Injection, v paramValues) error {
	follower, err := inj.pickVictim(selectorFollower, inj.liveMembers())
	if err != nil {
		return err
	}
	others := withoutName(inj.members(), follower)
	inj.partitionGroups([]string{follower}, others)
	inj.runAfter(inj.duration/2, func() {
		for _, other := range others {
			inj.restoreBothWays(follower, other)
		}
		isCut := false
		inj.runEvery(v.interval, func() {
			isCut = !isCut
			for _, other := range others {
				if isCut {
					inj.cutLink(follower, other)
				} else {
					inj.resetConnections(follower, other)
					inj.restoreLink(follower, other)
				}
			}
		})
	})
	return nil
}

func injectPartialPartition(inj *Injection, v paramValues) error {
	nodes := inj.members()
	if len(nodes) < 2 {
		return errNoVictim
	}
	for range v.nodePairCount {
		pair := inj.pickRandom(nodes, 2)
		inj.markAffected(pair...)
		inj.cutBothWays(pair[0], pair[1])
	}
	return nil
}

func injectBridgePartition(inj *Injection, v paramValues) error {
	nodes := inj.pickRandom(inj.members(), 1<<10)
	if len(nodes) < 3 {
		return errNoVictim
	}
	half := 1 + (len(nodes)-1)/2
	inj.markAffected(nodes[0])
	inj.addParamDetail("%s | %s | %s", formatProcessGroup(nodes[1:half]), nodes[0], formatProcessGroup(nodes[half:]))
	inj.splitCluster(nodes[1:half], nodes[half:], v.cutClientLinks)
	return nil
}

func injectRingPartition(inj *Injection, _ paramValues) error {
	nodes := inj.pickRandom(inj.members(), 1<<10)
	if len(nodes) < 4 {
		return errNoVictim
	}
	inj.addParamDetail("%s", formatProcessGroup(nodes))
	for i, a := range nodes {
		for j, b := range nodes {
			if gap := (j - i + len(nodes)) % len(nodes); gap != 1 && gap != len(nodes)-1 {
				inj.cutLink(a, b)
			}
		}
	}
	return nil
}

func (inj *Injection) flapLinks(name string, interval time.Duration) {
	inj.runAlternately(interval, func() { inj.partitionGroups([]string{name}, inj.members()) }, func() {
		for _, node := range inj.members() {
			inj.restoreBothWays(name, node)
		}
	})
}

func injectRollingPartition(inj *Injection, _ paramValues) error {
	nodes := inj.members()
	if len(nodes) < 2 {
		return errNoVictim
	}
	cutOrder := inj.pickRandom(nodes, random.Between(inj.rng, 1, len(nodes)))
	restoreOrder := inj.pickRandom(cutOrder, len(cutOrder))
	inj.markAffected(cutOrder...)
	// Disconnect the nodes during the first half of the fault and reconnect them during the second.
	step := inj.duration / time.Duration(2*len(cutOrder)+1)
	inj.partitionGroups(cutOrder[:1], inj.allProcesses())
	for i := 1; i < len(cutOrder); i++ {
		inj.runAfter(step*time.Duration(i), func() { inj.partitionGroups(cutOrder[i:i+1], inj.allProcesses()) })
	}
	inj.addParamDetail("%s, then %s", formatProcessGroup(cutOrder), formatProcessGroup(restoreOrder))
	stillCut := slices.Clone(cutOrder)
	for i, node := range restoreOrder {
		inj.runAfter(step*time.Duration(len(cutOrder)+1+i), func() {
			stillCut = withoutName(stillCut, node)
			for _, other := range inj.allProcesses() {
				if !slices.Contains(stillCut, other) {
					inj.restoreBothWays(node, other)
				}
			}
		})
	}
	return nil
}

func injectNetworkBlackout(inj *Injection, _ paramValues) error {
	processes := inj.allProcesses()
	if len(processes) < 2 {
		return errNoVictim
	}
	inj.markAffected(processes...)
	inj.partitionGroups(processes, processes)
	return nil
}
