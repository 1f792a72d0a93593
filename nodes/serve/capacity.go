package serve

import (
	"maps"
	"sync"
	"time"

	"lockstep/api/capacity"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

const (
	// A capacity report that took d to compute is cached for capacityCacheTTLFactor*d, up to maxCapacityAge. This
	// limits the cost to about 2% of a core while keeping reports fresh on small clusters.
	capacityCacheTTLFactor = 50
	maxCapacityAge         = 30 * time.Second
	// capacityReportTimeout limits the wait for a new report, so that a large state cannot make a node's
	// status time out.
	capacityReportTimeout = 200 * time.Millisecond
)

// capacityCache shares one capacity report among status requests and scrapes.
type capacityCache struct {
	mu      sync.Mutex
	sources []func(capacity.UsageReport)
	// refreshDoneCh is closed when the current measurement ends. It is nil between measurements.
	refreshDoneCh chan struct{}
	// cheapReport holds the values that are cheap to compute, and fullScanReport holds those that need a
	// full scan. They are updated separately, because scanning a large state can take longer than
	// capacityReportTimeout.
	cheapReport, fullScanReport capacity.UsageReport
	expiresAt                   time.Time
}

// AddCapacitySource registers a function that measures limits enforced outside the server.
func (s *Server) AddCapacitySource(measure func(capacity.UsageReport)) {
	s.capacityCache.mu.Lock()
	defer s.capacityCache.mu.Unlock()
	s.capacityCache.sources = append(s.capacityCache.sources, measure)
}

// Capacity returns the usage of all limits. If scanning the state is slow, the entries for the
// largest lock, session and namespace come from the previous scan.
func (s *Server) Capacity() capacity.UsageReport {
	c := &s.capacityCache
	c.mu.Lock()
	if c.refreshDoneCh == nil && !s.clocks.Mono.Now().Before(c.expiresAt) {
		c.refreshDoneCh = make(chan struct{})
		go s.measureCapacity(c.sources)
	}
	running := c.refreshDoneCh
	c.mu.Unlock()
	if running != nil {
		s.waitWithTimeout(running, capacityReportTimeout)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	report := capacity.UsageReport{}
	maps.Copy(report, c.cheapReport)
	maps.Copy(report, c.fullScanReport)
	return report
}

func (s *Server) measureCapacity(sources []func(capacity.UsageReport)) {
	var state *engine.CapacityView
	s.replica.WithLock(func(e *engine.Engine) { state = e.CapacityView() })
	start, report := s.clocks.Mono.Now(), capacity.UsageReport{}
	state.MeasureTotals(report)
	s.quotaLimiter.measureCapacity(report, start)
	if leadership := s.leaderTracker.Current(); leadership != nil {
		leadership.MeasureCapacity(report)
	}
	for _, measure := range sources {
		measure(report)
	}
	c := &s.capacityCache
	c.mu.Lock()
	c.cheapReport = report
	c.mu.Unlock()

	scanned := capacity.UsageReport{}
	state.MeasureTopConsumers(scanned)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fullScanReport = scanned
	c.expiresAt = start.Add(min(capacityCacheTTLFactor*s.clocks.Mono.Since(start), maxCapacityAge))
	close(c.refreshDoneCh)
	c.refreshDoneCh = nil
}

func (s *Server) addCapacityToStatus(st *lockstepv1.Status) {
	report := s.Capacity()
	for _, l := range capacity.All() {
		if u, applies := report[l]; applies {
			st.Capacity = append(st.Capacity,
				&lockstepv1.Capacity{Name: l.Name, Used: uint64(u.Used), Limit: uint64(u.Limit), Subject: u.TopConsumer})
		}
	}
}

// RedactCapacityNames removes the names of principals, paths and hosts, which only operators may see.
func RedactCapacityNames(st *lockstepv1.Status) {
	for _, c := range st.GetCapacity() {
		c.Subject = ""
	}
}
