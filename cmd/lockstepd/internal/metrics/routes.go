package metrics

// reportRoutes reports nothing unless the cluster belongs to a federation.
//
// No node knows that a range has no owner: its source has given it away, and its target has not heard of that. But the source's route
// then has a higher number than any that the target knows, because both had the same table before the move. An alert compares the two.
func (r *reading) reportRoutes(metric declare) {
	confirmed := metric("lockstep_routes_confirmed", Gauge,
		"only in a [federation](scaling.md): 0 while the cluster is new, wiped or restored and serves no path, else 1", "federation")
	known := metric("lockstep_routes_known_number", Gauge,
		"only in a federation: the highest number of all routes that this cluster, the `owner`, knows", "federation", "owner")
	given := metric("lockstep_routes_transferred_number", Gauge,
		"only in a federation: the highest number of this cluster's routes to another `owner`", "federation", "owner")
	table := r.stats.Routes
	if table == nil {
		return
	}
	confirmed(number(table.Confirmed), table.Federation)
	known(float64(table.Highest()), table.Federation, table.Cluster)
	highest := map[string]uint64{}
	for _, route := range table.Routes {
		if route.Cluster != table.Cluster {
			highest[route.Cluster] = max(highest[route.Cluster], route.Number)
		}
	}
	for owner, n := range highest {
		given(float64(n), table.Federation, owner)
	}
}
