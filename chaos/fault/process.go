package fault

import (
	"math"
	"time"

	"lockstep/chaos/planfield"
)

var processFaultKinds = []Kind{
	{
		Name: "crash", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeStableLeader,
		Description:     "a node crashes",
		HealDescription: "the node starts with the data on its disk",
		params:          []paramDef{nodeParam, unsyncedWritesParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.crashSelectedNode(v.nodeSelector, v.unsyncedWrites)
		},
	},
	{
		Name: "crash-leader", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 100 * time.Millisecond, DoubleSelectionWeight: true,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "the leader crashes",
		HealDescription: "the node starts with the data on its disk",
		params:          []paramDef{unsyncedWritesParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.crashSelectedNode(selectorLeader, v.unsyncedWrites)
		},
	},
	{
		Name: "crash-majority", Family: familyProcess, RequiredCaps: CanCrash,
		MinDuration: 100 * time.Millisecond, precondition: hasMultipleNodes,
		Guarantee:       guaranteeDurability,
		Description:     "a majority of the voters crash simultaneously",
		HealDescription: "the nodes start with the data on their disks",
		params:          []paramDef{unsyncedWritesParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.crashNodes(inj.randomMajority(), v.unsyncedWrites)
		},
	},
	{
		Name: "crash-all", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeDurability,
		Description:     "all nodes crash simultaneously",
		HealDescription: "the nodes start with the data on their disks",
		params:          []paramDef{unsyncedWritesParam},
		inject:          func(inj *Injection, v paramValues) error { return inj.crashNodes(inj.runningNodes(), v.unsyncedWrites) },
	},
	{
		Name: "crash-loop", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeDurability,
		Description:     "a node starts and crashes repeatedly",
		HealDescription: "the node stays up",
		params:          []paramDef{nodeParam, intervalParam(50*time.Millisecond, time.Second), unsyncedWritesParam},
		inject:          injectCrashLoop,
	},
	{
		Name: "crash-catching-up", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 2 * time.Second, precondition: hasMultipleNodes,
		Guarantee:       guaranteeIdenticalReplicas,
		Description:     "a node crashes, and crashes again while it catches up",
		HealDescription: "the node restarts",
		params:          []paramDef{delayAfterRestartParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.runDuringCatchUp(v.delayAfterRestart, func(node string) { inj.crash(node, UnsyncedWritesKept) })
		},
	},
	{
		Name: "crash-helper", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 2 * time.Second, precondition: hasMultipleNodes,
		Guarantee:       guaranteeIdenticalReplicas,
		Description:     "the leader crashes while a restarted node catches up from it",
		HealDescription: "the leader restarts",
		params:          []paramDef{delayAfterRestartParam},
		inject:          injectLeaderCrashInCatchUp,
	},
	{
		Name: "rolling-restart", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 2 * time.Second,
		Guarantee:       guaranteeTimelyShutdown,
		Description:     "all nodes restart one after the other, after a clean stop or a crash",
		HealDescription: "the nodes that are still down start",
		params:          []paramDef{stopModeParam},
		inject:          injectRollingRestart,
	},
	{
		Name: "stop", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeTimelyShutdown,
		Description:     "a node is stopped cleanly, as for an upgrade",
		HealDescription: "the node restarts",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.liveMembers(), func(node string) { inj.stop(node) })
		},
	},
	{
		Name: "pause", Family: familyProcess, RequiredCaps: CanPause, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeStableLeader,
		Description:     "a node is frozen while incoming messages queue up",
		HealDescription: "the node resumes and receives the waiting messages",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.liveMembers(), func(node string) { inj.pause(node, PauseModeProcess) })
		},
	},
	{
		Name: "pause-leader", Family: familyProcess, RequiredCaps: CanPause, MinDuration: 50 * time.Millisecond, DoubleSelectionWeight: true,
		Guarantee:       guaranteeAckAfterQuorumCheck,
		Description:     "the leader is frozen and does not notice that another leader is elected",
		HealDescription: "the node resumes and still considers itself leader",
		inject: func(inj *Injection, _ paramValues) error {
			return inj.applyToVictim(selectorLeader, inj.liveMembers(), func(node string) { inj.pause(node, PauseModeProcess) })
		},
	},
	{
		Name: "pause-majority", Family: familyProcess, RequiredCaps: CanPause,
		MinDuration: 50 * time.Millisecond, precondition: hasMultipleNodes,
		Guarantee:       guaranteeNoEarlyExpiry,
		Description:     "a majority of the voters are frozen",
		HealDescription: "the nodes resume",
		inject: func(inj *Injection, _ paramValues) error {
			return inj.applyToAll(inj.randomMajority(), func(name string) { inj.pause(name, PauseModeProcess) })
		},
	},
	{
		Name: "stutter", Family: familyProcess, RequiredCaps: CanPause, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeNoEarlyExpiry,
		Description:     "a node has frequent short pauses, as on an overloaded machine",
		HealDescription: "the node runs without interruption",
		params:          []paramDef{nodeParam, pauseDurationParam, timeBetweenPausesParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.liveMembers(),
				func(node string) { inj.pauseRepeatedly(node, v.pauseDuration, v.timeBetweenPauses) })
		},
	},
	{
		Name: "suspend", Family: familyProcess, RequiredCaps: CanPause | CanSuspendMachine, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "a node's machine is suspended: its monotonic clock stops, and its other clocks continue",
		HealDescription: "the machine resumes",
		params:          []paramDef{nodeParam},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.liveMembers(), func(node string) { inj.pause(node, PauseModeMachine) })
		},
	},
	{
		Name: "slow-engine", Family: familyProcess, RequiredCaps: CanPreemptThreads, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "a node applies entries slowly, so its engine lags behind Raft",
		HealDescription: "the engine catches up",
		params:          []paramDef{nodeParam, durationParam(time.Millisecond, 5*time.Second, 100*time.Millisecond)},
		inject: func(inj *Injection, v paramValues) error {
			return inj.applyToVictim(v.nodeSelector, inj.liveMembers(),
				func(node string) { inj.preemptThreads(node, Preemption{ApplyDelay: v.timeDelta}) })
		},
	},
	{
		Name: "full-shares", Family: familyProcess, RequiredCaps: CanPreemptThreads, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "other principals use up some of the resources that each node shares among its clients",
		HealDescription: "the resources are released",
		inject: func(inj *Injection, _ paramValues) error {
			if len(inj.liveMembers()) == 0 {
				return errNoVictim
			}
			for _, node := range inj.liveMembers() {
				inj.preemptThreads(node, Preemption{ExhaustedResources: uint8(1 + inj.rng.IntN(math.MaxUint8))})
			}
			return nil
		},
	},
}

const familyProcess = "process"

var unsyncedWritesNames = []string{UnsyncedWritesKept: "kept", UnsyncedWritesLost: "lost", UnsyncedWritesTorn: "torn"}

// String returns the name used in plans.
func (u UnsyncedWrites) String() string { return planfield.EnumName(u, unsyncedWritesNames) }

var pauseModeNames = []string{PauseModeProcess: "process", PauseModeMachine: "machine"}

// String returns the name of the pause mode.
func (p PauseMode) String() string { return planfield.EnumName(p, pauseModeNames) }

// randomMajority returns a random majority of the voters, or fewer if not enough are alive.
func (inj *Injection) randomMajority() []string {
	voters := len(inj.voters())
	return inj.pickRandom(inj.filterNodes(func(n NodeState) bool { return n.IsVoter && n.Running && !n.Paused }), voters/2+1)
}

func (inj *Injection) crashSelectedNode(selector string, unsynced UnsyncedWrites) error {
	return inj.applyToVictim(selector, inj.liveMembers(), func(node string) { inj.crash(node, unsynced) })
}

func (inj *Injection) crashNodes(nodes []string, unsynced UnsyncedWrites) error {
	return inj.applyToAll(nodes, func(node string) { inj.crash(node, unsynced) })
}

// runDuringCatchUp crashes a follower, restarts it halfway through the fault, and calls do after delay.
func (inj *Injection) runDuringCatchUp(delay time.Duration, do func(follower string)) error {
	return inj.applyToVictim(selectorFollower, inj.liveMembers(), func(node string) {
		inj.crash(node, UnsyncedWritesKept)
		inj.runAfter(inj.duration/2, func() {
			inj.restart(node)
			inj.runAfter(delay, func() { do(node) })
		})
	})
}

// runningNodes returns the running nodes, including paused ones.
func (inj *Injection) runningNodes() []string {
	return inj.filterNodes(func(n NodeState) bool { return n.Running })
}

func injectCrashLoop(inj *Injection, v paramValues) error {
	return inj.applyToVictim(v.nodeSelector, inj.liveMembers(), func(node string) {
		inj.runAlternately(v.interval, func() { inj.crash(node, v.unsyncedWrites) }, func() { inj.restart(node) })
	})
}

func injectLeaderCrashInCatchUp(inj *Injection, v paramValues) error {
	return inj.runDuringCatchUp(v.delayAfterRestart, func(string) {
		if leader := inj.target.Leader(); leader != "" {
			inj.crash(leader, UnsyncedWritesKept)
		}
	})
}

type stopMode uint8

const (
	stopModeGraceful stopMode = 1
	stopModeCrash    stopMode = 2
)

var stopModeNames = []string{stopModeGraceful: "stop", stopModeCrash: "crash"}

func injectRollingRestart(inj *Injection, v paramValues) error {
	nodes := inj.pickRandom(inj.members(), 1<<10)
	if len(nodes) == 0 {
		return errNoVictim
	}
	inj.markAffected(nodes...)
	slot := inj.duration / time.Duration(len(nodes))
	for i, node := range nodes {
		restart := func() {
			if v.stopMode == stopModeGraceful {
				inj.stop(node)
			} else {
				inj.crash(node, UnsyncedWritesKept)
			}
			inj.runAfter(slot/2, func() { inj.restart(node) })
		}
		if i == 0 {
			restart()
			continue
		}
		inj.runAfter(slot*time.Duration(i), restart)
	}
	return nil
}

func (inj *Injection) pauseRepeatedly(name string, pauseTime, runTime time.Duration) {
	inj.pause(name, PauseModeProcess)
	inj.runAfter(pauseTime, func() {
		inj.resume(name)
		inj.runAfter(runTime, func() { inj.pauseRepeatedly(name, pauseTime, runTime) })
	})
}
