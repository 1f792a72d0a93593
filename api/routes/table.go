package routes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lockstep/api/capacity"
	"lockstep/api/lockpath"
)

const (
	// MaxRoutedNamespaces is the maximum number of namespaces with their own routes.
	MaxRoutedNamespaces = 1024
	// MaxSpreadNamespaces is the maximum number of spread namespaces.
	MaxSpreadNamespaces = 16

	// maxTableBytes ensures that a table fits in one request. tableEntryOverheadBytes is the size
	// allowed for the numeric fields of each route or cluster.
	maxTableBytes           = 768 << 10
	tableEntryOverheadBytes = 48
	// maxTokenCounter keeps tokens within 53 bits.
	maxTokenCounter = 1<<53 - 1<<40
)

// Table is one cluster's copy of the federation's routes. It is authoritative for that cluster's
// ranges, but may be stale for other ranges.
type Table struct {
	Federation string `json:"federation"`
	// Cluster is the name of the cluster that this table belongs to.
	Cluster string `json:"cluster"`
	// Active is false while the cluster is inactive because it is new, wiped, restored or replaced.
	// An inactive cluster serves no paths.
	Active bool `json:"active"`
	// LastToken is the cluster's last token at the time the table was read. It is visible only to operators.
	LastToken uint64   `json:"last_token,string"`
	Clusters  Clusters `json:"clusters"`
	Routes    Routes   `json:"routes"`
}

// ClusterInactiveMessage is the error message that a cluster returns until its routing table is confirmed.
const ClusterInactiveMessage = "the cluster is inactive because it is new, wiped, restored or replaced: " +
	"see `lockstep routes activate --help`"

// IsClusterRemoved reports whether the table's cluster was removed from its federation. t may be nil.
func (t *Table) IsClusterRemoved() bool { return t != nil && t.LocalCluster().State() == StateRemoved }

// LocalCluster returns the entry for the table's own cluster.
func (t *Table) LocalCluster() Cluster {
	self, _ := t.Clusters.Find(t.Cluster)
	return self
}

// OwnsRoute reports whether the table's cluster serves the paths covered by r.
func (t *Table) OwnsRoute(r Route) bool { return t.Active && r.Cluster == t.Cluster && !r.IsPending() }

// IsMoveTarget reports whether r is a pending route to the table's cluster.
func (t *Table) IsMoveTarget(r Route) bool { return r.IsPending() && r.Cluster == t.Cluster }

// StoresRouteData reports whether the table's cluster is responsible for r's data, either as its owner or as
// the source or target of a pending move.
func (t *Table) StoresRouteData(r Route) bool {
	return t.OwnsRoute(r) || t.IsMoveTarget(r) || r.SourceCluster == t.Cluster
}

// ServesPath reports whether the table's cluster serves path. A nil table serves every path.
func (t *Table) ServesPath(path string) bool { return t == nil || t.OwnsRoute(t.Routes.Find(path)) }

// ServesPrefix reports whether the table's cluster serves all paths at and below a prefix. t may be nil.
func (t *Table) ServesPrefix(prefix string) bool {
	return t == nil || t.Active && !slices.ContainsFunc(t.Routes.ForPrefix(prefix), func(r Route) bool { return !t.OwnsRoute(r) })
}

// ServesRange reports whether the table's cluster serves every path in r.
func (t *Table) ServesRange(r Range) bool {
	return t.Active && !slices.ContainsFunc(t.Routes.ClipToRange(r), func(part Route) bool { return !t.OwnsRoute(part) })
}

// Validate returns an error if the table is malformed. Tables received over the network must be
// validated before use.
func (t *Table) Validate() error {
	if err := cmp.Or(ValidateName("federation", t.Federation), t.Clusters.Validate(), t.Routes.validate()); err != nil {
		return err
	}
	for _, name := range append(t.Routes.Owners(), t.Cluster) {
		if _, found := t.Clusters.Find(name); !found {
			return fmt.Errorf("the routing table does not list cluster %.64q", name)
		}
	}
	switch {
	case t.Active && len(t.Routes) == 0:
		return fmt.Errorf("the routing table for cluster %s is confirmed but has no routes", t.Cluster)
	case t.sizeBytes() > maxTableBytes:
		return fmt.Errorf("routing table is too large (%d bytes, maximum %d): use fewer routes or shorter names", t.sizeBytes(), maxTableBytes)
	case t.MaxToken() > maxTokenCounter:
		return fmt.Errorf("token counter %d is too high: fencing tokens must fit in 53 bits", t.MaxToken())
	}
	return nil
}

func (t *Table) sizeBytes() (n int) {
	for _, r := range t.Routes {
		n += tableEntryOverheadBytes + len(r.Prefix) + len(r.Cluster) + len(r.SourceCluster)
	}
	for _, c := range t.Clusters {
		n += tableEntryOverheadBytes + len(c.Name) + len(strings.Join(c.AllAddresses(), ", "))
	}
	return n
}

// MaxToken returns the maximum of the token counter and every route's Version.
func (t *Table) MaxToken() uint64 { return max(t.LastToken, t.Routes.maxRouteVersion()) }

// TableChange describes an update to one cluster's routing table.
type TableChange struct {
	// Before and After are the old and new tables. Before is nil if the cluster had no table.
	Before, After *Table
}

// AffectsPrefix reports whether the cluster started or stopped serving any path at or below prefix.
func (c *TableChange) AffectsPrefix(prefix string) bool {
	if c.Before == nil {
		return !c.After.ServesPrefix(prefix)
	}
	differs := func(before, after Route) bool { return c.Before.OwnsRoute(before) != c.After.OwnsRoute(after) }
	if prefix != lockpath.Namespace(prefix) {
		return differs(c.Before.Routes.Find(prefix), c.After.Routes.Find(prefix))
	}
	prefixes := []string{prefix}
	if prefix == Root {
		prefixes = slices.Concat(c.Before.Routes, c.After.Routes).Prefixes()
	}
	for _, namespace := range prefixes {
		before, after := c.Before.Routes.forNamespace(namespace), c.After.Routes.forNamespace(namespace)
		for _, r := range slices.Concat(before, after) {
			if differs(before.routeForSlot(r.FirstSlot), after.routeForSlot(r.FirstSlot)) {
				return true
			}
		}
	}
	return false
}

// ReportUsage reports the usage of the table's limits.
func (t *Table) ReportUsage(r capacity.UsageReport) {
	var routed, spread capacity.TopConsumer
	for _, prefix := range t.Routes.Prefixes() {
		if prefix != lockpath.Root {
			routed.Used++
		}
		if t.Routes.IsSpread(prefix) {
			spread.Used++
		}
	}
	r.Observe(capacity.RoutedNamespaces, routed, MaxRoutedNamespaces)
	r.Observe(capacity.SpreadNamespaces, spread, MaxSpreadNamespaces)
	r.Observe(capacity.RouteTableBytes, capacity.TopConsumer{Used: int64(t.sizeBytes())}, maxTableBytes)
	r.Observe(capacity.FederationClusters, capacity.TopConsumer{Used: int64(len(t.Clusters))}, MaxClusters)
}
