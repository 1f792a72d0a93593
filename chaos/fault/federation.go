package fault

import (
	"context"
	"slices"
	"time"

	"lockstep/chaos/planfield"
)

// Moves between the clusters of a federation, and clusters that lose their data.
var federationKinds = []Kind{{
	Name: "move", Family: membership, Needs: CanFederate, when: federated,
	Tests: heldLocksStay,
	Does:  "a mover moves a range to the cluster",
	Heals: "the range stays there",
	takes: moveParameters,
	begin: func(in *Injection, v values) error { return in.startMover(v.mover) },
}, {
	Name: "crashed-move", Family: membership, Needs: CanFederate, MinDuration: 100 * time.Millisecond, when: federated,
	Tests: oneOwner,
	Does:  "a mover crashes at one of its steps",
	Heals: "an operator syncs the routes",
	takes: moveParameters,
	begin: func(in *Injection, v values) error {
		v.mover.Crashes = true
		in.healing = append(in.healing, in.syncRoutes)
		return in.startMover(v.mover)
	},
}, {
	Name: "stalled-move", Family: membership, Needs: CanFederate, MinDuration: 100 * time.Millisecond, when: federated,
	Tests: oneOwner,
	Does:  "a mover is frozen at one of its steps",
	Heals: "it goes on with what it knew before",
	takes: moveParameters,
	begin: func(in *Injection, v values) error {
		v.mover.Stalls = in.lasts
		return in.startMover(v.mover)
	},
}, {
	Name: "stalled-sync", Family: membership, Needs: CanFederate, MinDuration: 100 * time.Millisecond, when: federated,
	Tests: oneOwner,
	Does:  "a sync of the routes is frozen after it has read the tables",
	Heals: "it writes their merge",
	begin: func(in *Injection, _ values) error { return in.startMover(Mover{Step: StepTelling, Stalls: in.lasts}) },
}, {
	Name: "old-backup", Family: membership, Needs: CanFederate | CanRestore, MinDuration: 100 * time.Millisecond, when: federated,
	Tests: confirmedByAll,
	Does:  "the cluster loses all disks, and is restored from a backup, after which ranges may have come and gone",
	Heals: "an operator syncs the routes",
	takes: []parameter{backupAge, fresh},
	begin: func(in *Injection, v values) error { return in.loseData(Restoration{Age: v.by}, v.fresh) },
}, {
	Name: "wiped-cluster", Family: membership, Needs: CanFederate | CanRestore, MinDuration: 100 * time.Millisecond, when: federated,
	Tests: confirmedByAll,
	Does:  "the cluster loses all disks, and is formed again under its name",
	Heals: "an operator syncs the routes",
	takes: []parameter{fresh},
	begin: func(in *Injection, v values) error { return in.loseData(Restoration{Empty: true}, v.fresh) },
}}

func federated(c Cluster) bool { return c.Federated }

// Federation changes the routes of the federation to which a target's cluster belongs. It needs CanFederate.
type Federation interface {
	// RunMover runs a mover's process, and returns when that has ended. It kills the process if ctx ends.
	RunMover(ctx context.Context, m Mover) error
	// MayRestore reports whether an operator could restore the cluster now, and keep the guarantees.
	MayRestore(r Restoration) bool
}

// Mover is a process that moves a range to the target's cluster. Without a Path, it activates clusters and syncs.
type Mover struct {
	// The range is the namespace of Path, or "/". With Slots, the mover spreads that, and moves so many slots around the one of Path.
	Path  string
	Slots int
	// Pause and Revoke are its options.
	Pause  time.Duration
	Revoke bool
	// EventMover happens when it first reaches Step. There it Crashes, or Stalls for some time, or goes on.
	Step    MoverStep
	Crashes bool
	Stalls  time.Duration
}

// MoverStep is a point in the work of a mover: a phase that it reports, or a request that it is about to send.
type MoverStep uint8

// The steps, in their order. The zero MoverStep is none.
const (
	StepChecked MoverStep = iota + 1
	StepDraining
	StepCopying
	StepCopied
	StepGiven
	// StepTelling: it sends routes, after StepGiven unless it only syncs.
	StepTelling
	StepMoved
	// StepCleaning: it deletes values after StepMoved.
	StepCleaning
)

var moverSteps = []string{"none", "checked", "draining", "copying", "copied", "given", "telling", "moved", "cleaning"}

// String returns the name of the step in plans. That of a phase is the phase itself.
func (s MoverStep) String() string { return planfield.NameOf(s, moverSteps) }

var moveParameters = []parameter{
	func(v *values) planfield.Field {
		return planfield.Word{At: &v.mover.Path, Fallback: "/", Valid: checkLock, Samples: []string{"/", "/a", "/s/1"}}.Named("path")
	},
	func(v *values) planfield.Field { return planfield.Count("slots", &v.mover.Slots, 0, 256, 0) },
	func(v *values) planfield.Field { return brief("pause", &v.mover.Pause, 5*time.Second) },
	func(v *values) planfield.Field { return planfield.Yes("revoke", &v.mover.Revoke) },
	func(v *values) planfield.Field { return planfield.OneOf("step", &v.mover.Step, moverSteps, 0) },
}

func backupAge(v *values) planfield.Field {
	return planfield.Duration("age", &v.by, time.Millisecond, time.Hour, 4*time.Second)
}

func (in *Injection) startMover(m Mover) error {
	in.spawn(func(ctx context.Context) { _ = in.target.RunMover(ctx, m) }) // other faults and movers may prevent it
	return nil
}

// loseData restores the cluster without its newest state. With fresh, the operator also restarts the clients.
func (in *Injection) loseData(r Restoration, fresh bool) error {
	one, err := in.aim(aimAny, slices.DeleteFunc(in.sound(), in.ongoing.Busy))
	r.Node = one
	if err != nil || !in.ongoing.cluster.Federated || !in.ongoing.restore(in.id, &r) {
		return errNoVictim
	}
	in.affects(r.Members...)
	in.healing = append(in.healing, in.syncRoutes)
	if fresh {
		for _, name := range in.liveClients() {
			in.crash(name, UnsyncedKept)
			in.after(100*time.Millisecond, func() { in.up(name) })
		}
	}
	return nil
}

// syncRoutes syncs the routes in the background, if there is a federation.
func (in *Injection) syncRoutes() {
	if in.ongoing.cluster.Federated {
		in.spawnSerial(in.ongoing.SyncRoutes)
	}
}

// SyncRoutes repeats a sync of the routes until it succeeds, if there is a federation. It gives up after some time.
func (o *Ongoing) SyncRoutes(ctx context.Context) {
	if o.cluster.Federated {
		o.insist(ctx, func(ctx context.Context) error { return o.target.RunMover(ctx, Mover{}) })
	}
}
