package routes

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"lockstep/api/lockpath"
)

// Route assigns a range to a cluster.
type Route struct {
	Range
	Cluster string `json:"cluster"`
	// Version is the route's version. It is allocated from the token counter each time the range changes
	// owner, so it is greater than every token and value version that previous owners issued for the
	// range. It is 0 if the range has never changed owner.
	Version uint64 `json:"version,string"`
	// SourceCluster is the previous owner while the route is pending. It keeps a frozen copy of the range.
	SourceCluster string `json:"source_cluster,omitempty"`
	// Digest is the digest of the source cluster's copy of the range. Only operators can read it.
	Digest uint64 `json:"-"`
	// AcceptedVersion is the value of Version when the owner accepted the range, or 0 if the range
	// was never moved. Activating a cluster does not change it, so it can be used to check whether
	// a backup predates the move.
	AcceptedVersion uint64 `json:"-"`
}

// IsPending reports whether the source has transferred the range but Cluster has not accepted it yet. No
// cluster serves a pending route.
func (r Route) IsPending() bool { return r.SourceCluster != "" }

// hasSameOwnership reports whether two routes differ only in their ranges.
func (r Route) hasSameOwnership(s Route) bool {
	r.Range = s.Range
	return r == s
}

// Routes is a list of routes sorted by prefix and slot. Unless it is empty, it starts with the Root
// route and covers every path exactly once.
type Routes []Route

// InitialRoutes returns initial routes that assign every path to cluster.
func InitialRoutes(cluster string) Routes {
	return Routes{{Range: Range{Prefix: Root}, Cluster: cluster}}
}

// forNamespace returns the routes for a namespace, falling back to the Root route.
func (rs Routes) forNamespace(namespace string) Routes {
	from := sort.Search(len(rs), func(i int) bool { return rs[i].Prefix >= namespace })
	to := sort.Search(len(rs), func(i int) bool { return rs[i].Prefix > namespace })
	if from == to {
		return rs[:min(1, len(rs))]
	}
	return rs[from:to]
}

// routeForSlot returns the route for a slot. All routes in rs must belong to one namespace.
func (rs Routes) routeForSlot(slot uint32) Route {
	if len(rs) == 0 {
		return Route{}
	}
	return rs[sort.Search(len(rs)-1, func(i int) bool { return rs[i].endSlot() > slot })]
}

// Find returns the route of a path. It returns the zero Route if there are no routes.
func (rs Routes) Find(path string) Route {
	own := rs.forNamespace(lockpath.Namespace(path))
	if len(own) > 1 {
		return own.routeForSlot(SlotForPath(path))
	}
	return own.routeForSlot(0)
}

// IsSpread reports whether a namespace is divided into slots.
func (rs Routes) IsSpread(namespace string) bool {
	return rs.forNamespace(namespace).routeForSlot(0).SlotCount != 0
}

// ForPrefix returns the routes that cover prefix and its descendants. Only "/" and spread namespaces can
// have more than one.
func (rs Routes) ForPrefix(prefix string) Routes {
	switch {
	case prefix == Root || len(rs) == 0:
		return rs
	case prefix == lockpath.Namespace(prefix):
		return rs.forNamespace(prefix)
	}
	return Routes{rs.Find(prefix)}
}

// ClipToRange returns the routes that overlap r, clipped to r.
func (rs Routes) ClipToRange(r Range) Routes {
	var clipped Routes
	for _, route := range rs.forNamespace(r.Prefix) {
		first, end := max(route.FirstSlot, r.FirstSlot), min(route.endSlot(), r.endSlot())
		if first >= end {
			continue
		}
		route.Prefix = r.Prefix
		if route.SlotCount != 0 || r.SlotCount != 0 {
			route.FirstSlot, route.SlotCount = first, end-first
		}
		clipped = append(clipped, route)
	}
	return clipped
}

// RangeContains reports whether path falls within r.
func (rs Routes) RangeContains(r Range, path string) bool {
	if r.Prefix == Root {
		return len(rs) == 0 || rs.Find(path).Prefix == Root
	}
	return lockpath.Namespace(path) == r.Prefix && (r.SlotCount == 0 || r.hasSlot(SlotForPath(path)))
}

// OwnedBy returns the routes assigned to cluster.
func (rs Routes) OwnedBy(cluster string) []Route {
	return slices.DeleteFunc(slices.Clone(rs), func(r Route) bool { return r.Cluster != cluster })
}

// Redact returns only the routes for Root and for readable namespaces, with their digests removed.
func (rs Routes) Redact(readable func(namespace string) bool) (visible Routes) {
	for _, r := range rs {
		if r.Prefix == Root || readable(r.Prefix) {
			r.Digest = 0
			visible = append(visible, r)
		}
	}
	return visible
}

// Owners returns the sorted names of all clusters that own a route.
func (rs Routes) Owners() []string {
	return distinctValues(rs, func(r Route) string { return r.Cluster })
}

// Prefixes returns Root, and the namespaces that have routes of their own.
func (rs Routes) Prefixes() []string {
	return distinctValues(rs, func(r Route) string { return r.Prefix })
}

func distinctValues(rs Routes, field func(Route) string) []string {
	all := make([]string, len(rs))
	for i, r := range rs {
		all[i] = field(r)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (rs Routes) maxRouteVersion() (number uint64) {
	for _, r := range rs {
		number = max(number, r.Version)
	}
	return number
}

// WithRoute returns a copy of rs with route applied. If route specifies slots, its namespace becomes spread.
func (rs Routes) WithRoute(route Route) Routes {
	var next Routes
	for _, prefix := range slices.Concat(rs, Routes{route}).Prefixes() {
		old, changes := rs.forNamespace(prefix), prefix == route.Prefix
		next = next.appendPrefixRoutes(prefix, rs.IsSpread(prefix) || changes && route.SlotCount != 0, func(slot uint32) Route {
			if changes && route.hasSlot(slot) {
				return route
			}
			return old.routeForSlot(slot)
		})
	}
	return next
}

// Merge picks the higher-numbered route for each path, preferring rs on a tie. More specific ranges do
// not take precedence, because a restore may have undone the move that created them.
func (rs Routes) Merge(others Routes) Routes {
	return rs.MergeFunc(others, func(_, newest Route) Route { return newest })
}

// MergeFunc is like Merge, but calls choose to pick each route. The arguments are the current route in
// rs and the route that Merge would pick. Their Range fields are ignored.
func (rs Routes) MergeFunc(others Routes, choose func(old, newest Route) Route) Routes {
	var next Routes
	for _, prefix := range slices.Concat(rs, others).Prefixes() {
		mine, theirs := rs.forNamespace(prefix), others.forNamespace(prefix)
		// Spreading a namespace does not increase Route.Version, because that would fence out the current
		// holders. If the numbers are equal, the spread route is therefore the newer one.
		order := cmp.Compare(mine.maxRouteVersion(), theirs.maxRouteVersion())
		spread := order >= 0 && rs.IsSpread(prefix) || order <= 0 && others.IsSpread(prefix)
		next = next.appendPrefixRoutes(prefix, spread, func(slot uint32) Route {
			old, other := mine.routeForSlot(slot), theirs.routeForSlot(slot)
			if len(mine) == 0 || other.Version > old.Version {
				return choose(old, other)
			}
			return choose(old, old)
		})
	}
	return next
}

// appendPrefixRoutes appends the routes for the next prefix, omitting redundant routes and merging adjacent slots.
func (rs Routes) appendPrefixRoutes(prefix string, spread bool, routeOf func(slot uint32) Route) Routes {
	if !spread {
		route := routeOf(0)
		route.Range = Range{Prefix: prefix}
		if len(rs) > 0 && route.hasSameOwnership(rs[0]) {
			return rs
		}
		return append(rs, route)
	}
	for slot := range uint32(SlotsPerNamespace) {
		route := routeOf(slot)
		route.Range = Range{Prefix: prefix, FirstSlot: slot, SlotCount: 1}
		if slot > 0 && route.hasSameOwnership(rs[len(rs)-1]) {
			rs[len(rs)-1].SlotCount++
		} else {
			rs = append(rs, route)
		}
	}
	return rs
}

func (rs Routes) validate() error {
	var previous Range
	for i, r := range rs {
		if err := r.Validate(); err != nil {
			return err
		}
		if r.IsPending() {
			if err := ValidateName("cluster", r.SourceCluster); err != nil {
				return err
			}
		}
		begins := r.Prefix > previous.Prefix && r.FirstSlot == 0 && previous.endSlot() == SlotsPerNamespace
		continues := r.Prefix == previous.Prefix && r.FirstSlot == previous.endSlot()
		if !begins && !continues || i == 0 && r.Prefix != Root || i == len(rs)-1 && r.endSlot() != SlotsPerNamespace {
			return fmt.Errorf("the routes are out of order, overlap or have a gap at %v", r.Range)
		}
		previous = r.Range
	}
	return nil
}
