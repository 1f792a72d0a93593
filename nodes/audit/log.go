package audit

import (
	"context"

	"lockstep/nodes/group/replica"
)

// Log is the audit log of one node. Its methods may be called from any goroutine. All except Search
// return quickly.
type Log interface {
	replica.Sink
	// Note records something that is not in the replicated log. It sets the time and the position.
	Note(r Record)
	// Search answers a query from this node's log. If that takes long, it returns what it has found so far, with Found.Next.
	Search(ctx context.Context, q Query) (Found, error)
	// Lost returns how many records the log could not write since the process began.
	Lost() uint64
}
