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
		inject: func(in *Injection, v paramValues) error {
			return in.crashSelectedNode(v.nodeSelector, v.unsyncedWrites)
		},
	},
	{
		Name: "crash-leader", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 100 * time.Millisecond, DoubleSelectionWeight: true,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "the leader crashes",
		HealDescription: "the node starts with the data on its disk",
		params:          []paramDef{unsyncedWritesParam},
		inject: func(in *Injection, v paramValues) error {
			return in.crashSelectedNode(selectorLeader, v.unsyncedWrites)
		},
	},
	{
		Name: "crash-majority", Family: familyProcess, RequiredCaps: CanCrash,
		MinDuration: 100 * time.Millisecond, precondition: hasMultipleNodes,
		Guarantee:       guaranteeDurability,
		Description:     "a majority of the voters crash simultaneously",
		HealDescription: "the nodes start with the data on their disks",
		params:          []paramDef{unsyncedWritesParam},
		inject:          func(in *Injection, v paramValues) error { return in.crashNodes(in.randomMajority(), v.unsyncedWrites) },
	},
	{
		Name: "crash-all", Family: familyProcess, RequiredCaps: CanCrash, MinDuration: 100 * time.Millisecond,
		Guarantee:       guaranteeDurability,
		Description:     "all nodes crash simultaneously",
		HealDescription: "the nodes start with the data on their disks",
		params:          []paramDef{unsyncedWritesParam},
		inject:          func(in *Injection, v paramValues) error { return in.crashNodes(in.runningNodes(), v.unsyncedWrites) },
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
		inject: func(in *Injection, v paramValues) error {
			return in.runDuringCatchUp(v.delayAfterRestart, func(node string) { in.crash(node, UnsyncedWritesKept) })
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
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.liveMembers(), func(node string) { in.stop(node) })
		},
	},
	{
		Name: "pause", Family: familyProcess, RequiredCaps: CanPause, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeStableLeader,
		Description:     "a node is frozen while incoming messages queue up",
		HealDescription: "the node resumes and receives the waiting messages",
		params:          []paramDef{nodeParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.liveMembers(), func(node string) { in.pause(node, PauseModeProcess) })
		},
	},
	{
		Name: "pause-leader", Family: familyProcess, RequiredCaps: CanPause, MinDuration: 50 * time.Millisecond, DoubleSelectionWeight: true,
		Guarantee:       guaranteeAckAfterQuorumCheck,
		Description:     "the leader is frozen and does not notice that another leader is elected",
		HealDescription: "the node resumes and still considers itself leader",
		inject: func(in *Injection, _ paramValues) error {
			return in.applyToVictim(selectorLeader, in.liveMembers(), func(node string) { in.pause(node, PauseModeProcess) })
		},
	},
	{
		Name: "pause-majority", Family: familyProcess, RequiredCaps: CanPause,
		MinDuration: 50 * time.Millisecond, precondition: hasMultipleNodes,
		Guarantee:       guaranteeNoEarlyExpiry,
		Description:     "a majority of the voters are frozen",
		HealDescription: "the nodes resume",
		inject: func(in *Injection, _ paramValues) error {
			return in.applyToAll(in.randomMajority(), func(name string) { in.pause(name, PauseModeProcess) })
		},
	},
	{
		Name: "stutter", Family: familyProcess, RequiredCaps: CanPause, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeNoEarlyExpiry,
		Description:     "a node has frequent short pauses, as on an overloaded machine",
		HealDescription: "the node runs without interruption",
		params:          []paramDef{nodeParam, pauseDurationParam, timeBetweenPausesParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.liveMembers(),
				func(node string) { in.pauseRepeatedly(node, v.pauseDuration, v.timeBetweenPauses) })
		},
	},
	{
		Name: "suspend", Family: familyProcess, RequiredCaps: CanPause | CanSuspendMachine, MinDuration: 50 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "a node's machine is suspended: its monotonic clock stops, and its other clocks continue",
		HealDescription: "the machine resumes",
		params:          []paramDef{nodeParam},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.liveMembers(), func(node string) { in.pause(node, PauseModeMachine) })
		},
	},
	{
		Name: "slow-engine", Family: familyProcess, RequiredCaps: CanPreemptThreads, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeLinearizable,
		Description:     "a node applies entries slowly, so its engine lags behind Raft",
		HealDescription: "the engine catches up",
		params:          []paramDef{nodeParam, durationParam(time.Millisecond, 5*time.Second, 100*time.Millisecond)},
		inject: func(in *Injection, v paramValues) error {
			return in.applyToVictim(v.nodeSelector, in.liveMembers(),
				func(node string) { in.preemptThreads(node, Preemption{ApplyDelay: v.timeDelta}) })
		},
	},
	{
		Name: "full-shares", Family: familyProcess, RequiredCaps: CanPreemptThreads, MinDuration: 500 * time.Millisecond,
		Guarantee:       guaranteeExactlyOnce,
		Description:     "other principals use up some of the resources that each node shares among its clients",
		HealDescription: "the resources are released",
		inject: func(in *Injection, _ paramValues) error {
			if len(in.liveMembers()) == 0 {
				return errNoVictim
			}
			for _, node := range in.liveMembers() {
				in.preemptThreads(node, Preemption{ExhaustedResources: uint8(1 + in.rng.IntN(math.MaxUint8))})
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
func (in *Injection) randomMajority() []string {
	voters := len(in.voters())
	return in.pickRandom(in.filterNodes(func(n NodeState) bool { return n.IsVoter && n.Running && !n.Paused }), voters/2+1)
}

func (in *Injection) crashSelectedNode(selector string, unsynced UnsyncedWrites) error {
	return in.applyToVictim(selector, in.liveMembers(), func(node string) { in.crash(node, unsynced) })
}

func (in *Injection) crashNodes(nodes []string, unsynced UnsyncedWrites) error {
	return in.applyToAll(nodes, func(node string) { in.crash(node, unsynced) })
}

// runDuringCatchUp crashes a follower, restarts it halfway through the fault, and calls do after delay.
func (in *Injection) runDuringCatchUp(delay time.Duration, do func(follower string)) error {
	return in.applyToVictim(selectorFollower, in.liveMembers(), func(node string) {
		in.crash(node, UnsyncedWritesKept)
		in.runAfter(in.duration/2, func() {
			in.restart(node)
			in.runAfter(delay, func() { do(node) })
		})
	})
}

// runningNodes returns the running nodes, including paused ones.
func (in *Injection) runningNodes() []string {
	return in.filterNodes(func(n NodeState) bool { return n.Running })
}

func injectCrashLoop(in *Injection, v paramValues) error {
	return in.applyToVictim(v.nodeSelector, in.liveMembers(), func(node string) {
		in.runAlternately(v.interval, func() { in.crash(node, v.unsyncedWrites) }, func() { in.restart(node) })
	})
}

func injectLeaderCrashInCatchUp(in *Injection, v paramValues) error {
	return in.runDuringCatchUp(v.delayAfterRestart, func(string) {
		if leader := in.target.Leader(); leader != "" {
			in.crash(leader, UnsyncedWritesKept)
		}
	})
}

type stopMode uint8

const (
	stopModeGraceful stopMode = 1
	stopModeCrash    stopMode = 2
)

var stopModeNames = []string{stopModeGraceful: "stop", stopModeCrash: "crash"}

func injectRollingRestart(in *Injection, v paramValues) error {
	nodes := in.pickRandom(in.members(), 1<<10)
	if len(nodes) == 0 {
		return errNoVictim
	}
	in.markAffected(nodes...)
	slot := in.duration / time.Duration(len(nodes))
	for i, node := range nodes {
		restart := func() {
			if v.stopMode == stopModeGraceful {
				in.stop(node)
			} else {
				in.crash(node, UnsyncedWritesKept)
			}
			in.runAfter(slot/2, func() { in.restart(node) })
		}
		if i == 0 {
			restart()
			continue
		}
		in.runAfter(slot*time.Duration(i), restart)
	}
	return nil
}

func (in *Injection) pauseRepeatedly(name string, pauseTime, runTime time.Duration) {
	in.pause(name, PauseModeProcess)
	in.runAfter(pauseTime, func() {
		in.resume(name)
		in.runAfter(runTime, func() { in.pauseRepeatedly(name, pauseTime, runTime) })
	})
}
