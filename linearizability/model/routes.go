package model

import (
	"cmp"
	"maps"
	"strings"

	"lockstep/linearizability/history"
)

// Slots is the number of hash slots per namespace.
const Slots = 256

// Routes maps namespaces to slot owners. The "/" entry is the default for unlisted namespaces. The map
// is empty if no owners are known.
type Routes map[string]*division

// division lists the owner of each hash slot in a namespace. All slots have the same owner unless the
// namespace is spread across clusters.
type division struct {
	spread bool
	slots  [Slots]Owner
}

// Owner identifies the cluster that a slot is routed to. Number is the route's version, which
// increases when ownership changes.
type Owner struct {
	Cluster string
	Number  uint64
	// Source and Digest are set while the range is being handed over. They hold the previous owner and a
	// checksum of the transferred data.
	Source string
	Digest uint64
	// Arrival is the value that Number had when Cluster accepted the range.
	Arrival uint64
}

// ServedBy reports whether the route points to cluster and no handover is in progress.
func (o Owner) ServedBy(cluster string) bool { return o.Cluster == cluster && o.Source == "" }

// RoutesOf returns the routes of a valid table.
func RoutesOf(t history.RouteTable) Routes {
	all := Routes{}
	for _, r := range t.Routes.Items() {
		all.put(r.Range, Owner{r.Cluster, r.Version, r.SourceCluster, r.Digest, r.AcceptedVersion})
	}
	return all
}

// Find returns the owner of a path.
func (rs Routes) Find(path string) Owner { return rs.At(namespaceOf(path), Slot(path)) }

// At returns the owner of a slot in a namespace.
func (rs Routes) At(namespace string, slot int) Owner { return rs.of(namespace).slots[slot] }

// Equal reports whether rs and others contain the same routes.
func (rs Routes) Equal(others Routes) bool {
	return maps.EqualFunc(rs, others, func(a, b *division) bool { return *a == *b })
}

func (rs Routes) of(namespace string) *division {
	if len(rs) == 0 {
		return new(division)
	}
	return cmp.Or(rs[namespace], rs[everything])
}

// in returns the owner of each slot in r.
func (rs Routes) in(r history.Range) []Owner { return rs.of(r.Prefix).slots[r.FirstSlot:slotAfter(r)] }

func slotAfter(r history.Range) uint32 { return r.FirstSlot + cmp.Or(r.SlotCount, Slots) }

// put assigns a range to a new owner. It copies the namespace's slots first, because clones of the map
// may share them.
func (rs Routes) put(r history.Range, to Owner) {
	d := *rs.of(r.Prefix)
	d.spread = r.SlotCount != 0
	for slot := r.FirstSlot; slot < slotAfter(r); slot++ {
		d.slots[slot] = to
	}
	rs[r.Prefix] = &d
}

// contains reports whether path is in r. The "/" range covers all namespaces without explicit routes.
func (rs Routes) contains(r history.Range, path string) bool {
	if r.Prefix == everything {
		return rs[namespaceOf(path)] == nil
	}
	return namespaceOf(path) == r.Prefix && Slot(path) >= int(r.FirstSlot) && Slot(path) < int(slotAfter(r))
}

func (rs Routes) highest() (number uint64) {
	for _, d := range rs {
		number = max(number, d.highest())
	}
	return number
}

func (d *division) highest() (number uint64) {
	for _, o := range d.slots {
		number = max(number, o.Number)
	}
	return number
}

// Merge combines two routing tables, keeping the newer route for each slot. A namespace's newest route
// determines whether it is spread.
func (rs Routes) Merge(others Routes) Routes {
	merged := maps.Clone(rs)
	maps.Copy(merged, others)
	for namespace := range merged {
		mine, theirs := rs.of(namespace), others.of(namespace)
		d := *mine
		d.spread = mine.spread && mine.highest() >= theirs.highest() || theirs.spread && theirs.highest() >= mine.highest()
		for slot, o := range theirs.slots {
			if len(rs) == 0 || o.Number > d.slots[slot].Number {
				d.slots[slot] = o
			}
			if !d.spread {
				d.slots[slot] = d.slots[0]
			}
		}
		merged[namespace] = &d
	}
	return merged
}

// Slot returns the Redis Cluster hash slot of the path's second segment, divided by 64.
func Slot(path string) int {
	key := append(segments(path), "")[1]
	if open := strings.IndexByte(key, '{'); open >= 0 {
		if length := strings.IndexByte(key[open+1:], '}'); length > 0 {
			key = key[open+1:][:length]
		}
	}
	rest := 0 // CRC-16/XMODEM remainder
	for _, b := range []byte(key + "\x00\x00") {
		for bit := 7; bit >= 0; bit-- {
			rest = rest<<1 | int(b>>bit&1)
			if rest >= 1<<16 {
				rest ^= 0x11021
			}
		}
	}
	return rest % 16384 / 64
}
