package world

import (
	"context"
	"time"

	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/replica"
	"lockstep/sim/sandbox"
)

// auditFlushInterval is how long records are buffered. A crash loses any buffered records.
const auditFlushInterval = 100 * time.Millisecond

// auditProgress is a node's persisted audit position. The records themselves go to the oracle.
type auditProgress struct{ lastRecordPosition, completePosition audit.Position }

// auditLog is an in-memory audit log that uses the production collector and translator.
type auditLog struct {
	*audit.Collector
	node    *nodeMachine
	sandbox *sandbox.Sandbox
	// These fields are owned by the apply goroutine.
	translator  audit.EventTranslator
	batch       audit.EventBatch
	lastFlushAt time.Duration
}

var _ audit.Log = (*auditLog)(nil)

func (n *nodeMachine) openAuditLog(sb *sandbox.Sandbox) *auditLog {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	f := n.auditProgress
	return &auditLog{
		Collector: audit.NewCollector(n.id, max(f.completePosition.Epoch, firstEpoch), f.lastRecordPosition, f.completePosition, n.wallTime),
		node:      n, sandbox: sb,
	}
}

// OnApply implements replica.ApplySink. It also flushes buffered records after auditFlushInterval.
func (l *auditLog) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	l.Collector.OnApply(e, a)
	n, w := l.node, l.node.world
	if n.isIntruder || w.Now() < l.lastFlushAt+auditFlushInterval {
		return
	}
	l.batch, l.lastFlushAt = l.TakeBatch(l.batch, false /* last */), w.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.sandbox != l.sandbox {
		return // a crashed process has no effects
	}
	l.translator.ForEachRecord(l.batch, func(r *audit.Record) {
		n.auditProgress.lastRecordPosition = r.Position
		w.deps.Monitors.CheckAuditRecord(n.name, r)
	})
	n.auditProgress.completePosition = l.batch.LastAppliedPosition
	w.deps.Monitors.CheckAuditProgress(n.name, l.batch.LastAppliedPosition.Index)
}

// Search implements audit.Log. Simulated clients never call it.
func (*auditLog) Search(context.Context, audit.Query) (audit.SearchResult, error) {
	return audit.SearchResult{}, nil
}

// LostRecords implements audit.Log.
func (l *auditLog) LostRecords() uint64 { return l.DroppedCount() }
