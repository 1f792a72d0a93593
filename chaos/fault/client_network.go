package fault

import "time"

var clientNetworkFaultKinds = []Kind{
	{
		Name: "client-without-leader", Family: familyNetwork, RequiredCaps: CanCutLinks,
		MinDuration: 200 * time.Millisecond, DoubleSelectionWeight: true,
		Guarantee:       guaranteeReachableViaOneNode,
		Description:     "a client can reach every node except the leader",
		HealDescription: "the client can reach that node again",
		params:          []paramDef{clientParam},
		inject:          injectClientWithoutLeader,
	},
	{
		Name: "client-cut-off", Family: familyNetwork, RequiredCaps: CanCutLinks,
		MinDuration: 200 * time.Millisecond, DurationClass: DurationClassNearTTL,
		Guarantee:       guaranteeExclusion,
		Description:     "a client cannot reach any node",
		HealDescription: "the client can reach the nodes again",
		params:          []paramDef{clientParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.clients(), func(name string) { inj.partitionGroups([]string{name}, inj.members()) })
		},
	},
	{
		Name: "client-one-node", Family: familyNetwork, RequiredCaps: CanCutLinks,
		MinDuration: 200 * time.Millisecond, precondition: hasMultipleNodes,
		Guarantee:       guaranteeReachableViaOneNode,
		Description:     "a client can reach only one node",
		HealDescription: "the client can reach all nodes again",
		params:          []paramDef{clientParam, followerParam},
		inject:          injectClientReachesOneNode,
	},
	{
		Name: "client-one-way", Family: familyNetwork, RequiredCaps: CanCutLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "a client can send to the nodes but not receive from them, or the reverse",
		HealDescription: "both directions work again",
		params:          []paramDef{clientParam, directionParam(directionInbound)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.clients(), func(client string) { inj.cutOneWay(client, inj.members(), v.direction) })
		},
	},
	{
		Name: "clients-cut-off", Family: familyNetwork, RequiredCaps: CanCutLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "all clients are partitioned from the cluster",
		HealDescription: "the clients can reach the nodes again",
		inject: func(inj *Injection, _ paramValues) error {
			return inj.applyToAll(inj.clients(), func(client string) { inj.partitionGroups([]string{client}, inj.members()) })
		},
	},
	{
		Name: "client-flap", Family: familyNetwork, RequiredCaps: CanCutLinks, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "the links between a client and all nodes are cut and restored repeatedly",
		HealDescription: "the links stay up",
		params:          []paramDef{clientParam, intervalParam(20*time.Millisecond, 500*time.Millisecond)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.clients(), func(name string) { inj.flapLinks(name, v.interval) })
		},
	},
	{
		Name: "slow-client", Family: familyNetwork, RequiredCaps: CanImpairLinks, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeExclusion,
		Description:     "every packet to and from a client is delayed",
		HealDescription: "latency returns to normal",
		params:          []paramDef{clientParam, delayParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.clientSelector, inj.clients(),
				func(client string) { inj.impairLinksOf(client, LinkQuality{Latency: v.timeDelta}) })
		},
	},
}

func injectClientWithoutLeader(inj *Injection, v paramValues) error {
	client, err := inj.pickVictim(v.clientSelector, inj.clients())
	if err != nil {
		return err
	}
	return inj.applyToVictim(selectorLeader, inj.members(), func(leader string) { inj.cutBothWays(client, leader) })
}

func injectClientReachesOneNode(inj *Injection, v paramValues) error {
	client, err := inj.pickVictim(v.clientSelector, inj.clients())
	if err != nil {
		return err
	}
	return inj.applyToVictim(v.nodeSelector, inj.members(),
		func(node string) { inj.partitionGroups([]string{client}, withoutName(inj.members(), node)) })
}
