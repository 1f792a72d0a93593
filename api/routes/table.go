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
	// MaxNamespaces is the maximum number of namespaces with their own routes.
	MaxNamespaces = 1024
	// MaxSpread is the maximum number of spread namespaces.
	MaxSpread = 16

	// maxBytes ensures that a table fits in one request. rowBytes is the size allowed for the numeric
	// fields of each route or cluster.
	maxBytes = 768 << 10
	rowBytes = 48
	// maxCounter keeps tokens within 53 bits.
	maxCounter = 1<<53 - 1<<40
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

// InactiveDetail is the error message that a cluster returns until its routing table is confirmed.
const InactiveDetail = "the cluster is inactive because it is new, wiped, restored or replaced: see `lockstep routes activate --help`"

// Removed reports whether the table's cluster was removed from its federation. t may be nil.
func (t *Table) Removed() bool { return t != nil && t.Self().State() == Removed }

// Self returns the entry for the table's own cluster.
func (t *Table) Self() Cluster {
	self, _ := t.Clusters.Find(t.Cluster)
	return self
}

// Owns reports whether the table's cluster serves the paths covered by r.
func (t *Table) Owns(r Route) bool { return t.Active && r.Cluster == t.Cluster && !r.Pending() }

// Awaits reports whether r is a pending route to the table's cluster.
func (t *Table) Awaits(r Route) bool { return r.Pending() && r.Cluster == t.Cluster }

// Stores reports whether the table's cluster is responsible for r's data, either as its owner or as
// the source or target of a pending move.
func (t *Table) Stores(r Route) bool { return t.Owns(r) || t.Awaits(r) || r.SourceCluster == t.Cluster }

// Serves reports whether the table's cluster serves path. A nil table serves every path.
func (t *Table) Serves(path string) bool { return t == nil || t.Owns(t.Routes.Find(path)) }

// ServesAll reports whether the table's cluster serves all paths at and below a prefix. t may be nil.
func (t *Table) ServesAll(prefix string) bool {
	return t == nil || t.Active && !slices.ContainsFunc(t.Routes.Below(prefix), func(r Route) bool { return !t.Owns(r) })
}

// ServesRange reports whether the table's cluster serves every path in r.
func (t *Table) ServesRange(r Range) bool {
	return t.Active && !slices.ContainsFunc(t.Routes.In(r), func(part Route) bool { return !t.Owns(part) })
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
	case t.bytes() > maxBytes:
		return fmt.Errorf("routing table is too large (%d bytes, maximum %d): use fewer routes or shorter names", t.bytes(), maxBytes)
	case t.Highest() > maxCounter:
		return fmt.Errorf("token counter %d is too high: fencing tokens must fit in 53 bits", t.Highest())
	}
	return nil
}

func (t *Table) bytes() (n int) {
	for _, r := range t.Routes {
		n += rowBytes + len(r.Prefix) + len(r.Cluster) + len(r.SourceCluster)
	}
	for _, c := range t.Clusters {
		n += rowBytes + len(c.Name) + len(strings.Join(c.AllAddresses(), ", "))
	}
	return n
}

// Highest returns the maximum of the token counter and every route's Number.
func (t *Table) Highest() uint64 { return max(t.LastToken, t.Routes.highest()) }

// Change describes an update to one cluster's routing table.
type Change struct {
	// Before and After are the old and new tables. Before is nil if the cluster had no table.
	Before, After *Table
}

// Concerns reports whether the cluster started or stopped serving any path at or below prefix.
func (c *Change) Concerns(prefix string) bool {
	if c.Before == nil {
		return !c.After.ServesAll(prefix)
	}
	differs := func(before, after Route) bool { return c.Before.Owns(before) != c.After.Owns(after) }
	if prefix != lockpath.Namespace(prefix) {
		return differs(c.Before.Routes.Find(prefix), c.After.Routes.Find(prefix))
	}
	prefixes := []string{prefix}
	if prefix == Root {
		prefixes = slices.Concat(c.Before.Routes, c.After.Routes).Prefixes()
	}
	for _, namespace := range prefixes {
		before, after := c.Before.Routes.of(namespace), c.After.Routes.of(namespace)
		for _, r := range slices.Concat(before, after) {
			if differs(before.at(r.FirstSlot), after.at(r.FirstSlot)) {
				return true
			}
		}
	}
	return false
}

// Measure reports the usage of the table's limits.
func (t *Table) Measure(r capacity.Report) {
	var routed, spread capacity.Top
	for _, prefix := range t.Routes.Prefixes() {
		if prefix != lockpath.Root {
			routed.Used++
		}
		if t.Routes.IsSpread(prefix) {
			spread.Used++
		}
	}
	r.Observe(capacity.RoutedNamespaces, routed, MaxNamespaces)
	r.Observe(capacity.SpreadNamespaces, spread, MaxSpread)
	r.Observe(capacity.RouteBytes, capacity.Top{Used: int64(t.bytes())}, maxBytes)
	r.Observe(capacity.Clusters, capacity.Top{Used: int64(len(t.Clusters))}, MaxClusters)
}
