package metrics

// reportRoutes emits the routing table metrics. They are only reported if the cluster belongs to a federation.
//
// These metrics let an alert detect an incomplete move, in which the source cluster has given up a
// range but the destination has not accepted it. Each route has a version number that increases when
// it moves. If a move is incomplete, the version that the source reports for the destination is higher
// than any version that the destination reports itself.
func (d *scrapeData) reportRoutes(metric declareMetricFunc) {
	active := metric("lockstep_routes_active", KindGauge,
		"Whether the cluster is active (1), or is new, wiped or restored and awaiting activation (0). Federations only.", "federation")
	known := metric("lockstep_routes_known_number", KindGauge,
		"Highest route number known to this cluster (`owner`), held back while a route awaits acceptance. Federations only.",
		"federation", "owner")
	transferred := metric("lockstep_routes_transferred_number", KindGauge,
		"Highest route number that this cluster has for each other `owner`. Federations only.", "federation", "owner")
	table := d.stats.Routes
	if table == nil {
		return
	}
	active(boolToFloat(table.Active), table.Federation)
	settled := table.MaxToken()
	highest := map[string]uint64{}
	for _, route := range table.Routes {
		if table.IsMoveTarget(route) { // the alert must fire until the range is accepted
			settled = min(settled, max(route.Version, 1)-1)
		}
		if route.Cluster != table.Cluster {
			highest[route.Cluster] = max(highest[route.Cluster], route.Version)
		}
	}
	known(float64(settled), table.Federation, table.Cluster)
	for owner, n := range highest {
		transferred(float64(n), table.Federation, owner)
	}
}
