package audit

import (
	"context"

	"lockstep/nodes/group/replica"
)

// Log is the audit log of one node. Its methods may be called from any goroutine. All except Search
// return quickly.
type Log interface {
	replica.ApplySink
	// AddRecord adds a node-local record, filling in its time and position.
	AddRecord(r Record)
	// Search queries this node's log. If it runs out of time, it returns partial results and sets
	// SearchResult.NextPosition.
	Search(ctx context.Context, q Query) (SearchResult, error)
	// LostRecords returns the number of records that could not be written since the process started.
	LostRecords() uint64
}
