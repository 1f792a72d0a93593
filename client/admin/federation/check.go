package federation

import (
	"context"
	"reflect"
	"slices"

	"lockstep/api/routes"
	"lockstep/client/admin"
	"lockstep/internal/prose"
)

// checkPreconditions returns an error if the move would fail or would change clients' permissions. It does not
// modify either cluster.
func (m *moveRunner) checkPreconditions(ctx context.Context) error {
	entry, _ := m.operator.knownClusters.Find(m.TargetCluster)
	switch {
	case entry.State() != routes.StateActive:
		return newRouteConflictError("cluster %s is %v and cannot accept ranges: choose another cluster", m.TargetCluster, entry.State())
	case m.Range.SlotCount != 0 && !m.source.table.Routes.IsSpread(m.Range.Prefix):
		return newRouteConflictError("%s has no slots: first run `lockstep routes spread %s`",
			m.Range.Prefix, prose.SafeShellArg(m.Range.Prefix, "NAMESPACE"))
	}
	source, err := m.readClusterState(ctx, m.source)
	if err != nil {
		return err
	}
	target, err := m.readClusterState(ctx, m.target)
	if err != nil {
		return err
	}
	const differ = "clusters %s and %s have different %s: " + settingsMismatchAdvice
	switch {
	case !reflect.DeepEqual(source.access.ACL, target.access.ACL):
		return newRouteConflictError(differ, m.SourceCluster, m.TargetCluster, "permissions or quotas")
	case !reflect.DeepEqual(source.access.Passwords, target.access.Passwords):
		return newRouteConflictError(differ, m.SourceCluster, m.TargetCluster, "passwords")
	case !slices.EqualFunc(source.rules, target.rules, sameRules):
		return newRouteConflictError(differ, m.SourceCluster, m.TargetCluster, "rules for "+m.Range.Prefix)
	case source.Values > target.Values+target.FreeLocks || source.ValueBytes > target.ValueBytes+target.FreeValueBytes:
		return newRouteConflictError(
			"%v has %d values (%d bytes), but cluster %s has capacity for %d (%d bytes): choose another cluster or a smaller range",
			m.Range, source.Values, source.ValueBytes, m.TargetCluster, target.Values+target.FreeLocks, target.ValueBytes+target.FreeValueBytes)
	case source.Limiters > target.Limiters+target.FreeLimiters || source.Runs > target.Runs+target.FreeRuns:
		return newRouteConflictError(
			"%v has %d rate limiters and %d run records, but cluster %s can only hold %d and %d: try another cluster or fewer slots",
			m.Range, source.Limiters, source.Runs, m.TargetCluster, target.Limiters+target.FreeLimiters, target.Runs+target.FreeRuns)
	}
	m.State = source.RangeState
	m.opts.reportProgress(m.Step, PhaseChecked)
	return nil
}

type moveClusterState struct {
	admin.RangeState
	clusterSettings
}

func (m *moveRunner) readClusterState(ctx context.Context, c *clusterConn) (s moveClusterState, err error) {
	if err := c.checkNodeFederation(ctx); err != nil {
		return moveClusterState{}, err
	}
	s.RangeState, err = c.admin.RangeState(ctx, m.Range)
	if err != nil {
		return moveClusterState{}, c.wrapError(err)
	}
	s.clusterSettings, err = readSettings(ctx, c.client)
	s.rules = slices.DeleteFunc(s.rules, func(r admin.Rules) bool {
		return r.Path != routes.Root && r.Path != m.Range.Prefix && !m.source.table.Routes.RangeContains(m.Range, r.Path)
	})
	return s, c.wrapError(err)
}

// checkNodeFederation verifies that every reachable node has the federation setting. Without it, a cluster that
// lost its data would serve all paths.
func (c *clusterConn) checkNodeFederation(ctx context.Context) error {
	state, err := c.admin.Cluster(ctx)
	for _, n := range state.Nodes {
		if n.Status != nil && n.Status.Federation != c.table.Federation {
			return newRouteConflictError(
				"node %s in cluster %s is missing the setting federation: %s, which prevents a split brain after data loss: "+
					"set it on all nodes and restart them one at a time", n.Node, c.name, c.table.Federation)
		}
	}
	return c.wrapError(err)
}
