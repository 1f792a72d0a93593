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
	if s.Federation == "" && len(clientapi.Of(o.home).ConfiguredClusters()) == 1 {
		return nil
	}
	v := o.quickSurvey(ctx)
	return o.conflicts(ctx, s, v)
}

// CheckConflicts returns an error if [Operator.Conflicts] finds any problems. Call it before Move,
// Spread, Balance or Remove to avoid propagating routes from a cluster that should not be active.
func (o *Operator) CheckConflicts(ctx context.Context) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	return o.checkConflicts(ctx, s, o.quickSurvey(ctx))
}

func (o *Operator) conflicts(ctx context.Context, s *Status, v *survey) []string {
	var all []string
	if s.Federation == "" {
		for _, n := range v.nodes {
			if n.isActive() && n.name != o.home.Name() && slices.Contains(n.table.Clusters.Names(), o.home.Name()) {
				return []string{describeStandalone(o.home.Name(), n.federation)}
			}
		}
		return nil
	}
	var outsiders []*routes.Table
	for _, n := range v.otherIncarnations(s) {
		entry, known := o.known.Find(n.name)
		m, listed := s.member(n.name)
		switch {
		case n.standalone && listed:
			all = append(all, describeStandalone(n.name+" at "+n.address, s.Federation))
		case !n.isActive() || n.federation != s.Federation:
		case !known:
			outsiders = append(outsiders, n.table)
		case listed && m.isActive():
			all = append(all, fmt.Sprintf("two clusters named %s are active, one of them at %s", n.name, n.address))
		case n.table.OwnCluster().Epoch < entry.Epoch:
			all = append(all, fmt.Sprintf("cluster %s was replaced, but the old one is still active at %s", n.name, n.address))
		}
	}
	if suspected := s.doubleClaims(outsiders); len(suspected) > 0 {
		// Check again, because a range that moved between two table reads only appears to have two owners.
		for _, claim := range o.collectStatus(ctx).doubleClaims(outsiders) {
			if slices.Contains(suspected, claim) {
				all = append(all, fmt.Sprintf("clusters %s and %s both serve %v", claim.first.Cluster, claim.second.Cluster, claim.second.Range))
			}
		}
	}
	if len(all) == 0 {
		return s.selfActivated()
	}
	return all
}

// selfActivated reports clusters that were activated without involving the others. This is unsafe even
// if no routes overlap, because they are missing their predecessors' locks and revocations.
func (s *Status) selfActivated() (all []string) {
	active := slices.DeleteFunc(slices.Clone(s.Clusters), func(m Member) bool { return !m.isActive() })
	for _, m := range active {
		for _, other := range active {
			entry, listed := other.Table.Clusters.Find(m.Name)
			_, knowsOther := m.Table.Clusters.Find(other.Name)
			if listed && !knowsOther && entry.Epoch < m.Table.OwnCluster().Epoch {
				all = append(all, fmt.Sprintf("cluster %s has lost data, and was initialized or activated without cluster %s", m.Name, other.Name))
				break
			}
		}
	}
	return all
}

func describeStandalone(cluster, federation string) string {
	return fmt.Sprintf("cluster %s serves all paths because it lost its routes and is missing the setting federation: %s", cluster, federation)
}

// checkConflicts returns the conflicts as an error.
func (o *Operator) checkConflicts(ctx context.Context, s *Status, v *survey) (err error) {
	for _, conflict := range o.conflicts(ctx, s, v) {
		err = errors.Join(err, reject(`SPLIT BRAIN: %s: see docs/troubleshoot/disaster-recovery.md`, conflict))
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
		if m.isActive() && announced != 0 && m.Table.OwnCluster().Epoch > announced {
			return reject("cluster %s was activated without the other clusters, possibly with a revoked operator key: "+
				"stop it, recreate it empty or from an earlier backup, and activate it again", m.Name)
		}
	}
	return nil
}

// otherIncarnations finds serving clusters whose cluster IDs do not appear in s, and returns one probe
// result for each.
func (v *survey) otherIncarnations(s *Status) (others []probeResult) {
	seen := map[string]bool{}
	for _, m := range s.Clusters {
		if m.Err == nil {
			seen[clientapi.Of(m.Client).ClusterID()] = true
		}
	}
	for _, n := range v.nodes {
		if !seen[n.clusterID] && (n.standalone || n.isActive()) {
			seen[n.clusterID] = true
			others = append(others, n)
		}
	}
	return others
}

// doubleClaim is a pair of overlapping routes served by different clusters.
type doubleClaim struct{ first, second routes.Route }

func (s *Status) doubleClaims(outsiders []*routes.Table) (all []doubleClaim) {
	tables := slices.Clone(outsiders)
	for _, m := range s.Clusters {
		if m.isActive() {
			tables = append(tables, m.Table)
		}
	}
	for i, a := range tables {
		for _, b := range tables[i+1:] {
			all = append(all, overlaps(a, b)...)
		}
	}
	return all
}

func overlaps(a, b *routes.Table) (all []doubleClaim) {
	for _, prefix := range slices.Concat(a.Routes, b.Routes).Prefixes() {
		if mayHide(a, prefix) || mayHide(b, prefix) {
			continue
		}
		for _, first := range a.Routes.ClipToRange(routes.Range{Prefix: prefix}) {
			for _, second := range b.Routes.ClipToRange(first.Range) {
				if a.OwnsRoute(first) && b.OwnsRoute(second) {
					all = append(all, doubleClaim{first, second})
				}
			}
		}
	}
	return all
}

// mayHide reports whether the ACL may have hidden a namespace's routes. A zero counter indicates that
// the table was filtered for a non-operator.
func mayHide(t *routes.Table, namespace string) bool {
	return t.LastToken == 0 && t.Routes.Find(namespace).Prefix != namespace
}

// deactivatePredecessors deactivates replaced clusters that have come back online. It returns an error
// for each one, because its lock holders may still be running.
func (o *Operator) deactivatePredecessors(ctx context.Context, s *Status, v *survey) (failed error) {
	for _, n := range v.otherIncarnations(s) {
		// A cluster that was mistakenly activated with --first has a newer epoch but is not a replacement.
		replaced := slices.ContainsFunc(s.Clusters, func(m Member) bool {
			if !m.isActive() || !n.isActive() {
				return false
			}
			entry, _ := m.Table.Clusters.Find(n.name)
			return entry.Epoch > n.table.OwnCluster().Epoch && slices.Contains(entry.AllAddresses(), n.address)
		})
		if replaced {
			failed = errors.Join(failed, o.deactivate(ctx, n))
		}
	}
	return failed
}

func (o *Operator) deactivate(ctx context.Context, n probeResult) error {
	c, err := o.dialAddresses(ctx, n.address)
	if err != nil {
		return err
	}
	defer c.disconnect()
	successor, _ := o.known.Find(n.name)
	if err := c.admin.SetClusters(ctx, admin.ClusterUpdate{Federation: o.federation, Clusters: routes.Clusters{successor}}); err != nil {
		return c.wrap(err)
	}
	return reject("the replaced cluster %s at %s was still granting locks, and is now inactive: stop its nodes and its lock holders",
		n.name, n.address)
}
