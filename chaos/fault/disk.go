package fault

import "time"

var diskFaultKinds = []Kind{
	{
		Name: "slow-disk", Family: familyDisk, RequiredCaps: CanSlowDisk, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeSurvivesOneFailure,
		Description:     "a node's disk syncs are slow",
		HealDescription: "sync latency returns to normal",
		params:          []paramDef{nodeParam, delayParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairSelectedDisk(v.nodeSelector, DiskQuality{SyncDelay: v.timeDelta})
		},
	},
	{
		Name: "failing-disk", Family: familyDisk, RequiredCaps: CanFailDisk, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeHaltOnDiskError,
		Description:     "a node's disk syncs fail, so the node halts after each start",
		HealDescription: "syncs succeed, and the node is started",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairSelectedDisk(v.nodeSelector, DiskQuality{FailSyncs: true})
		},
	},
	{
		Name: "full-disk", Family: familyDisk, RequiredCaps: CanFillDisk, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeHaltOnDiskError,
		Description:     "a node's disk is full",
		HealDescription: "the disk has free space, and the node is started",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairSelectedDisk(v.nodeSelector, DiskQuality{NoSpace: true})
		},
	},
	{
		Name: "stalled-disk", Family: familyDisk, RequiredCaps: CanStallDisk, MinDuration: 200 * time.Millisecond,
		Guarantee:       guaranteeSurvivesOneFailure,
		Description:     "all disk I/O on a node hangs",
		HealDescription: "pending operations return if the process is still alive",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.impairSelectedDisk(v.nodeSelector, DiskQuality{StallIO: true})
		},
	},
	{
		Name: "lost-writes", Family: familyDisk, RequiredCaps: CanCrash | CanLoseUnsyncedWrites, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeDurability,
		Description:     "a node loses power and all unsynced writes",
		HealDescription: "the node starts with the synced data",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.crashSelectedNode(v.nodeSelector, UnsyncedWritesLost)
		},
	},
	{
		Name: "torn-writes", Family: familyDisk, RequiredCaps: CanCrash | CanLoseUnsyncedWrites, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeDurability,
		Description:     "a node loses power during a write, and its disk keeps parts of the unsynced writes",
		HealDescription: "the node starts with the data on its disk",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.crashSelectedNode(v.nodeSelector, UnsyncedWritesTorn)
		},
	},
	{
		Name: "power-cut", Family: familyDisk, RequiredCaps: CanCrash | CanLoseUnsyncedWrites, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeDurability,
		Description:     "all nodes lose power simultaneously and lose some or all of their unsynced writes",
		HealDescription: "the nodes start with the data on their disks",
		params:          []paramDef{tornWritesParam},
		inject:          injectPowerCut,
	},
	{
		Name: "rot", Family: familyDisk, RequiredCaps: CanCorruptDisk | CanCrash, MinDuration: 200 * time.Millisecond,
		DoubleSelectionWeight: true,
		WaitsForVictim:        true,
		precondition:          hasAtLeastThreeVoters,
		Guarantee:             guaranteeDurability,
		Description:           "a bit flips or a sector is zeroed in a node's synced data, and the node is restarted once",
		HealDescription:       "the node is shut down and replaced by a spare, if available",
		params:                []paramDef{nodeParam, logHeaderParam, zeroSectorParam},
		inject:                injectDiskCorruption,
	},
}

const familyDisk = "disk"

func (inj *Injection) impairSelectedDisk(selector string, q DiskQuality) error {
	return inj.applyToVictim(selector, inj.liveMembers(), func(node string) { inj.impairDisk(node, q) })
}

func injectPowerCut(inj *Injection, v paramValues) error {
	if v.tornWrites {
		return inj.crashNodes(inj.runningNodes(), UnsyncedWritesTorn)
	}
	return inj.crashNodes(inj.runningNodes(), UnsyncedWritesLost)
}

func injectDiskCorruption(inj *Injection, v paramValues) error {
	voters := inj.filterNodes(func(n NodeState) bool {
		return n.IsVoter && n.Running && !inj.injector.IsNodeLost(n.Name) && inj.injector.hasIntactDisk(n.Name)
	})
	node, err := inj.pickVictim(v.nodeSelector, voters)
	if err != nil {
		return err
	}
	if !inj.injector.keepsQuorumWithout(node, true /* losesDisk */) {
		return errNoVictim
	}
	inj.injector.corruptDisk(node, v.corruption)
	inj.runAfter(inj.duration/2, func() { inj.injector.restartCorruptedNode(node) })
	inj.healActions = append(inj.healActions, func() {
		inj.injector.retireNode(node)
		if inj.injector.capabilities.Has(CanChangeMembers) {
			inj.replaceWithSpare(node)
		}
	})
	return nil
}
