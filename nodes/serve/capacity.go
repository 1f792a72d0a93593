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
	// A capacity report that took d to compute is cached for capacityReuse*d, up to maxCapacityAge. This
	// limits the cost to about 2% of a core while keeping reports fresh on small clusters.
	capacityReuse  = 50
	maxCapacityAge = 30 * time.Second
	// capacityWait limits the wait for a new report, so that a large state cannot make a node's
	// status time out.
	capacityWait = 200 * time.Millisecond
)

// capacityCache shares one capacity report among status requests and scrapes.
type capacityCache struct {
	mu      sync.Mutex
	sources []func(capacity.Report)
	// running is closed when the current measurement ends. It is nil between measurements.
	running chan struct{}
	// totals holds the values that are cheap to compute, and scanned holds those that need a full scan.
	// They are updated separately, because scanning a large state can take longer than capacityWait.
	totals, scanned capacity.Report
	expires         time.Time
}

// AddCapacitySource registers a function that measures limits enforced outside the server.
func (s *Server) AddCapacitySource(measure func(capacity.Report)) {
	s.capacity.mu.Lock()
	defer s.capacity.mu.Unlock()
	s.capacity.sources = append(s.capacity.sources, measure)
}

// Capacity returns the usage of all limits. If scanning the state is slow, the entries for the
// largest lock, session and namespace come from the previous scan.
func (s *Server) Capacity() capacity.Report {
	c := &s.capacity
	c.mu.Lock()
	if c.running == nil && !s.clocks.Mono.Now().Before(c.expires) {
		c.running = make(chan struct{})
		go s.measureCapacity(c.sources)
	}
	running := c.running
	c.mu.Unlock()
	if running != nil {
		s.await(running, capacityWait)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	report := capacity.Report{}
	maps.Copy(report, c.totals)
	maps.Copy(report, c.scanned)
	return report
}

func (s *Server) measureCapacity(sources []func(capacity.Report)) {
	var state *engine.CapacityView
	s.replica.Locked(func(e *engine.Engine) { state = e.CapacityView() })
	start, report := s.clocks.Mono.Now(), capacity.Report{}
	state.MeasureTotals(report)
	s.limiter.measure(report, start)
	if leadership := s.tracker.Current(); leadership != nil {
		leadership.Measure(report)
	}
	for _, measure := range sources {
		measure(report)
	}
	c := &s.capacity
	c.mu.Lock()
	c.totals = report
	c.mu.Unlock()

	scanned := capacity.Report{}
	state.MeasureLargest(scanned)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scanned = scanned
	c.expires = start.Add(min(capacityReuse*s.clocks.Mono.Since(start), maxCapacityAge))
	close(c.running)
	c.running = nil
}

func (s *Server) describeCapacity(st *lockstepv1.Status) {
	report := s.Capacity()
	for _, l := range capacity.All() {
		if u, applies := report[l]; applies {
			st.Capacity = append(st.Capacity, &lockstepv1.Capacity{Name: l.Name, Used: uint64(u.Used), Limit: uint64(u.Limit), Subject: u.Subject})
		}
	}
}

// HideSubjects removes the names of principals, paths and hosts, which only operators may see.
func HideSubjects(st *lockstepv1.Status) {
	for _, c := range st.GetCapacity() {
		c.Subject = ""
	}
}
