package protoconv

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/engine"
)

//lockstep:copy RouteTable(*routes.Table) *lockstepv1.RouteTable
//lockstep:copy FromRange(*lockstepv1.Range) routes.Range
//lockstep:copy RangeCursor(*lockstepv1.GetRange) engine.RecordKey Kind=AfterKind Path=AfterPath ID=AfterId
//lockstep:copy Draining(*engine.ActiveDrain) *lockstepv1.ActiveDrain
//lockstep:copy CopiedValue(*engine.CopiedValue) *lockstepv1.CopiedValue
//lockstep:copy RangeSummary(*engine.RangeSummary) *lockstepv1.RangeState Served=- DrainNumber=- Locks=- Page=- More=-
//lockstep:copy fromInitRoutes(*lockstepv1.InitRoutes) *engine.InitRoutes Cluster=-
//lockstep:copy fromActivateCluster(*lockstepv1.ActivateCluster) *engine.ActivateCluster Token=-

// RoutesIfPartiallyServed returns the routing table if other clusters serve part of prefix, and nil otherwise.
func RoutesIfPartiallyServed(view *engine.FilteredView, prefix string) *lockstepv1.RouteTable {
	if prefix != routes.Root && view.ServesPrefix(prefix) {
		return nil
	}
	return RouteTable(view.Routes())
}
