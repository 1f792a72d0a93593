package client

import "time"

// maxGridInterval is the largest interval of the wall-clock grid to which clients align their heartbeats. Waking up
// costs a leader more than a heartbeat does, and so does the quorum check. Clients whose clocks agree share both. A
// wrong clock only loses this saving.
const maxGridInterval = 250 * time.Millisecond

// untilBeat returns the time from wall to the next heartbeat: interval, or up to interval/bundleSlack less to meet the grid. Each finer
// grid contains the wider ones.
func untilBeat(wall time.Time, interval time.Duration) time.Duration {
	grid := maxGridInterval
	for grid > interval/bundleSlack {
		grid /= 2
	}
	return wall.Add(interval).Truncate(grid).Sub(wall)
}

// untilSweep returns the time from wall to the next sweep while the node owes nothing, at most sweepInterval. Sweeps send the pings,
// so they have a grid, too. It lies between the heartbeats, whose answers have arrived by then.
func untilSweep(wall time.Time) time.Duration {
	const offset = sweepInterval / 2
	return wall.Add(offset).Truncate(sweepInterval).Add(offset).Sub(wall)
}
