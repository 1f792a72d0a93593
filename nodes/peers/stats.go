package peers

import (
	"maps"
	"sync/atomic"

	"lockstep/api/capacity"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
)

// Stats holds a Manager's counters. The fields are not read atomically.
type Stats struct {
	// Connections and Streams count the connections and streams currently being served.
	Connections, Streams int64
	// RejectedStreams counts rejected streams by error code.
	RejectedStreams map[lockstepv1.Code]uint64
	// Dials and DialFailures count total and failed attempts to connect to other nodes. OpenedStreams counts
	// the streams opened to other nodes.
	Dials, DialFailures, OpenedStreams uint64
	// ResourceUsage is the clients' usage of each resource.
	ResourceUsage map[fairshare.Resource]fairshare.Usage
	// ConnectedByNode reports for each known node whether it is connected.
	ConnectedByNode map[string]bool
}

type statsCounters struct {
	connections, streams               atomic.Int64
	dials, dialFailures, openedStreams atomic.Uint64
}

// Stats returns the counters.
func (m *Manager) Stats() Stats {
	stats := Stats{
		Connections:     m.counters.connections.Load(),
		Streams:         m.counters.streams.Load(),
		Dials:           m.counters.dials.Load(),
		DialFailures:    m.counters.dialFailures.Load(),
		OpenedStreams:   m.counters.openedStreams.Load(),
		ResourceUsage:   make(map[fairshare.Resource]fairshare.Usage),
		ConnectedByNode: make(map[string]bool),
	}
	for _, k := range fairshare.AllResources() {
		stats.ResourceUsage[k] = m.usageTable.Usage(k)
	}
	m.mu.Lock()
	links := maps.Clone(m.linksByNode)
	m.mu.Unlock()
	for node, l := range links {
		stats.ConnectedByNode[node] = l.currentConn() != nil
	}
	stats.RejectedStreams = m.rejectionTracker.copyCounts()
	return stats
}

// MeasureCapacity reports the usage of the resources that clients share on this node.
func (m *Manager) MeasureCapacity(r capacity.UsageReport) { m.usageTable.MeasureCapacity(r) }
