package serve

import (
	"fmt"
	"runtime/debug"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// recoverPanic turns a panic into a failed request. Only defer it in code that does not modify shared
// state. In particular, a panic while applying a log entry must crash the node.
func (q *request) recoverPanic() {
	if bug := recover(); bug != nil {
		q.fail(q.reportPanic(bug))
	}
}

// recoverAsError is like recoverPanic, but sets *err instead of responding.
func (q *request) recoverAsError(err *error) {
	if bug := recover(); bug != nil {
		*err = &ProblemError{q.reportPanic(bug)}
	}
}

// reportPanic logs a panic and returns the problem to send to the client.
func (q *request) reportPanic(bug any) *lockstepv1.Problem {
	q.server.ReportPanic(q.Principal(), bug)
	return invalid("internal error on %s (see the server log); please report this bug and do not retry the request", q.server.id.Node)
}

// ReportPanic logs and counts a panic in a request handler.
func (s *Server) ReportPanic(principal string, bug any) {
	s.bugs.Add(1)
	s.logger.Error("panic while handling a request; please report this bug",
		"principal", principal, "panic", bug, "stack", string(debug.Stack()))
	if s.bug != nil {
		s.bug(fmt.Sprint(bug))
	}
}

// Bugs returns the number of requests that failed with a panic.
func (s *Server) Bugs() uint64 { return s.bugs.Load() }
