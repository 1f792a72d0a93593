package serve

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

const defaultWaitTrees, maxWaitTrees = 50, 500

func getWaitGraph(req *request) {
	limit := min(cmp.Or(req.frame.GetGetWaitGraph().GetLimit(), defaultWaitTrees), maxWaitTrees)
	query := engine.WaitGraphQuery{
		Prefix: req.readPath, MaxTrees: int(limit), Now: req.readView.logTime, IgnoredPaths: req.server.alertIgnoredPaths,
		Throttle: req.timeSlice.recordWorkAndMaybeYield,
	}
	if req.leadership != nil {
		query.Pollers = req.server.tryLockTracker.ActivePollers(req.readView.logTime)
	}
	graph := req.readView.WaitGraph(query)
	out := protoconv.WaitGraph(&graph)
	out.ReadInfo = req.readView.readInfo
	out.Sessions = req.sessionInfosByIDs(req.annotateWaitTrees(out.GetRoots(), graph.Roots, nil))
	req.replyAndShareSearch(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_WaitGraph{WaitGraph: out}})
}

// annotateWaitTrees adds try-lock counts and lease flags to the protobuf form of a wait graph. It appends
// the IDs of all sessions in the graph to the given slice and returns the result.
func (req *request) annotateWaitTrees(
	out []*lockstepv1.BlockingLock, trees []engine.BlockingLock, mentioned []engine.SessionID,
) []engine.SessionID {
	for i := range trees {
		l := &trees[i]
		out[i].Attempts = req.tryLockStats(cmp.Or(l.PolledPath, l.Path))
		for k := range l.Holders {
			out[i].Holders[k].IsLease = req.readView.IsLease(l.Holders[k].Session)
			mentioned = append(mentioned, l.Holders[k].Session)
		}
		for k := range l.Requests {
			mentioned = append(mentioned, l.Requests[k].Waiter.Session)
			mentioned = req.annotateWaitTrees(out[i].GetRequests()[k].GetHeldLocks(), l.Requests[k].HeldLocks, mentioned)
		}
	}
	return mentioned
}

// BlockingAges describes how long requests have been blocked. Clients that are actively polling are treated
// as waiters.
type BlockingAges struct {
	// WaitAges covers all waits, and GrantAges covers the oldest grants blocking them.
	WaitAges, GrantAges []PathAge
}

// PathAge is the age of a wait or grant on a path.
type PathAge struct {
	Path string
	Age  time.Duration
}

// BlockingAges returns the current waits on the leader, and the zero value on other nodes. It ignores
// permissions. It takes time proportional to the number of waiters and does not block the apply loop.
func (s *Server) BlockingAges() BlockingAges {
	leadership := s.leaderTracker.Current()
	if leadership == nil {
		return BlockingAges{}
	}
	now := leadership.Now()
	pollers := s.tryLockTracker.ActivePollers(now)
	var waiters uint64
	s.replica.WithReadLock(func(e *engine.Engine) { waiters = e.Counts().Waiters })
	if waiters == 0 && len(pollers) == 0 {
		return BlockingAges{} // avoid creating a view, which triggers copy-on-write in the engine
	}
	toAges := func(all []engine.PathStartTime) (ages []PathAge) {
		for _, b := range all {
			ages = append(ages, PathAge{b.Path, max(now.Sub(b.StartedAt), 0)})
		}
		return ages
	}
	waits, grants := s.replica.View().WaitsAndBlockers(pollers)
	return BlockingAges{WaitAges: toAges(waits), GrantAges: toAges(grants)}
}
