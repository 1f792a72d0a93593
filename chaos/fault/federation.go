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
	inject:          func(in *Injection, v paramValues) error { return in.startRangeMove(v.rangeMove) },
}, {
	Name: "crashed-move", Family: familyMembership, RequiredCaps: CanFederate, MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeOneClusterPerPath,
	Description:     "a range move crashes partway through",
	HealDescription: "an operator syncs the routes",
	params:          rangeMoveParams,
	inject: func(in *Injection, v paramValues) error {
		v.rangeMove.CrashOnInterrupt = true
		in.healActions = append(in.healActions, in.syncRoutes)
		return in.startRangeMove(v.rangeMove)
	},
}, {
	Name: "stalled-move", Family: familyMembership, RequiredCaps: CanFederate, MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeOneClusterPerPath,
	Description:     "a range move is paused partway through",
	HealDescription: "the move resumes with stale state",
	params:          rangeMoveParams,
	inject: func(in *Injection, v paramValues) error {
		v.rangeMove.StallDuration = in.duration
		return in.startRangeMove(v.rangeMove)
	},
}, {
	Name: "stalled-sync", Family: familyMembership, RequiredCaps: CanFederate, MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeOneClusterPerPath,
	Description:     "a route sync is paused after reading the routing tables",
	HealDescription: "the sync writes the merged tables",
	inject: func(in *Injection, _ paramValues) error {
		return in.startRangeMove(RangeMove{InterruptAtStep: MoveStepSyncingRoutes, StallDuration: in.duration})
	},
}, {
	Name: "old-backup", Family: familyMembership, RequiredCaps: CanFederate | CanRestore,
	MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeRoutesBeforeServing,
	Description:     "the cluster loses all disks and is restored from a backup that may predate range moves",
	HealDescription: "an operator syncs the routes",
	params:          []paramDef{backupAgeParam, restartClientsParam},
	inject: func(in *Injection, v paramValues) error {
		return in.loseClusterData(RestoreSpec{BackupAge: v.timeDelta}, v.restartClients)
	},
}, {
	Name: "wiped-cluster", Family: familyMembership, RequiredCaps: CanFederate | CanRestore,
	MinDuration: 100 * time.Millisecond, precondition: isFederated,
	Guarantee:       guaranteeRoutesBeforeServing,
	Description:     "the cluster loses all disks and is recreated with the same name",
	HealDescription: "an operator syncs the routes",
	params:          []paramDef{restartClientsParam},
	inject: func(in *Injection, v paramValues) error {
		return in.loseClusterData(RestoreSpec{StartEmpty: true}, v.restartClients)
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

func (in *Injection) startRangeMove(m RangeMove) error {
	in.spawn(func(ctx context.Context) { _ = in.target.RunRangeMove(ctx, m) }) // expected to fail during other faults or moves
	return nil
}

// loseClusterData restores the cluster to an older or empty state.
func (in *Injection) loseClusterData(r RestoreSpec, restartClients bool) error {
	node, err := in.pickVictim(selectorAny, slices.DeleteFunc(in.votersWithIntactDisks(), in.injector.IsDownOrPaused))
	r.Node = node
	if err != nil || !in.injector.clusterSpec.Federated || !in.injector.restoreCluster(in.id, &r) {
		return errNoVictim
	}
	in.markAffected(r.Members...)
	in.healActions = append(in.healActions, in.syncRoutes)
	if restartClients {
		for _, name := range in.liveClients() {
			in.crash(name, UnsyncedWritesKept)
			in.runAfter(100*time.Millisecond, func() { in.restart(name) })
		}
	}
	return nil
}

// syncRoutes syncs the routes in the background, if there is a federation.
func (in *Injection) syncRoutes() {
	if in.injector.clusterSpec.Federated {
		in.spawnSerial(in.injector.SyncRoutes)
	}
}

// SyncRoutes syncs the federation's routes, retrying until it succeeds or times out. It is a no-op for
// a standalone cluster.
func (i *Injector) SyncRoutes(ctx context.Context) {
	if i.clusterSpec.Federated {
		i.retryAdminRequest(ctx, func(ctx context.Context) error { return i.target.RunRangeMove(ctx, RangeMove{}) })
	}
}
