package world

import (
	"context"
	"time"

	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/replica"
	"lockstep/sim/sandbox"
)

// auditLinger is how long records are buffered. A crash loses any buffered records.
const auditLinger = 100 * time.Millisecond

// auditFile is a node's persisted audit position. The records themselves go to the oracle.
type auditFile struct{ last, through audit.Position }

// auditLog is an in-memory audit log that uses the production collector and translator.
type auditLog struct {
	*audit.Collector
	node *node
	gate *sandbox.Sandbox
	// These fields are owned by the apply goroutine.
	translator audit.EventTranslator
	batch      audit.EventBatch
	written    time.Duration
}

var _ audit.Log = (*auditLog)(nil)

func (n *node) openAudit(g *sandbox.Sandbox) *auditLog {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	f := n.audited
	return &auditLog{Collector: audit.NewCollector(n.id, max(f.through.Epoch, firstEpoch), f.last, f.through, n.wall), node: n, gate: g}
}

// OnApply implements replica.Sink. It also flushes buffered records after auditLinger.
func (l *auditLog) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	l.Collector.OnApply(e, a)
	n, w := l.node, l.node.world
	if n.intruder || w.Now() < l.written+auditLinger {
		return
	}
	l.batch, l.written = l.TakeBatch(l.batch, false /* last */), w.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.gate != l.gate {
		return // a crashed process has no effects
	}
	l.translator.ForEachRecord(l.batch, func(r *audit.Record) {
		n.audited.last = r.Position
		w.deps.Monitors.Audited(n.name, r)
	})
	n.audited.through = l.batch.AppliedThrough
	w.deps.Monitors.AuditedThrough(n.name, l.batch.AppliedThrough.Index)
}

// Search implements audit.Log. Simulated clients never call it.
func (*auditLog) Search(context.Context, audit.Query) (audit.SearchResult, error) {
	return audit.SearchResult{}, nil
}

// LostRecords implements audit.Log.
func (l *auditLog) LostRecords() uint64 { return l.DroppedCount() }
