package metrics

import (
	"time"

	"github.com/hashicorp/raft"
)

// InstrumentLogStore returns a store that measures how long writes to inner take.
func (m *Metrics) InstrumentLogStore(inner raft.LogStore) raft.LogStore {
	return instrumentedLogStore{inner, m}
}

type instrumentedLogStore struct {
	raft.LogStore
	metrics *Metrics
}

// Raft detects MonotonicLogStore with a type assertion, so the wrapper must implement it too.
var (
	_ raft.LogStore          = instrumentedLogStore{}
	_ raft.MonotonicLogStore = instrumentedLogStore{}
)

// IsMonotonic implements raft.MonotonicLogStore.
func (s instrumentedLogStore) IsMonotonic() bool {
	inner, ok := s.LogStore.(raft.MonotonicLogStore)
	return ok && inner.IsMonotonic()
}

// StoreLog implements raft.LogStore.
func (s instrumentedLogStore) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (s instrumentedLogStore) StoreLogs(entries []*raft.Log) error {
	start := time.Now()
	err := s.LogStore.StoreLogs(entries)
	s.metrics.logWriteDuration.Observe(time.Since(start).Seconds())
	s.metrics.logEntriesWritten.Add(float64(len(entries)))
	return err
}
