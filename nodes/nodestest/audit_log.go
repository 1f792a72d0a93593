package nodestest

import (
	"context"
	"slices"
	"sync"

	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/replica"
)

// MemoryAuditLog is an in-memory audit log that only keeps node-local records.
type MemoryAuditLog struct {
	mu      sync.Mutex
	records []audit.Record
}

var _ audit.Log = (*MemoryAuditLog)(nil)

// OnApply implements replica.ApplySink.
func (*MemoryAuditLog) OnApply(*engine.Engine, *replica.AppliedEntry) {}

// OnRestore implements replica.ApplySink.
func (*MemoryAuditLog) OnRestore(*engine.Engine) {}

// Search always returns an empty result.
func (*MemoryAuditLog) Search(context.Context, audit.Query) (audit.SearchResult, error) {
	return audit.SearchResult{}, nil
}

// LostRecords returns 0.
func (*MemoryAuditLog) LostRecords() uint64 { return 0 }

// AddRecord implements audit.Log.
func (l *MemoryAuditLog) AddRecord(r audit.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, r)
}

// TakeRecords returns the records with the given action and clears the log.
func (l *MemoryAuditLog) TakeRecords(action audit.Action) []audit.Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	records := slices.DeleteFunc(l.records, func(r audit.Record) bool { return r.Action != action })
	l.records = nil
	return records
}
