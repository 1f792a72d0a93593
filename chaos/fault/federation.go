package fault

import (
	"context"
	"slices"
	"time"

	"lockstep/chaos/planfield"
)

// federationFaultKinds lists the faults that move ranges between clusters or destroy a cluster's data.
var federationFaultKinds = []Kind{{
	Name: "move", Family: familyMembership, RequiredCaps: CanFederate, precondition: isFederated,
	Guarantee:       guaranteeHeldLocksNeverMove,
	Description:     "a range is moved to the cluster",
	HealDescription: "the range stays there",
	params:          rangeMoveParams,
	inject:          func(inj *Injection, v paramValues) error { return inj.startRangeMove(v.rangeMove) },
}, {
	Name: "crashed-move", Family: familyMembership, RequiredCaps: CanFederate, MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeOneClusterPerPath,
	Description:     "a range move crashes partway through",
	HealDescription: "an operator syncs the routes",
	params:          rangeMoveParams,
	inject: func(inj *Injection, v paramValues) error {
		v.rangeMove.CrashOnInterrupt = true
		inj.healActions = append(inj.healActions, inj.syncRoutes)
		return inj.startRangeMove(v.rangeMove)
	},
}, {
	Name: "stalled-move", Family: familyMembership, RequiredCaps: CanFederate, MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeOneClusterPerPath,
	Description:     "a range move is paused partway through",
	HealDescription: "the move resumes with stale state",
	params:          rangeMoveParams,
	inject: func(inj *Injection, v paramValues) error {
		v.rangeMove.StallDuration = inj.duration
		return inj.startRangeMove(v.rangeMove)
	},
}, {
	Name: "stalled-sync", Family: familyMembership, RequiredCaps: CanFederate, MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeOneClusterPerPath,
	Description:     "a route sync is paused after reading the routing tables",
	HealDescription: "the sync writes the merged tables",
	inject: func(inj *Injection, _ paramValues) error {
		return inj.startRangeMove(RangeMove{InterruptAtStep: MoveStepSyncingRoutes, StallDuration: inj.duration})
	},
}, {
	Name: "old-backup", Family: familyMembership, RequiredCaps: CanFederate | CanRestore,
	MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeRoutesBeforeServing,
	Description:     "the cluster loses all disks and is restored from a backup that may predate range moves",
	HealDescription: "an operator syncs the routes",
	params:          []paramDef{backupAgeParam, restartClientsParam},
	inject: func(inj *Injection, v paramValues) error {
		return inj.loseClusterData(RestoreSpec{BackupAge: v.timeDelta}, v.restartClients)
	},
}, {
	Name: "wiped-cluster", Family: familyMembership, RequiredCaps: CanFederate | CanRestore,
	MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeRoutesBeforeServing,
	Description:     "the cluster loses all disks and is recreated with the same name",
	HealDescription: "an operator syncs the routes",
	params:          []paramDef{restartClientsParam},
	inject: func(inj *Injection, v paramValues) error {
		return inj.loseClusterData(RestoreSpec{StartEmpty: true}, v.restartClients)
	},
}}

func isFederated(c ClusterSpec) bool { return c.Federated }

// FederationControl changes the routes in the target's federation. It needs CanFederate.
type FederationControl interface {
	// RunRangeMove starts a mover process and waits for it to exit. Canceling ctx kills the process.
	RunRangeMove(ctx context.Context, m RangeMove) error
	// IsSafeToRestore reports whether the cluster can be restored now without violating any guarantee.
	IsSafeToRestore(r RestoreSpec) bool
}

// RangeMove describes a process that moves a range to the target's cluster. If Path is empty, the process
// only activates restored clusters and syncs their routing tables.
type RangeMove struct {
	// Path selects the range to move, which is either "/" or the namespace that contains Path. If
	// SlotCount is set, the range is sharded into slots and only that many are moved, including the
	// slot that contains Path.
	Path      string
	SlotCount int
	// Pause and Revoke are passed to the move as options.
	Pause  time.Duration
	Revoke bool
	// EventRangeMoveStep fires the first time the move reaches InterruptAtStep. CrashOnInterrupt and StallDuration
	// optionally interrupt it at that point.
	InterruptAtStep  MoveStep
	CrashOnInterrupt bool
	StallDuration    time.Duration
}

// MoveStep identifies a point during a move: either a reported phase or an upcoming request.
type MoveStep uint8

// Move steps, in execution order. The zero value means no step.
const (
	MoveStepChecked MoveStep = iota + 1
	MoveStepDraining
	MoveStepCopying
	MoveStepCopied
	MoveStepHandedOver
	// MoveStepSyncingRoutes sends the new routing table to the clusters. In a move, it follows MoveStepHandedOver.
	MoveStepSyncingRoutes
	MoveStepMoved
	// MoveStepCleaning deletes the old values after MoveStepMoved.
	MoveStepCleaning
)

var moveStepNames = []string{"none", "checked", "draining", "copying", "copied", "given", "telling", "moved", "cleaning"}

// String returns the step's name in plans. Steps that correspond to a phase use the phase name.
func (s MoveStep) String() string { return planfield.EnumName(s, moveStepNames) }

var rangeMoveParams = []paramDef{
	func(v *paramValues) planfield.Field {
		return planfield.WordSpec{
			Ptr: &v.rangeMove.Path, Default: "/", Validate: checkLockPath, SampleWords: []string{"/", "/a", "/s/1"},
		}.ToField("path")
	},
	func(v *paramValues) planfield.Field { return planfield.Int("slots", &v.rangeMove.SlotCount, 0, 256, 0) },
	func(v *paramValues) planfield.Field {
		return shortDurationField("pause", &v.rangeMove.Pause, 5*time.Second)
	},
	func(v *paramValues) planfield.Field { return planfield.Bool("revoke", &v.rangeMove.Revoke) },
	func(v *paramValues) planfield.Field {
		return planfield.Enum("step", &v.rangeMove.InterruptAtStep, moveStepNames, 0)
	},
}

func backupAgeParam(v *paramValues) planfield.Field {
	return planfield.Duration("age", &v.timeDelta, time.Millisecond, time.Hour, 4*time.Second)
}

func (inj *Injection) startRangeMove(m RangeMove) error {
	inj.spawn(func(ctx context.Context) { _ = inj.target.RunRangeMove(ctx, m) }) // expected to fail during other faults or moves
	return nil
}

// loseClusterData restores the cluster to an older or empty state.
func (inj *Injection) loseClusterData(r RestoreSpec, restartClients bool) error {
	node, err := inj.pickVictim(selectorAny, slices.DeleteFunc(inj.votersWithIntactDisks(), inj.injector.IsDownOrPaused))
	r.Node = node
	if err != nil || !inj.injector.clusterSpec.Federated || !inj.injector.restoreCluster(inj.id, &r) {
		return errNoVictim
	}
	inj.markAffected(r.Members...)
	inj.healActions = append(inj.healActions, inj.syncRoutes)
	if restartClients {
		for _, name := range inj.liveClients() {
			inj.crash(name, UnsyncedWritesKept)
			inj.runAfter(100*time.Millisecond, func() { inj.restart(name) })
		}
	}
	return nil
}

// syncRoutes syncs the routes in the background, if there is a federation.
func (inj *Injection) syncRoutes() {
	if inj.injector.clusterSpec.Federated {
		inj.spawnSerial(inj.injector.SyncRoutes)
	}
}

// SyncRoutes syncs the federation's routes, retrying until it succeeds or times out. It is a no-op for
// a standalone cluster.
func (i *Injector) SyncRoutes(ctx context.Context) {
	if i.clusterSpec.Federated {
		i.retryAdminRequest(ctx, func(ctx context.Context) error { return i.target.RunRangeMove(ctx, RangeMove{}) })
	}
}
