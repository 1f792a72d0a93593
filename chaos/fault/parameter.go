package fault

import (
	"time"

	"lockstep/chaos/field"
)

// values holds the parameters of a fault. Those that its kind does not take are zero.
type values struct {
	// who aims at a node, and client at a client process.
	who, client string
	// by is an added delay, or the distance by which a wall clock jumps. most bounds a random jump.
	by, most time.Duration
	// every is the interval of a repeated action, and after the delay between a node's start and the fault.
	every, after        time.Duration
	frozen, free, stall time.Duration
	// share is in millionths, bytes in bytes a second.
	share, bytes                       int
	nodes, members, disks, pairs, with int
	rate                               Rate
	sense                              sense
	unsynced                           Unsynced
	how                                ending
	rights                             rights
	mover                              Mover
	// clients means that a partition also separates clients from nodes. Otherwise they reach every node.
	clients bool
	// refused means that the cluster accepts no new disk in place of an old one.
	refused bool
	// forgotten means that the operator forgets to erase a disk.
	forgotten bool
	// never drops the messages from voters to the old leader as soon as another node leads.
	never            bool
	all, fresh, torn bool
}

// parameter gives one of the values its name in plans, its bounds and its default.
type parameter func(v *values) field.Field

func anyNode(v *values) field.Field   { return nodeAim(&v.who, aimAny) }
func follower(v *values) field.Field  { return nodeAim(&v.who, aimFollower) }
func anyClient(v *values) field.Field { return clientAim("client", &v.client) }

func allNodes(v *values) field.Field    { return field.Yes("all", &v.all) }
func forgotten(v *values) field.Field   { return field.Yes("forgotten", &v.forgotten) }
func fresh(v *values) field.Field       { return field.Yes("fresh", &v.fresh) }
func never(v *values) field.Field       { return field.Yes("never", &v.never) }
func refused(v *values) field.Field     { return field.Yes("refused", &v.refused) }
func torn(v *values) field.Field        { return field.Yes("torn", &v.torn) }
func withClients(v *values) field.Field { return field.Yes("clients", &v.clients) }

func bandwidth(v *values) field.Field    { return field.Count("bytes", &v.bytes, 1<<10, 1<<30, 64<<10) }
func disks(v *values) field.Field        { return field.Count("disks", &v.disks, 1, 4, 1) }
func knownMembers(v *values) field.Field { return field.Count("members", &v.members, 1, 9, 1) }
func newNodes(v *values) field.Field     { return field.Count("nodes", &v.nodes, 1, len(intruders), 2) }
func pairs(v *values) field.Field        { return field.Count("pairs", &v.pairs, 1, 8, 1) }
func with(v *values) field.Field         { return field.Few("with", &v.with, 4, 2) }

func how(v *values) field.Field { return field.OneOf("how", &v.how, endings, stopped) }
func unsynced(v *values) field.Field {
	return field.OneOf("unsynced", &v.unsynced, unsynceds, UnsyncedKept)
}

func free(v *values) field.Field     { return brief("free", &v.free, 200*time.Millisecond) }
func frozen(v *values) field.Field   { return brief("frozen", &v.frozen, 200*time.Millisecond) }
func slowness(v *values) field.Field { return brief("by", &v.by, 200*time.Millisecond) }
func soon(v *values) field.Field     { return brief("after", &v.after, 100*time.Millisecond) }
func stall(v *values) field.Field    { return brief("stall", &v.stall, 100*time.Millisecond) }

// brief is a time from a millisecond to ten seconds.
func brief(name string, at *time.Duration, fallback time.Duration) field.Field {
	return field.Duration(name, at, time.Millisecond, 10*time.Second, fallback)
}

var leap = by(time.Millisecond, 365*24*time.Hour, time.Minute)

func largestLeap(v *values) field.Field {
	return field.Duration("most", &v.most, time.Millisecond, 24*time.Hour, 10*time.Second)
}

func by(least, most, fallback time.Duration) parameter {
	return func(v *values) field.Field { return field.Duration("by", &v.by, least, most, fallback) }
}

func every(least, fallback time.Duration) parameter {
	return func(v *values) field.Field { return field.Duration("every", &v.every, least, time.Minute, fallback) }
}

func share(most, fallback int) parameter {
	return func(v *values) field.Field { return field.Share("share", &v.share, 1, most, fallback) }
}

func rate(fallback Rate) parameter {
	return func(v *values) field.Field { return RateField(&v.rate, fallback) }
}

func is(fallback sense) parameter {
	return func(v *values) field.Field { return field.OneOf("is", &v.sense, senses, fallback) }
}
