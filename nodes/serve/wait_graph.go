package serve

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// defaultTrees and maxTrees are the default and maximum number of trees in a wait graph.
const defaultTrees, maxTrees = 50, 500

func getWaitGraph(q *request) {
	limit := min(cmp.Or(q.frame.GetGetWaitGraph().GetLimit(), defaultTrees), maxTrees)
	query := engine.WaitQuery{Prefix: q.path, MaxTrees: int(limit), Now: q.view.now, IgnoredPaths: q.server.ignored, Throttle: q.turn.step}
	if q.leadership != nil {
		query.Pollers = q.server.attempts.Pollers(q.view.now)
	}
	graph := q.view.WaitGraph(query)
	out := protoconv.WaitGraph(&graph)
	out.ReadInfo = q.view.info
	out.Sessions = q.describeMentioned(q.completeTrees(out.GetRoots(), graph.Roots, nil))
	q.replyFound(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_WaitGraph{WaitGraph: out}})
}

// completeTrees adds try-lock counts and lease flags to the protobuf form of a wait graph. It appends
// the IDs of all sessions in the graph to the given slice and returns the result.
func (q *request) completeTrees(
	out []*lockstepv1.BlockingLock, trees []engine.BlockingLock, mentioned []engine.SessionID,
) []engine.SessionID {
	for i := range trees {
		l := &trees[i]
		out[i].Attempts = q.attemptsAt(cmp.Or(l.PolledPath, l.Path))
		for k := range l.Holders {
			out[i].Holders[k].IsLease = q.view.IsLease(l.Holders[k].Session)
			mentioned = append(mentioned, l.Holders[k].Session)
		}
		for k := range l.Requests {
			mentioned = append(mentioned, l.Requests[k].Waiter.Session)
			mentioned = q.completeTrees(out[i].GetRequests()[k].GetHeldLocks(), l.Requests[k].HeldLocks, mentioned)
		}
	}
	return mentioned
}

// Blocked describes how long requests have been blocked. Clients that are actively polling are treated
// as waiters.
type Blocked struct {
	// Waits lists all waits, and Grants lists the oldest grants blocking them.
	Waits, Grants []Aged
}

// Aged is the age of a wait or grant on a path.
type Aged struct {
	Path string
	Age  time.Duration
}

// Blocked returns the current waits on the leader, and the zero value on other nodes. It ignores
// permissions. It takes time proportional to the number of waiters and does not block the apply loop.
func (s *Server) Blocked() Blocked {
	leadership := s.tracker.Current()
	if leadership == nil {
		return Blocked{}
	}
	now := leadership.Now()
	pollers := s.attempts.Pollers(now)
	var waiters uint64
	s.replica.Read(func(e *engine.Engine) { waiters = e.Counts().Waiters })
	if waiters == 0 && len(pollers) == 0 {
		return Blocked{} // avoid creating a view, which triggers copy-on-write in the engine
	}
	aged := func(all []engine.PathStart) (ages []Aged) {
		for _, b := range all {
			ages = append(ages, Aged{b.Path, max(now.Sub(b.StartedAt), 0)})
		}
		return ages
	}
	waits, grants := s.replica.View().WaitsAndBlockers(pollers)
	return Blocked{Waits: aged(waits), Grants: aged(grants)}
}
