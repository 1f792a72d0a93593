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
func (n *MemoryAuditLog) AddRecord(r audit.Record) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.records = append(n.records, r)
}

// TakeRecords returns the records with the given action and clears the log.
func (n *MemoryAuditLog) TakeRecords(action audit.Action) []audit.Record {
	n.mu.Lock()
	defer n.mu.Unlock()
	records := slices.DeleteFunc(n.records, func(r audit.Record) bool { return r.Action != action })
	n.records = nil
	return records
}
