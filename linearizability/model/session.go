package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

type session struct {
	id    uint64
	state history.SessionState
	// why distinguishes expiry from an explicit close when state is SessionExpired.
	why        history.EndReason
	secretHash string
	principal  string
	label      string
	ttl, grace time.Duration
	silence    time.Duration
	opened     history.Position
	// grantsChanged is the position of the last change to the session's grants.
	grantsChanged history.Position

	// outers lists the owners that this session is nested under. They all have the same principal.
	outers []history.EnclosingOwner

	lastSequence uint64
	acked        uint64
	responses    map[uint64]response
	// outcomes holds the wait outcomes that the client has not acknowledged.
	outcomes []history.WaitOutcome
	// ages contains the ages of recently aborted owners that have not been granted a lock since.
	ages []ownerAge
	// lease is set if this session represents a lease, in which case ttl is the requested hold limit.
	lease *lease

	// grants is sorted by token, and waits by arrival.
	grants []*grant
	waits  []*waiter
}

type ownerAge struct{ owner, age uint64 }

// response is a cached result and its request body. The body is empty if the request was canceled
// before it arrived.
type response struct {
	asked  history.Command
	result history.Result
}

func (x *session) over() bool { return x.state == history.SessionExpired }

// waitOf returns an owner's pending request, or nil. An owner can have at most one.
func (x *session) waitOf(owner uint64) *waiter {
	return first(x.waits, func(w *waiter) bool { return w.owner == owner })
}

// holdsBehind reports whether an owner holds a lock that comes after path in the same namespace.
func (x *session) holdsBehind(owner uint64, path string) bool {
	return slices.ContainsFunc(x.grants, func(g *grant) bool {
		return g.owner == owner && namespaceOf(g.lock.path) == namespaceOf(path) && g.lock.path > path
	})
}

// acknowledge discards acknowledged responses and wait outcomes.
func (x *session) acknowledge(acked uint64, seen history.Position) {
	if acked > x.acked {
		x.acked = acked
		maps.DeleteFunc(x.responses, func(sequence uint64, _ response) bool { return sequence <= acked })
	}
	x.outcomes = slices.DeleteFunc(x.outcomes, func(o history.WaitOutcome) bool {
		return o.Position.Compare(seen) <= 0
	})
}

// end terminates a session and starts cleaning up its grants and waiters.
func (s *Service) end(x *session, why history.EndReason) {
	x.state, x.why = history.SessionExpired, why
	kind := history.ChangeSessionExpired
	if why == history.EndSessionEnded {
		kind = history.ChangeSessionEnded
	}
	s.change(history.Change{Kind: kind, Session: x.id})
	i, _ := slices.BinarySearchFunc(s.ending, x.id, func(e *session, id uint64) int { return cmp.Compare(e.id, id) })
	s.ending = slices.Insert(s.ending, i, x)
	for s.mayFree() && s.sessions[x.id] != nil {
		s.freeNext(x)
	}
}

// mayFree reports whether the entry has cleanup budget left.
func (s *Service) mayFree() bool { return s.freed < s.limits.CleanupsPerEntry && s.moves > 0 }

// freeEnded cleans up terminated sessions in ID order, up to the per-entry limits.
func (s *Service) freeEnded() {
	for s.mayFree() && len(s.ending) > 0 {
		s.freeNext(s.ending[0])
	}
}

// freeNext performs one cleanup step. It removes waiters in arrival order, then grants in token order,
// and finally the session itself.
func (s *Service) freeNext(x *session) {
	s.freed++
	switch {
	case len(x.waits) > 0:
		s.evictWaiter(x.waits[0], x.why)
	case len(x.grants) > 0:
		g := x.grants[0]
		s.spend(g.lock.depth())
		if g.persistent && g.revocation == 0 {
			s.leaveBehind(g, x.why)
			return
		}
		s.endGrant(g, x.why)
	default:
		s.ending = slices.DeleteFunc(s.ending, func(o *session) bool { return o == x })
		delete(s.sessions, x.id)
		s.change(history.Change{Kind: history.ChangeSessionDeleted, Session: x.id})
	}
}
