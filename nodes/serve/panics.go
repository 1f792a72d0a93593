package serve

import (
	"fmt"
	"runtime/debug"
)

// recoverPanic turns a panic into a failure of one request. It must be deferred only in code that modifies no shared state. It never
// covers the application of an entry: a replica that cannot apply one has to stop.
func (q *request) recoverPanic() {
	if bug := recover(); bug != nil {
		q.server.ReportPanic(q.Principal(), bug)
		q.fail(invalid("%s cannot answer this request because of a bug, which it has logged: "+
			"please report it, and do not repeat the request", q.server.id.Node))
	}
}

// ReportPanic logs and counts a panic that ended a request of a principal.
func (s *Server) ReportPanic(principal string, bug any) {
	s.bugs.Add(1)
	s.logger.Error("a request could not be answered because of a bug in this program: please report it",
		"principal", principal, "panic", bug, "stack", string(debug.Stack()))
	if s.bug != nil {
		s.bug(fmt.Sprint(bug))
	}
}

// Bugs returns how many requests could not be answered because of a bug.
func (s *Server) Bugs() uint64 { return s.bugs.Load() }
