package metrics

// reportRoutes reports nothing unless the cluster belongs to a federation.
//
// No node knows that a range has no owner: its source has given it away, and its target has not heard of that. But the source's route
// then has a higher number than any that the target knows, because both had the same table before the move. An alert compares the two.
func (r *reading) reportRoutes(metric declare) {
	active := metric("lockstep_routes_active", Gauge,
		"only in a [federation](scaling.md): 0 while the cluster is new, wiped or restored and serves no path, else 1", "federation")
	known := metric("lockstep_routes_known_number", Gauge,
		"only in a federation: the highest number of all routes that this cluster, the `owner`, knows; lower while one awaits its acceptance",
		"federation", "owner")
	given := metric("lockstep_routes_transferred_number", Gauge,
		"only in a federation: the highest number of this cluster's routes to another `owner`", "federation", "owner")
	table := r.stats.Routes
	if table == nil {
		return
	}
	active(number(table.Confirmed), table.Federation)
	settled := table.Highest()
	highest := map[string]uint64{}
	for _, route := range table.Routes {
		if table.Awaits(route) { // the alert must fire until the range is accepted
			settled = min(settled, max(route.Number, 1)-1)
		}
		if route.Cluster != table.Cluster {
			highest[route.Cluster] = max(highest[route.Cluster], route.Number)
		}
	}
	known(float64(settled), table.Federation, table.Cluster)
	for owner, n := range highest {
		given(float64(n), table.Federation, owner)
	}
}
