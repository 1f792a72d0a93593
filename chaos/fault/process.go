package fault

import (
	"time"

	"lockstep/chaos/field"
)

// Nodes that crash, stop and freeze.
var processKinds = []Kind{
	{
		Name: "crash", Family: process, Needs: CanCrash, Least: 100 * time.Millisecond,
		Does:  "a node crashes",
		Heals: "the node starts with the data on its disk",
		new:   func() Effect { return new(crash) },
	},
	{
		Name: "crash-leader", Family: process, Needs: CanCrash, Least: 100 * time.Millisecond,
		Does:  "the leader crashes",
		Heals: "the node starts with the data on its disk",
		new:   func() Effect { return new(crashLeader) },
	},
	{
		Name: "crash-majority", Family: process, Needs: CanCrash, Least: 100 * time.Millisecond, when: severalNodes,
		Does:  "a majority of the voters crash at once",
		Heals: "the nodes start with the data on their disks",
		new:   func() Effect { return new(crashMajority) },
	},
	{
		Name: "crash-all", Family: process, Needs: CanCrash, Least: 100 * time.Millisecond,
		Does:  "all nodes crash at once",
		Heals: "the nodes start with the data on their disks",
		new:   func() Effect { return new(crashAll) },
	},
	{
		Name: "crash-loop", Family: process, Needs: CanCrash, Least: 500 * time.Millisecond,
		Does:  "a node starts and crashes repeatedly",
		Heals: "the node stays up",
		new:   func() Effect { return new(crashLoop) },
	},
	{
		Name: "crash-catching-up", Family: process, Needs: CanCrash, Least: 2 * time.Second, when: severalNodes,
		Does:  "a node crashes, and crashes again while it catches up",
		Heals: "the node starts again",
		new:   func() Effect { return new(crashCatchingUp) },
	},
	{
		Name: "crash-helper", Family: process, Needs: CanCrash, Least: 2 * time.Second, when: severalNodes,
		Does:  "the leader crashes while a restarted node catches up from it",
		Heals: "the leader starts again",
		new:   func() Effect { return new(crashHelper) },
	},
	{
		Name: "rolling-restart", Family: process, Needs: CanCrash, Least: 2 * time.Second,
		Does:  "all nodes restart one after the other, after a clean stop or a crash",
		Heals: "the nodes that are still down start",
		new:   func() Effect { return new(rollingRestart) },
	},
	{
		Name: "stop", Family: process, Needs: CanCrash, Least: 100 * time.Millisecond,
		Does:  "a node is stopped cleanly, as for an upgrade",
		Heals: "the node starts again",
		new:   func() Effect { return new(stop) },
	},
	{
		Name: "pause", Family: process, Needs: CanPause, Least: 50 * time.Millisecond,
		Does:  "a node is frozen, and messages to it wait",
		Heals: "the node resumes and receives the waiting messages",
		new:   func() Effect { return new(pause) },
	},
	{
		Name: "pause-leader", Family: process, Needs: CanPause, Least: 50 * time.Millisecond,
		Does:  "the leader is frozen and does not notice that another leader is elected",
		Heals: "the node resumes and still considers itself leader",
		new:   func() Effect { return new(pauseLeader) },
	},
	{
		Name: "pause-majority", Family: process, Needs: CanPause, Least: 50 * time.Millisecond, when: severalNodes,
		Does:  "a majority of the voters are frozen",
		Heals: "the nodes resume",
		new:   func() Effect { return new(pauseMajority) },
	},
	{
		Name: "stutter", Family: process, Needs: CanPause, Least: 500 * time.Millisecond,
		Does:  "a node is frozen repeatedly for short times, as on an overloaded machine",
		Heals: "the node runs without interruption",
		new:   func() Effect { return new(stutter) },
	},
	{
		Name: "suspend", Family: process, Needs: CanPause | CanSuspend, Least: 50 * time.Millisecond,
		Does:  "the machine of a node is suspended: its monotonic clock stops, and its other clocks continue",
		Heals: "the machine resumes",
		new:   func() Effect { return new(suspend) },
	},
	{
		Name: "slow-engine", Family: process, Needs: CanPreempt, Least: 500 * time.Millisecond,
		Does:  "a node takes long to apply each entry, so its engine lags behind Raft",
		Heals: "the engine catches up",
		new:   func() Effect { return new(slowEngine) },
	},
}

// process is the family of node process faults.
const process = "process"

// unsynceds names what a crash does to unsynced writes.
var unsynceds = []string{UnsyncedKept: "kept", UnsyncedLost: "lost", UnsyncedTorn: "torn"}

func unsynced(at *Unsynced) field.Field { return field.OneOf("unsynced", at, unsynceds, UnsyncedKept) }

// String returns what happens to unsynced writes.
func (u Unsynced) String() string { return field.NameOf(u, unsynceds) }

var pausings = []string{PauseProcess: "process", PauseMachine: "machine"}

// String returns what is paused.
func (p Pausing) String() string { return field.NameOf(p, pausings) }

type crash struct {
	who      string
	unsynced Unsynced
}

func (*crash) Kind() string { return "crash" }
func (f *crash) Fields() []field.Field {
	return []field.Field{nodeAim(&f.who, aimAny), unsynced(&f.unsynced)}
}

func (f *crash) begin(in *Injection) error {
	return in.one(f.who, in.alive(), func(one string) { in.crash(one, f.unsynced, false) })
}

type crashLeader struct{ unsynced Unsynced }

func (*crashLeader) Kind() string            { return "crash-leader" }
func (f *crashLeader) Fields() []field.Field { return []field.Field{unsynced(&f.unsynced)} }

func (f *crashLeader) begin(in *Injection) error {
	return in.one(aimLeader, in.alive(), func(one string) { in.crash(one, f.unsynced, false) })
}

type crashMajority struct{ unsynced Unsynced }

func (*crashMajority) Kind() string            { return "crash-majority" }
func (f *crashMajority) Fields() []field.Field { return []field.Field{unsynced(&f.unsynced)} }

func (f *crashMajority) begin(in *Injection) error {
	return in.each(in.majority(), func(node string) { in.crash(node, f.unsynced, false) })
}

// majority draws a majority of the voters and returns those that are alive.
func (in *Injection) majority() []string {
	voters := len(in.voters())
	return in.some(in.where(func(n NodeState) bool { return n.Voter && n.Running && !n.Paused }), voters/2+1)
}

// one applies do to one of the named processes.
func (in *Injection) one(who string, among []string, do func(name string)) error {
	name, err := in.aim(who, among)
	if err != nil {
		return err
	}
	do(name)
	return nil
}

// each applies do to all named processes.
func (in *Injection) each(names []string, do func(name string)) error {
	if len(names) == 0 {
		return errNobody
	}
	in.affects(names...)
	for _, name := range names {
		do(name)
	}
	return nil
}

type crashAll struct{ unsynced Unsynced }

func (*crashAll) Kind() string            { return "crash-all" }
func (f *crashAll) Fields() []field.Field { return []field.Field{unsynced(&f.unsynced)} }

func (f *crashAll) begin(in *Injection) error {
	return in.each(in.running(), func(node string) { in.crash(node, f.unsynced, false) })
}

// running returns the running nodes, including paused ones.
func (in *Injection) running() []string { return in.where(func(n NodeState) bool { return n.Running }) }

type crashLoop struct {
	who      string
	every    time.Duration
	unsynced Unsynced
}

func (*crashLoop) Kind() string { return "crash-loop" }
func (f *crashLoop) Fields() []field.Field {
	return []field.Field{
		nodeAim(&f.who, aimAny),
		field.Duration("every", &f.every, 50*time.Millisecond, time.Minute, time.Second),
		unsynced(&f.unsynced),
	}
}

func (f *crashLoop) begin(in *Injection) error {
	one, err := in.aim(f.who, in.alive())
	if err != nil {
		return err
	}
	down := false
	turn := func() {
		if down = !down; down {
			in.crash(one, f.unsynced, false)
		} else {
			in.up(one)
		}
	}
	turn()
	in.every(f.every, turn)
	return nil
}

type crashCatchingUp struct{ after time.Duration }

func (*crashCatchingUp) Kind() string            { return "crash-catching-up" }
func (f *crashCatchingUp) Fields() []field.Field { return []field.Field{soon(&f.after)} }

// soon is the delay between a node's start and the fault.
func soon(at *time.Duration) field.Field {
	return field.Duration("after", at, time.Millisecond, 10*time.Second, 100*time.Millisecond)
}

func (f *crashCatchingUp) begin(in *Injection) error {
	one, err := in.aim(aimFollower, in.alive())
	if err != nil {
		return err
	}
	in.crash(one, UnsyncedKept, false)
	in.after(in.lasts/2, func() {
		in.up(one)
		in.after(f.after, func() { in.crash(one, UnsyncedKept, false) })
	})
	return nil
}

type crashHelper struct{ after time.Duration }

func (*crashHelper) Kind() string            { return "crash-helper" }
func (f *crashHelper) Fields() []field.Field { return []field.Field{soon(&f.after)} }

func (f *crashHelper) begin(in *Injection) error {
	one, err := in.aim(aimFollower, in.alive())
	if err != nil {
		return err
	}
	in.crash(one, UnsyncedKept, false)
	in.after(in.lasts/2, func() {
		in.up(one)
		in.after(f.after, func() {
			if leader := in.target.Leader(); leader != "" {
				in.crash(leader, UnsyncedKept, false)
			}
		})
	})
	return nil
}

// ending is how a node ends.
type ending uint8

const (
	stopped ending = 1
	crashed ending = 2
)

var endings = []string{stopped: "stop", crashed: "crash"}

type rollingRestart struct{ how ending }

func (*rollingRestart) Kind() string { return "rolling-restart" }
func (f *rollingRestart) Fields() []field.Field {
	return []field.Field{field.OneOf("how", &f.how, endings, stopped)}
}

func (f *rollingRestart) begin(in *Injection) error {
	all := in.some(in.members(), 1<<10)
	if len(all) == 0 {
		return errNobody
	}
	in.affects(all...)
	slot := in.lasts / time.Duration(len(all))
	for i, one := range all {
		restart := func() {
			if f.how == stopped {
				in.stop(one)
			} else {
				in.crash(one, UnsyncedKept, false)
			}
			in.after(slot/2, func() { in.up(one) })
		}
		if i == 0 {
			restart()
			continue
		}
		in.after(slot*time.Duration(i), restart)
	}
	return nil
}

type stop struct{ who string }

func (*stop) Kind() string            { return "stop" }
func (f *stop) Fields() []field.Field { return []field.Field{nodeAim(&f.who, aimAny)} }

func (f *stop) begin(in *Injection) error {
	return in.one(f.who, in.alive(), in.stop)
}

type pause struct{ who string }

func (*pause) Kind() string            { return "pause" }
func (f *pause) Fields() []field.Field { return []field.Field{nodeAim(&f.who, aimAny)} }

func (f *pause) begin(in *Injection) error {
	return in.one(f.who, in.alive(), func(one string) { in.pause(one, PauseProcess) })
}

type pauseLeader struct{}

func (*pauseLeader) Kind() string          { return "pause-leader" }
func (*pauseLeader) Fields() []field.Field { return nil }

func (*pauseLeader) begin(in *Injection) error {
	return in.one(aimLeader, in.alive(), func(one string) { in.pause(one, PauseProcess) })
}

type pauseMajority struct{}

func (*pauseMajority) Kind() string          { return "pause-majority" }
func (*pauseMajority) Fields() []field.Field { return nil }

func (*pauseMajority) begin(in *Injection) error {
	return in.each(in.majority(), func(node string) { in.pause(node, PauseProcess) })
}

type stutter struct {
	who          string
	frozen, free time.Duration
}

func (*stutter) Kind() string { return "stutter" }
func (f *stutter) Fields() []field.Field {
	return []field.Field{
		nodeAim(&f.who, aimAny),
		field.Duration("frozen", &f.frozen, time.Millisecond, 10*time.Second, 200*time.Millisecond),
		field.Duration("free", &f.free, time.Millisecond, 10*time.Second, 200*time.Millisecond),
	}
}

func (f *stutter) begin(in *Injection) error {
	return in.one(f.who, in.alive(), func(one string) { in.stutter(one, f.frozen, f.free) })
}

// stutter freezes a process repeatedly.
func (in *Injection) stutter(name string, frozen, free time.Duration) {
	in.pause(name, PauseProcess)
	in.after(frozen, func() {
		in.resume(name)
		in.after(free, func() { in.stutter(name, frozen, free) })
	})
}

type suspend struct{ who string }

func (*suspend) Kind() string            { return "suspend" }
func (f *suspend) Fields() []field.Field { return []field.Field{nodeAim(&f.who, aimAny)} }

func (f *suspend) begin(in *Injection) error {
	return in.one(f.who, in.alive(), func(one string) { in.pause(one, PauseMachine) })
}

type slowEngine struct {
	who string
	by  time.Duration
}

func (*slowEngine) Kind() string { return "slow-engine" }
func (f *slowEngine) Fields() []field.Field {
	return []field.Field{nodeAim(&f.who, aimAny), field.Duration("by", &f.by, time.Millisecond, 5*time.Second, 100*time.Millisecond)}
}

func (f *slowEngine) begin(in *Injection) error {
	return in.one(f.who, in.alive(), func(one string) { in.preempt(one, Preemption{Apply: f.by}) })
}
