package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/api/routes"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
)

// Conflicts checks whether two clusters may be granting the same locks, and returns a description of
// each problem found. It probes all current and former addresses, as well as the clusters in the
// client configuration. s must be a recent Status, or empty if the home cluster is standalone.
func (o *Operator) Conflicts(ctx context.Context, s *Status) []string {
	if s.Federation == "" && len(clientapi.Of(o.homeCluster).ConfiguredClusters()) == 1 {
		return nil
	}
	prober := o.probeKnownAddresses(ctx)
	return o.findConflicts(ctx, s, prober)
}

// CheckConflicts returns an error if [Operator.Conflicts] finds any problems. Call it before Move,
// Spread, Balance or Remove to avoid propagating routes from a cluster that should not be active.
func (o *Operator) CheckConflicts(ctx context.Context) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	return o.checkConflicts(ctx, s, o.probeKnownAddresses(ctx))
}

func (o *Operator) findConflicts(ctx context.Context, s *Status, prober *addressProber) []string {
	var all []string
	if s.Federation == "" {
		for _, n := range prober.results {
			if n.isActive() && n.clusterName != o.homeCluster.Name() && slices.Contains(n.table.Clusters.Names(), o.homeCluster.Name()) {
				return []string{describeStandaloneConflict(o.homeCluster.Name(), n.federationName)}
			}
		}
		return nil
	}
	var unlistedTables []*routes.Table
	for _, n := range prober.findUnlistedClusters(s) {
		entry, known := o.knownClusters.Find(n.clusterName)
		m, listed := s.findMember(n.clusterName)
		switch {
		case n.isStandalone && listed:
			all = append(all, describeStandaloneConflict(n.clusterName+" at "+n.address, s.Federation))
		case !n.isActive() || n.federationName != s.Federation:
		case !known:
			unlistedTables = append(unlistedTables, n.table)
		case listed && m.isActive():
			all = append(all, fmt.Sprintf("two clusters named %s are active, one of them at %s", n.clusterName, n.address))
		case n.table.LocalCluster().Epoch < entry.Epoch:
			all = append(all, fmt.Sprintf("cluster %s was replaced, but the old one is still active at %s", n.clusterName, n.address))
		}
	}
	if suspected := s.findRouteOverlaps(unlistedTables); len(suspected) > 0 {
		// Check again, because a range that moved between two table reads only appears to have two owners.
		for _, overlap := range o.collectStatus(ctx).findRouteOverlaps(unlistedTables) {
			if slices.Contains(suspected, overlap) {
				all = append(all, fmt.Sprintf("clusters %s and %s both serve %v", overlap.first.Cluster, overlap.second.Cluster, overlap.second.Range))
			}
		}
	}
	if len(all) == 0 {
		return s.describeUnilateralActivations()
	}
	return all
}

// describeUnilateralActivations reports clusters that were activated without involving the others. This is unsafe even
// if no routes overlap, because they are missing their predecessors' locks and revocations.
func (s *Status) describeUnilateralActivations() (all []string) {
	active := slices.DeleteFunc(slices.Clone(s.Clusters), func(m Member) bool { return !m.isActive() })
	for _, m := range active {
		for _, other := range active {
			entry, listed := other.Table.Clusters.Find(m.Name)
			_, knowsOther := m.Table.Clusters.Find(other.Name)
			if listed && !knowsOther && entry.Epoch < m.Table.LocalCluster().Epoch {
				all = append(all, fmt.Sprintf("cluster %s has lost data, and was initialized or activated without cluster %s", m.Name, other.Name))
				break
			}
		}
	}
	return all
}

func describeStandaloneConflict(cluster, federation string) string {
	return fmt.Sprintf("cluster %s serves all paths because it lost its routes and is missing the setting federation: %s", cluster, federation)
}

// checkConflicts returns the conflicts as an error.
func (o *Operator) checkConflicts(ctx context.Context, s *Status, prober *addressProber) (err error) {
	for _, conflict := range o.findConflicts(ctx, s, prober) {
		err = errors.Join(err, newRouteConflictError(`SPLIT BRAIN: %s: see docs/troubleshoot/disaster-recovery.md`, conflict))
	}
	return cmp.Or(err, s.checkActivationsAnnounced())
}

// checkActivationsAnnounced rejects an active cluster whose epoch is newer than the other active clusters
// know. Activate announces the epoch first, but a revoked operator can only write to a wiped or restored cluster.
func (s *Status) checkActivationsAnnounced() error {
	for _, m := range s.Clusters {
		var announced uint64
		for _, other := range s.Clusters {
			if other.Name != m.Name && other.isActive() {
				entry, _ := other.Table.Clusters.Find(m.Name)
				announced = max(announced, entry.Epoch)
			}
		}
		if m.isActive() && announced != 0 && m.Table.LocalCluster().Epoch > announced {
			return newRouteConflictError("cluster %s was activated without the other clusters, possibly with a revoked operator key: "+
				"stop it, recreate it empty or from an earlier backup, and activate it again", m.Name)
		}
	}
	return nil
}

// findUnlistedClusters finds serving clusters whose cluster IDs do not appear in s, and returns one probe
// result for each.
func (p *addressProber) findUnlistedClusters(s *Status) (others []probeResult) {
	seen := map[string]bool{}
	for _, m := range s.Clusters {
		if m.Err == nil {
			seen[clientapi.Of(m.Client).ClusterID()] = true
		}
	}
	for _, n := range p.results {
		if !seen[n.clusterID] && (n.isStandalone || n.isActive()) {
			seen[n.clusterID] = true
			others = append(others, n)
		}
	}
	return others
}

type routeOverlap struct{ first, second routes.Route }

func (s *Status) findRouteOverlaps(unlistedTables []*routes.Table) (all []routeOverlap) {
	tables := slices.Clone(unlistedTables)
	for _, m := range s.Clusters {
		if m.isActive() {
			tables = append(tables, m.Table)
		}
	}
	for i, a := range tables {
		for _, b := range tables[i+1:] {
			all = append(all, findTableOverlaps(a, b)...)
		}
	}
	return all
}

func findTableOverlaps(a, b *routes.Table) (all []routeOverlap) {
	for _, prefix := range slices.Concat(a.Routes, b.Routes).Prefixes() {
		if mayHideRoutes(a, prefix) || mayHideRoutes(b, prefix) {
			continue
		}
		for _, first := range a.Routes.ClipToRange(routes.Range{Prefix: prefix}) {
			for _, second := range b.Routes.ClipToRange(first.Range) {
				if a.OwnsRoute(first) && b.OwnsRoute(second) {
					all = append(all, routeOverlap{first, second})
				}
			}
		}
	}
	return all
}

// mayHideRoutes reports whether the ACL may have hidden a namespace's routes. A zero counter indicates that
// the table was filtered for a non-operator.
func mayHideRoutes(t *routes.Table, namespace string) bool {
	return t.LastToken == 0 && t.Routes.Find(namespace).Prefix != namespace
}

// deactivateReplacedClusters deactivates replaced clusters that have come back online. It returns an error
// for each one, because its lock holders may still be running.
func (o *Operator) deactivateReplacedClusters(ctx context.Context, s *Status, prober *addressProber) (joinedErr error) {
	for _, n := range prober.findUnlistedClusters(s) {
		// A cluster that was mistakenly activated with --first has a newer epoch but is not a replacement.
		replaced := slices.ContainsFunc(s.Clusters, func(m Member) bool {
			if !m.isActive() || !n.isActive() {
				return false
			}
			entry, _ := m.Table.Clusters.Find(n.clusterName)
			return entry.Epoch > n.table.LocalCluster().Epoch && slices.Contains(entry.AllAddresses(), n.address)
		})
		if replaced {
			joinedErr = errors.Join(joinedErr, o.deactivateReplacedCluster(ctx, n))
		}
	}
	return joinedErr
}

func (o *Operator) deactivateReplacedCluster(ctx context.Context, n probeResult) error {
	c, err := o.dialAddresses(ctx, n.address)
	if err != nil {
		return err
	}
	defer c.disconnect()
	successor, _ := o.knownClusters.Find(n.clusterName)
	if err := c.admin.SetClusters(ctx, admin.ClusterUpdate{Federation: o.federationName, Clusters: routes.Clusters{successor}}); err != nil {
		return c.wrapError(err)
	}
	return newRouteConflictError(
		"the replaced cluster %s at %s was still granting locks, and is now inactive: stop its nodes and its lock holders",
		n.clusterName, n.address)
}
