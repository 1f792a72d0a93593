package model

import (
	"cmp"
	"maps"
	"strings"

	"lockstep/linearizability/history"
)

// SlotsPerNamespace is the number of hash slots per namespace.
const SlotsPerNamespace = 256

// Routes maps namespaces to slot owners. The "/" entry is the default for unlisted namespaces. The map
// is empty if no owners are known.
type Routes map[string]*namespaceRoutes

// namespaceRoutes lists the owner of each hash slot in a namespace. All slots have the same owner unless the
// namespace is spread across clusters.
type namespaceRoutes struct {
	isSpread   bool
	slotOwners [SlotsPerNamespace]RouteSlotOwner
}

// RouteSlotOwner identifies the cluster that a slot is routed to. Version is the route's version, which
// increases when ownership changes.
type RouteSlotOwner struct {
	Cluster string
	Version uint64
	// SourceCluster and HandoffDigest are set while the range is being handed over. They hold the
	// previous owner and a checksum of the transferred data.
	SourceCluster string
	HandoffDigest uint64
	// AcceptedVersion is the value that Version had when Cluster accepted the range.
	AcceptedVersion uint64
}

// IsServedBy reports whether the route points to cluster and no handover is in progress.
func (o RouteSlotOwner) IsServedBy(cluster string) bool {
	return o.Cluster == cluster && o.SourceCluster == ""
}

// RoutesFromTable returns the routes of a valid table.
func RoutesFromTable(t history.RouteTable) Routes {
	routes := Routes{}
	for _, r := range t.Routes.Items() {
		routes.setOwner(r.Range, RouteSlotOwner{r.Cluster, r.Version, r.SourceCluster, r.Digest, r.AcceptedVersion})
	}
	return routes
}

// PathOwner returns the owner of a path.
func (rs Routes) PathOwner(path string) RouteSlotOwner {
	return rs.SlotOwner(namespaceOf(path), HashSlot(path))
}

// SlotOwner returns the owner of a slot in a namespace.
func (rs Routes) SlotOwner(namespace string, slot int) RouteSlotOwner {
	return rs.forNamespace(namespace).slotOwners[slot]
}

// Equal reports whether rs and others contain the same routes.
func (rs Routes) Equal(others Routes) bool {
	return maps.EqualFunc(rs, others, func(a, b *namespaceRoutes) bool { return *a == *b })
}

func (rs Routes) forNamespace(namespace string) *namespaceRoutes {
	if len(rs) == 0 {
		return new(namespaceRoutes)
	}
	return cmp.Or(rs[namespace], rs[rootPath])
}

func (rs Routes) ownersInRange(r history.Range) []RouteSlotOwner {
	return rs.forNamespace(r.Prefix).slotOwners[r.FirstSlot:rangeEndSlot(r)]
}

func rangeEndSlot(r history.Range) uint32 {
	return r.FirstSlot + cmp.Or(r.SlotCount, SlotsPerNamespace)
}

// setOwner assigns a range to a new owner. It copies the namespace's slots first, because clones of the map
// may share them.
func (rs Routes) setOwner(r history.Range, owner RouteSlotOwner) {
	ns := *rs.forNamespace(r.Prefix)
	ns.isSpread = r.SlotCount != 0
	for slot := r.FirstSlot; slot < rangeEndSlot(r); slot++ {
		ns.slotOwners[slot] = owner
	}
	rs[r.Prefix] = &ns
}

// rangeContains reports whether path is in r. The "/" range covers all namespaces without explicit routes.
func (rs Routes) rangeContains(r history.Range, path string) bool {
	if r.Prefix == rootPath {
		return rs[namespaceOf(path)] == nil
	}
	return namespaceOf(path) == r.Prefix && HashSlot(path) >= int(r.FirstSlot) && HashSlot(path) < int(rangeEndSlot(r))
}

func (rs Routes) maxVersion() (version uint64) {
	for _, ns := range rs {
		version = max(version, ns.maxVersion())
	}
	return version
}

func (r *namespaceRoutes) maxVersion() (version uint64) {
	for _, o := range r.slotOwners {
		version = max(version, o.Version)
	}
	return version
}

// Merge combines two routing tables, keeping the newer route for each slot. A namespace's newest route
// determines whether it is spread.
func (rs Routes) Merge(others Routes) Routes {
	merged := maps.Clone(rs)
	maps.Copy(merged, others)
	for namespace := range merged {
		ours, theirs := rs.forNamespace(namespace), others.forNamespace(namespace)
		ns := *ours
		ns.isSpread = ours.isSpread && ours.maxVersion() >= theirs.maxVersion() || theirs.isSpread && theirs.maxVersion() >= ours.maxVersion()
		for slot, o := range theirs.slotOwners {
			if len(rs) == 0 || o.Version > ns.slotOwners[slot].Version {
				ns.slotOwners[slot] = o
			}
			if !ns.isSpread {
				ns.slotOwners[slot] = ns.slotOwners[0]
			}
		}
		merged[namespace] = &ns
	}
	return merged
}

// HashSlot returns the Redis Cluster hash slot of the path's second segment, divided by 64.
func HashSlot(path string) int {
	key := append(pathSegments(path), "")[1]
	if brace := strings.IndexByte(key, '{'); brace >= 0 {
		if length := strings.IndexByte(key[brace+1:], '}'); length > 0 {
			key = key[brace+1:][:length]
		}
	}
	crc := 0 // CRC-16/XMODEM remainder
	for _, b := range []byte(key + "\x00\x00") {
		for bit := 7; bit >= 0; bit-- {
			crc = crc<<1 | int(b>>bit&1)
			if crc >= 1<<16 {
				crc ^= 0x11021
			}
		}
	}
	return crc % 16384 / 64
}
