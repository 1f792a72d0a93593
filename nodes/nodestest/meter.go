package nodestest

import (
	"fmt"
	"sync"
	"time"

	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/serve"
)

// CountingMeter is an observer that counts requests. Several nodes may share one.
type CountingMeter struct {
	mu     sync.Mutex
	counts map[string]int
}

// ObserverFor returns m for every node. It can be used as Config.NewObserver.
func (m *CountingMeter) ObserverFor(string) nodes.MetricsObserver { return m }

// TakeCounts returns the counts since its last call, with keys such as "http ok",
// "http ok untimed", "http login" and "error forbidden".
func (m *CountingMeter) TakeCounts() map[string]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	counts := m.counts
	m.counts = nil
	return counts
}

func (m *CountingMeter) increment(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.counts == nil {
		m.counts = map[string]int{}
	}
	m.counts[key]++
}

// RecordRequest implements serve.RequestMeter.
func (m *CountingMeter) RecordRequest(protocol serve.Protocol, outcome serve.Outcome, took time.Duration) {
	key := fmt.Sprint(protocol, outcome)
	if took == serve.LatencyNotMeasured {
		key += " untimed"
	}
	m.increment(key)
}

// RecordLoginFailure implements serve.RequestMeter.
func (m *CountingMeter) RecordLoginFailure(protocol serve.Protocol) {
	m.increment(protocol.String() + " login")
}

// RecordRedisError implements serve.RequestMeter.
func (m *CountingMeter) RecordRedisError(reason string) { m.increment("error " + reason) }

// RecordFailedTryLock implements serve.RequestMeter.
func (*CountingMeter) RecordFailedTryLock(string) {}

// ObserveLeaderApply does nothing.
func (*CountingMeter) ObserveLeaderApply(*engine.Engine, *replica.AppliedEntry, engine.LogTime) {}

// ObserveHeartbeat does nothing.
func (*CountingMeter) ObserveHeartbeat(time.Duration) {}

// ObserveExpiry does nothing.
func (*CountingMeter) ObserveExpiry(time.Duration) {}
