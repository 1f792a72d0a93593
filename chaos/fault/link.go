package fault

import (
	"time"

	"lockstep/chaos/random"
)

var linkFaultKinds = []Kind{
	{
		Name: "slow-link", Family: familyNetwork, RequiredCaps: CanImpairLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "every packet to and from a node is delayed",
		HealDescription: "latency returns to normal",
		params:          []paramDef{nodeParam, delayParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.members(), func(node string) { inj.impairLinksOf(node, LinkQuality{Latency: v.timeDelta}) })
		},
	},
	{
		Name: "slow-way", Family: familyNetwork, RequiredCaps: CanImpairLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "a node's outbound packets are delayed",
		HealDescription: "latency returns to normal",
		params:          []paramDef{nodeParam, delayParam},
		inject:          injectOutboundDelay,
	},
	{
		Name: "jitter", Family: familyNetwork, RequiredCaps: CanImpairLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "every packet in the system is delayed by a random time",
		HealDescription: "latency returns to normal",
		params:          []paramDef{delayParam},
		inject:          func(inj *Injection, v paramValues) error { return inj.impairAllLinks(LinkQuality{Jitter: v.timeDelta}) },
	},
	{
		Name: "loss", Family: familyNetwork, RequiredCaps: CanImpairLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "packets are lost on all links, and streams stall until a retransmission",
		HealDescription: "the loss rate returns to normal",
		params:          []paramDef{probabilityParam(500_000, 50_000), stallPerLossParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairAllLinks(LinkQuality{LossPPM: v.probabilityPPM, LossStall: v.stallPerLoss})
		},
	},
	{
		Name: "narrow-link", Family: familyNetwork, RequiredCaps: CanImpairLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeWaitersServed,
		Description:     "the links to and from a node are throttled",
		HealDescription: "bandwidth returns to normal",
		params:          []paramDef{nodeParam, bandwidthParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.members(), func(node string) {
				inj.impairLinksOf(node, LinkQuality{Bandwidth: v.byteLimit})
			})
		},
	},
	{
		Name: "drop-large-packets", Family: familyNetwork, RequiredCaps: CanDropLargePackets, MinDuration: time.Second,
		Guarantee:       guaranteeSurvivesOneFailure,
		Description:     "large packets to a node, or in both directions, are lost, while heartbeats still arrive",
		HealDescription: "packets of all sizes arrive",
		params:          []paramDef{nodeParam, maxPacketSizeParam(200, 1100, 600), inboundOnlyParam},
		inject:          injectDropLargePackets,
	},
	{
		Name: "lower-mtu", Family: familyNetwork, RequiredCaps: CanDropLargePackets | CanMangleDatagrams, MinDuration: time.Second,
		Guarantee:       guaranteeReachableViaOneNode,
		Description:     "the MTU of all links drops, as when a tunnel is enabled: TCP adapts, but larger datagrams are lost",
		HealDescription: "the MTU returns to normal",
		params:          []paramDef{maxPacketSizeParam(1280, 1400, 1372)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairAllLinks(LinkQuality{MaxPacketSize: v.byteLimit})
		},
	},
	{
		Name: "reset-streams", Family: familyNetwork, RequiredCaps: CanResetStreams, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "streams on all links are reset at random writes",
		HealDescription: "streams are no longer reset",
		params:          []paramDef{probabilityParam(200_000, 10_000)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairAllLinks(LinkQuality{ResetPPM: v.probabilityPPM})
		},
	},
	{
		Name: "stall-streams", Family: familyNetwork, RequiredCaps: CanResetStreams, MinDuration: 3 * time.Second, DoubleSelectionWeight: true,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "individual streams stall on all links, so that other streams and later connections overtake them",
		HealDescription: "streams no longer stall",
		params:          []paramDef{probabilityParam(300_000, 100_000), durationParam(20*time.Millisecond, 3*time.Second, 500*time.Millisecond)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairAllLinks(LinkQuality{StallPPM: v.probabilityPPM, MaxStall: v.timeDelta})
		},
	},
	{
		Name: "drop-connections", Family: familyNetwork, RequiredCaps: CanResetConns, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "connections between random pairs of processes break repeatedly",
		HealDescription: "connections no longer break",
		params:          []paramDef{intervalParam(5*time.Millisecond, 300*time.Millisecond), clientsOnlyParam},
		inject:          injectDropConnections,
	},
	{
		Name: "late-snapshots", Family: familyNetwork, RequiredCaps: CanDelayBulkData, MinDuration: time.Second, precondition: hasMultipleVoters,
		Guarantee:       guaranteeIdenticalReplicas,
		Description:     "snapshots sent to a node are randomly delayed, while other messages are unaffected",
		HealDescription: "new snapshots are no longer delayed",
		params:          []paramDef{followerParam, durationParam(10*time.Millisecond, time.Minute, 2*time.Second)},
		inject:          injectLateSnapshots,
	},
	{
		Name: "reorder", Family: familyNetwork, RequiredCaps: CanMangleDatagrams, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "datagrams are reordered on all links",
		HealDescription: "datagrams arrive in order",
		params:          []paramDef{probabilityParam(500_000, 100_000)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairAllLinks(LinkQuality{ReorderPPM: v.probabilityPPM})
		},
	},
	{
		Name: "duplicate", Family: familyNetwork, RequiredCaps: CanMangleDatagrams, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "datagrams arrive twice on all links",
		HealDescription: "datagrams arrive once",
		params:          []paramDef{probabilityParam(500_000, 100_000)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairAllLinks(LinkQuality{DuplicatePPM: v.probabilityPPM})
		},
	},
	{
		Name: "middlebox", Family: familyNetwork, RequiredCaps: CanDropIdleConns, MinDuration: time.Second,
		Guarantee:       guaranteeWaitersServed,
		Description:     "a middlebox in front of a node forgets TCP connections that are idle for a time, and silently drops their packets",
		HealDescription: "no more connections are forgotten",
		params:          []paramDef{nodeParam, durationParam(20*time.Millisecond, 2*time.Second, 500*time.Millisecond)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.members(),
				func(node string) { inj.impairLinksOf(node, LinkQuality{DropIdleAfter: v.timeDelta}) })
		},
	},
	{
		Name: "block-udp", Family: familyNetwork, RequiredCaps: CanBlockProtocol, MinDuration: 5 * time.Second,
		Guarantee:       guaranteeReachableViaOneNode,
		Description:     "a firewall drops all UDP packets, so that only the other transport works",
		HealDescription: "UDP passes again",
		inject:          func(inj *Injection, _ paramValues) error { return inj.impairAllLinks(LinkQuality{BlockUDP: true}) },
	},
	{
		Name: "block-tcp", Family: familyNetwork, RequiredCaps: CanBlockProtocol, MinDuration: 5 * time.Second,
		Guarantee:       guaranteeReachableViaOneNode,
		Description:     "a firewall drops all TCP packets, so that only the other transport works",
		HealDescription: "TCP passes again",
		inject:          func(inj *Injection, _ paramValues) error { return inj.impairAllLinks(LinkQuality{BlockTCP: true}) },
	},
}

func injectOutboundDelay(inj *Injection, v paramValues) error {
	return inj.applyToVictim(v.nodeSelector, inj.members(), func(node string) {
		for _, other := range inj.allProcesses() {
			inj.impairLink(node, other, LinkQuality{Latency: v.timeDelta})
		}
	})
}

func injectDropLargePackets(inj *Injection, v paramValues) error {
	return inj.applyToVictim(v.nodeSelector, inj.members(), func(node string) {
		for _, other := range inj.allProcesses() {
			inj.impairLink(other, node, LinkQuality{MaxPacketSize: v.byteLimit})
			if !v.inboundOnly {
				inj.impairLink(node, other, LinkQuality{MaxPacketSize: v.byteLimit})
			}
		}
	})
}

func injectLateSnapshots(inj *Injection, v paramValues) error {
	return inj.applyToVictim(v.nodeSelector, inj.members(), func(node string) {
		for _, other := range inj.members() {
			inj.impairLink(other, node, LinkQuality{MaxBulkDelay: v.timeDelta})
		}
	})
}

func injectDropConnections(inj *Injection, v paramValues) error {
	others := inj.allProcesses
	if v.clientsOnly {
		others = inj.clients
	}
	if len(inj.allProcesses()) < 2 || len(others()) == 0 {
		return errNoVictim
	}
	inj.runNowAndEvery(v.interval, func() {
		node, other := random.Pick(inj.rng, inj.members()...), random.Pick(inj.rng, others()...)
		if node != other {
			inj.resetConnections(node, other)
		}
	})
	return nil
}
