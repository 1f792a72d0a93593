package serve

import (
	"fmt"
	"runtime/debug"
)

// survive ends a request that panics while the node examines it or computes an answer, and not the node. It must be
// deferred where nothing is changed that other requests use. Nothing that the log decides runs there: a replica
// that cannot apply an entry has to stop.
func (q *request) survive() {
	if bug := recover(); bug != nil {
		q.server.Survived(q.Principal(), bug)
		q.fail(invalid("%s cannot answer this request because of a bug in it, which it has logged: "+
			"please report it, and do not repeat the request", q.server.id.Node))
	}
}

// Survived logs and counts a panic that ended a request of a principal.
func (s *Server) Survived(principal string, bug any) {
	s.bugs.Add(1)
	s.logger.Error("a request could not be answered because of a bug in this program: please report it",
		"principal", principal, "panic", bug, "stack", string(debug.Stack()))
	if s.bug != nil {
		s.bug(fmt.Sprint(bug))
	}
}

// Bugs returns how many requests could not be answered because of a bug.
func (s *Server) Bugs() uint64 { return s.bugs.Load() }
