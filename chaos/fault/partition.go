package fault

import (
	"slices"
	"strings"
	"time"

	"lockstep/chaos/field"
	"lockstep/chaos/random"
)

// partition cuts links in one or both directions. Its shape says which.
type partition struct {
	shape *shape
	who   string
	sense sense
	// clients means that the partition also separates clients from nodes. Otherwise they reach every node.
	clients bool
	pairs   int
	every   time.Duration
}

// shape is the form of a partition.
type shape struct {
	name, does string
	// takes lists the parameters of the shape.
	takes string
	// nodes is the size of the smallest cluster for which the shape is drawn.
	nodes int
	// least is the minimum duration, if it is longer than usual. every is the default of that parameter.
	least, every time.Duration
	// needs are the capabilities that a target must have besides CanCut.
	needs Capabilities
	begin func(f *partition, in *Injection) error
}

var shapes = []shape{
	{
		name: "split", takes: "clients", nodes: 2, begin: (*partition).split,
		does: "the nodes are divided into two halves that cannot reach each other",
	},
	{
		name: "isolate", takes: "who clients", nodes: 2, begin: (*partition).isolate,
		does: "a node and all other nodes cannot reach each other",
	},
	{
		name: "isolate-leader", takes: "clients", nodes: 2, begin: (*partition).isolateLeader,
		does: "the leader and all other nodes cannot reach each other, and clients may or may not reach the leader",
	},
	{
		name: "one-way", takes: "who is clients", nodes: 2, begin: (*partition).oneWay,
		does: "a node can receive from the other nodes but not send to them, or the reverse",
	},
	{
		name: "partial", takes: "pairs", nodes: 2, begin: (*partition).partial,
		does: "random pairs of nodes cannot reach each other",
	},
	{
		name: "bridge", takes: "clients", nodes: 2, begin: (*partition).bridge,
		does: "two halves of the cluster reach each other only through one node that belongs to both",
	},
	{
		name: "mute-catching-up", takes: "every", nodes: 2, begin: (*partition).muteCatchingUp,
		least: 2 * time.Second, every: 100 * time.Millisecond, needs: CanReset,
		does: "a node that was cut off receives the entries that it missed, but its answers are repeatedly lost",
	},
	{
		name: "ring", nodes: 4, begin: (*partition).ring,
		does: "each node reaches only its two neighbours in a ring",
	},
	{
		name: "flap", takes: "who every", nodes: 2, begin: (*partition).flap,
		least: 500 * time.Millisecond, every: 500 * time.Millisecond,
		does: "the links between a node and all others are cut and restored repeatedly",
	},
	{
		name: "swizzle", nodes: 2, least: time.Second, begin: (*partition).swizzle,
		does: "nodes are cut off one after the other and reconnected in another order",
	},
	{
		name: "blackout", begin: (*partition).blackout,
		does: "no process can reach any other",
	},
}

// partitionKinds lists the partition once for each shape, so that each shape is drawn and counted by itself.
func partitionKinds() []Kind {
	var all []Kind
	for _, s := range shapes {
		all = append(all, Kind{
			Name: (&partition{shape: &s}).Kind(), Family: network, Needs: CanCut | s.needs, Least: max(s.least, 200*time.Millisecond),
			Does: s.does, Heals: "the links work again",
			when: func(c Cluster) bool { return len(c.Voters)+len(c.Nonvoters) >= s.nodes },
			new:  func() Effect { return &partition{shape: &s} },
		})
	}
	return all
}

func (f *partition) Kind() string { return "partition shape=" + f.shape.name }

func (f *partition) Fields() []field.Field {
	takes := strings.Fields(f.shape.takes)
	return slices.DeleteFunc([]field.Field{
		nodeAim(&f.who, aimAny),
		field.OneOf("is", &f.sense, senses, mute),
		field.Yes("clients", &f.clients),
		field.Count("pairs", &f.pairs, 1, 8, 1),
		field.Duration("every", &f.every, 5*time.Millisecond, time.Minute, f.shape.every),
	}, func(one field.Field) bool { return !slices.Contains(takes, one.Name) })
}

func (f *partition) begin(in *Injection) error { return f.shape.begin(f, in) }

// network is the family of network faults.
const network = "network"

func severalNodes(c Cluster) bool { return len(c.Voters)+len(c.Nonvoters) > 1 }

// apart cuts two groups of processes from each other.
func (in *Injection) apart(some, others []string) {
	for _, a := range some {
		for _, b := range others {
			in.part(a, b)
		}
	}
}

// divide cuts two groups of nodes from each other. If clients take part, each of them reaches only one of the groups.
func (f *partition) divide(in *Injection, some, others []string) {
	in.apart(some, others)
	if !f.clients {
		return
	}
	for _, c := range in.clients() {
		in.apart([]string{c}, random.Pick(in.chance, some, others))
	}
}

// far returns the processes from which a single node is cut off.
func (f *partition) far(in *Injection) []string {
	if f.clients {
		return in.everybody()
	}
	return in.members()
}

func (f *partition) split(in *Injection) error {
	all := in.some(in.members(), 1<<10)
	if len(all) < 2 {
		return errNobody
	}
	half := (len(all) - in.chance.IntN(2)) / 2
	half = max(half, 1)
	in.affects(all[:half]...)
	in.detail("%s | %s", joined(all[:half]), joined(all[half:]))
	f.divide(in, all[:half], all[half:])
	return nil
}

func (f *partition) isolate(in *Injection) error {
	return in.one(f.who, in.members(), func(one string) { in.apart([]string{one}, f.far(in)) })
}

func (f *partition) isolateLeader(in *Injection) error {
	return in.one(aimLeader, in.members(), func(one string) { in.apart([]string{one}, f.far(in)) })
}

// sense is the direction in which a node is cut off.
type sense uint8

const (
	// mute nodes receive, but nothing that they send arrives.
	mute sense = 1
	// deaf nodes send, but receive nothing.
	deaf sense = 2
)

var senses = []string{mute: "mute", deaf: "deaf"}

func (f *partition) oneWay(in *Injection) error {
	return in.one(f.who, in.members(), func(one string) {
		for _, other := range f.far(in) {
			if f.sense == mute {
				in.cut(one, other)
			} else {
				in.cut(other, one)
			}
		}
	})
}

// muteCatchingUp makes leaders resend entries that have arrived.
func (f *partition) muteCatchingUp(in *Injection) error {
	one, err := in.aim(aimFollower, in.alive())
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(in.members(), func(name string) bool { return name == one })
	in.apart([]string{one}, others)
	in.after(in.lasts/2, func() {
		for _, other := range others {
			in.rejoin(one, other)
		}
		mute := false
		in.every(f.every, func() {
			mute = !mute
			for _, other := range others {
				if mute {
					in.cut(one, other)
				} else {
					in.reset(one, other)
					in.join(one, other)
				}
			}
		})
	})
	return nil
}

func (f *partition) partial(in *Injection) error {
	all := in.members()
	if len(all) < 2 {
		return errNobody
	}
	for range f.pairs {
		two := in.some(all, 2)
		in.affects(two...)
		in.part(two[0], two[1])
	}
	return nil
}

func (f *partition) bridge(in *Injection) error {
	all := in.some(in.members(), 1<<10)
	if len(all) < 3 {
		return errNobody
	}
	half := 1 + (len(all)-1)/2
	in.affects(all[0])
	in.detail("%s | %s | %s", joined(all[1:half]), all[0], joined(all[half:]))
	f.divide(in, all[1:half], all[half:])
	return nil
}

func (*partition) ring(in *Injection) error {
	all := in.some(in.members(), 1<<10)
	if len(all) < 4 {
		return errNobody
	}
	in.detail("%s", joined(all))
	for i, a := range all {
		for j, b := range all {
			if gap := (j - i + len(all)) % len(all); gap != 1 && gap != len(all)-1 {
				in.cut(a, b)
			}
		}
	}
	return nil
}

func (f *partition) flap(in *Injection) error {
	return in.one(f.who, in.members(), func(one string) { in.flap(one, f.every) })
}

// flap cuts and restores the links between a process and all nodes repeatedly.
func (in *Injection) flap(name string, every time.Duration) {
	cut := false
	turn := func() {
		cut = !cut
		for _, node := range in.members() {
			if cut {
				in.part(name, node)
			} else {
				in.rejoin(name, node)
			}
		}
	}
	turn()
	in.every(every, turn)
}

func (*partition) swizzle(in *Injection) error {
	all := in.members()
	if len(all) < 2 {
		return errNobody
	}
	going := in.some(all, random.Between(in.chance, 1, len(all)))
	coming := in.some(going, len(going))
	in.affects(going...)
	// All nodes are cut off by the middle of the fault, and connected again by its end.
	step := in.lasts / time.Duration(2*len(going)+1)
	in.apart(going[:1], in.everybody())
	for i := 1; i < len(going); i++ {
		in.after(step*time.Duration(i), func() { in.apart(going[i:i+1], in.everybody()) })
	}
	in.detail("%s, then %s", joined(going), joined(coming))
	away := slices.Clone(going)
	for i, one := range coming {
		in.after(step*time.Duration(len(going)+1+i), func() {
			away = slices.DeleteFunc(away, func(name string) bool { return name == one })
			for _, other := range in.everybody() {
				if !slices.Contains(away, other) {
					in.rejoin(one, other)
				}
			}
		})
	}
	return nil
}

func (*partition) blackout(in *Injection) error {
	all := in.everybody()
	if len(all) < 2 {
		return errNobody
	}
	in.affects(all...)
	in.apart(all, all)
	return nil
}
