package serve

import (
	"fmt"
	"runtime/debug"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// recoverPanic turns a panic into a failed request. Only defer it in code that does not modify shared
// state. In particular, a panic while applying a log entry must crash the node.
func (req *request) recoverPanic() {
	if panicValue := recover(); panicValue != nil {
		req.fail(req.reportPanic(panicValue))
	}
}

// recoverPanicAsError is like recoverPanic, but sets *err instead of responding.
func (req *request) recoverPanicAsError(err *error) {
	if panicValue := recover(); panicValue != nil {
		*err = &ProblemError{req.reportPanic(panicValue)}
	}
}

// reportPanic logs a panic and returns the problem to send to the client.
func (req *request) reportPanic(panicValue any) *lockstepv1.Problem {
	req.server.ReportPanic(req.Principal(), panicValue)
	return invalidRequestProblem("internal error on %s (see the server log); please report this bug and do not retry the request",
		req.server.identity.Node)
}

// ReportPanic logs and counts a panic in a request handler.
func (s *Server) ReportPanic(principal string, panicValue any) {
	s.panicCount.Add(1)
	s.logger.Error("panic while handling a request; please report this bug",
		"principal", principal, "panic", panicValue, "stack", string(debug.Stack()))
	if s.onPanic != nil {
		s.onPanic(fmt.Sprint(panicValue))
	}
}

// PanicCount returns the number of requests that failed with a panic.
func (s *Server) PanicCount() uint64 { return s.panicCount.Load() }
