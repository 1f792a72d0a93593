package engine

import (
	"cmp"
	"time"

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// ActivateCluster is the only command that allows a new, wiped or restored cluster to serve requests.
// Unless OldClusterStopped or First is set, the cluster must be empty and own no ranges. It
// corresponds to Activate and Join in tla/Move.tla.
//
//lockstep:command 42
type ActivateCluster struct {
	Request
	// Table is the result of merging every cluster's table. It must list this cluster with its current epoch.
	Table routes.Table
	// OldClusterStopped confirms that the previous cluster's nodes and lock holders have permanently stopped.
	OldClusterStopped bool
	// NewFederation confirms that no cluster in the federation has ever served requests. This cluster then owns all paths.
	NewFederation bool
	// Token is set by the leader from its wall clock (see TokenAt), so it may differ between retries.
	Token Token
}

func (*ActivateCluster) lock() (string, authz.Permissions) { return everything, authz.Admin }

func (c *ActivateCluster) check() error {
	return cmp.Or(c.checkHeader(), c.Table.Validate(), checkSome("route", c.NewFederation || len(c.Table.Routes) > 0))
}

// TokenAt returns the highest token that a cluster with a correct clock could have issued by time t.
// It has subsecond precision because a cluster can be replaced in less than a second.
func TokenAt(t time.Time) Token {
	second := min(max(t.Unix(), 0), MaxEpoch)
	return FirstToken(uint64(second)) + Token(t.Nanosecond())*TokensPerEpoch/Token(time.Second)
}

func (e *Engine) activateCluster(s *session, c *ActivateCluster) Result {
	if rejection := e.checkAgreement(&c.Table); rejection != nil {
		return rejection
	}
	old, merged := e.Routes(), c.Table
	switch {
	case merged.Cluster != old.Cluster:
		return e.rejectRoutes("this is cluster %s, not %s: check the address", old.Cluster, merged.Cluster)
	case old.Active:
		return &Done{Position: e.position()} // ignore the table, which may include a move that a restore rolled back
	case c.NewFederation && (len(old.Routes) > 0 || len(old.Clusters) > 1):
		return e.rejectRoutes("cluster %s is not the first cluster in federation %s: omit --first", old.Cluster, old.Federation)
	case c.OldClusterStopped:
		// The old cluster may have kept issuing tokens after this cluster was created or restored.
		merged.LastToken = max(merged.LastToken, uint64(c.Token))
	case c.NewFederation && e.epoch > 1, len(old.Routes) > 0, len(merged.Routes.OwnedBy(old.Cluster)) > 0:
		return e.rejectRoutes("cluster %s replaces an earlier cluster: after the old nodes and lock holders have stopped, "+
			"run `lockstep routes activate` with --old-cluster-stopped", old.Cluster)
	case c.NewFederation:
		return e.ownEverything(s, *old)
	case e.hasData():
		return e.rejectRoutes("cluster %s has locks, values, rate limiters or run records: only an empty cluster can be added", old.Cluster)
	}
	if c.NewFederation {
		merged.Routes = routes.AllTo(old.Cluster)
	}
	return e.mergeRoutes(s, &merged)
}

// ownEverything routes all paths to this cluster. It leaves Route.Version at 0, because increasing it
// would fence out the current holders.
func (e *Engine) ownEverything(s *session, table routes.Table) Result {
	table.Active = true
	table.Routes = routes.AllTo(table.Cluster)
	return e.putTable(s, everything, table)
}

func (st *state) hasData() bool {
	for _, l := range cow.All(&st.locks) {
		if l.used() {
			return true
		}
	}
	return cow.Len(&st.records) > 0
}

// RemovedDetail is the error message for requests that a removed cluster no longer serves.
const RemovedDetail = "the cluster was removed from its federation and only redirects clients: use another cluster with --cluster"

// rejectIfRemoved rejects administrative commands after the cluster has been removed from its federation. A
// removed cluster no longer receives credential revocations, so it cannot trust operator credentials.
func (e *Engine) rejectIfRemoved(c Command) Result {
	switch c.(type) {
	case *SetACL, *SetRules, *SetClusters, *SetRoutes, *ActivateCluster, *CopyValues:
		if e.Routes().Removed() {
			return e.rejectRoutes(RemovedDetail)
		}
	}
	return nil
}
