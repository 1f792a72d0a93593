package model

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// breakDeadlock resolves a deadlock involving w by rejecting the youngest request that breaks all of
// w's cycles. It returns the cycle and whether w is still waiting.
func (s *Service) breakDeadlock(w *waiter) (links history.List[history.Link], waits bool) {
	victim, broken := s.victim(w)
	if victim == nil {
		return "", true
	}
	s.endWait(victim, history.EndDeadlock)
	broken.Position = s.position()
	s.deadlocks = append(s.deadlocks, broken)
	if len(s.deadlocks) > s.limits.MaxDeadlocks {
		s.forgetDeadlock()
	}
	s.settle()
	return broken.Links, s.waitsStill(w)
}

// forgetDeadlock evicts the oldest record from the namespace with the most deadlocks.
func (s *Service) forgetDeadlock() {
	where, count := make([]string, len(s.deadlocks)), map[string]int{}
	for i, d := range s.deadlocks {
		where[i] = namespaceOf(d.Links.Items()[0].Path)
		count[where[i]]++
	}
	most := slices.Max(slices.Collect(maps.Values(count)))
	gone := slices.IndexFunc(where, func(namespace string) bool { return count[namespace] == most })
	s.deadlocks = slices.Delete(slices.Clone(s.deadlocks), gone, gone+1)
}

// victim returns the youngest request whose removal breaks every wait cycle through w, along with a
// shortest such cycle. It returns nil if w is not deadlocked.
func (s *Service) victim(w *waiter) (victim *waiter, broken history.Deadlock) {
	if s.blocksNoWaiter(w) {
		return nil, broken
	}
	stuck := s.stuck()
	cycle := s.cycle(w, stuck)
	if len(cycle) == 0 {
		return nil, broken
	}
	for _, link := range cycle {
		without := maps.Clone(stuck)
		delete(without, link.at)
		if len(s.cycle(w, without)) == 0 && (victim == nil || link.at.seniority().compare(victim.seniority()) > 0) {
			victim = link.at
		}
	}
	first := slices.IndexFunc(cycle, func(l link) bool { return l.at == victim })
	var links []history.Link
	for _, l := range slices.Concat(cycle[first:], cycle[:first]) {
		links = append(links, history.Link{
			Session: l.at.session.id, Owner: l.at.owner, Path: l.at.requested[0].Path, Mode: l.at.requested[0].Mode, Token: l.token,
		})
	}
	return victim, history.Deadlock{
		Links: history.ListOf(links[:min(len(links), s.limits.MaxDeadlockLinks)]...), CycleLength: uint32(len(links)),
	}
}

// detects reports whether a scheme uses deadlock detection. Wait-die and wound-wait need it too,
// because an older owner can move ahead of an existing waiter. Lock ordering needs it for upgrades.
func detects(s history.Scheme) bool {
	return s != history.Timeout
}

func (s *Service) waitsStill(w *waiter) bool { return slices.Contains(w.session.waits, w) }

// stuck returns the waiters that would remain blocked even if all other owners released their locks.
func (s *Service) stuck() map[*waiter]bool {
	stuck := make(map[*waiter]bool)
	all := those(s.waiting(), s.fit)
	for _, w := range all {
		stuck[w] = true
	}
	// Sorting is only an optimization. Most requests wait for those ahead of them, so the loop converges
	// faster in queue order.
	slices.SortFunc(all, func(a, b *waiter) int { return a.key.compare(b.key) })
	for again := true; again; {
		again = false
		for _, w := range all {
			if stuck[w] && s.admits(w, func(g *grant, ahead *waiter) bool {
				return stuck[ahead] || g != nil && g.revocation == 0 && slices.ContainsFunc(s.waitsOf(g), func(v *waiter) bool { return stuck[v] })
			}) {
				delete(stuck, w)
				again = true
			}
		}
	}
	return stuck
}

// blockers returns the waiters that block a request, with the tokens of their blocking grants.
func (s *Service) blockers(w *waiter) (next []*waiter, tokens []uint64) {
	for _, o := range s.obstacles(w) {
		if o.grant != nil && o.grant.revocation != 0 {
			continue // the grant is being revoked, so it cannot block forever
		}
		if o.grant == nil {
			next, tokens = append(next, o.ahead), append(tokens, 0)
			continue
		}
		for _, to := range s.waitsOf(o.grant) {
			if to != w || !w.mine(o.grant) {
				next, tokens = append(next, to), append(tokens, o.grant.token)
			}
		}
	}
	return next, tokens
}

// waitsOf returns the pending requests that keep g from being released. These belong to its owner or
// to sessions nested under that owner.
func (s *Service) waitsOf(g *grant) (all []*waiter) {
	if w := g.session.waitOf(g.owner); w != nil {
		all = append(all, w)
	}
	if !s.nested || g.session.over() {
		return all
	}
	for _, x := range s.sessions {
		if slices.Contains(x.outers, history.EnclosingOwner{Session: g.session.id, Owner: g.owner}) {
			all = append(all, x.waits...)
		}
	}
	slices.SortFunc(all, func(v, w *waiter) int { return cmp.Compare(v.id, w.id) })
	return all
}

// blocksNoWaiter reports whether w and its owner's grants are certain not to block other requests.
func (s *Service) blocksNoWaiter(w *waiter) bool {
	return len(w.session.outers) == 0 && !slices.ContainsFunc(w.session.grants, w.mine) && !slices.ContainsFunc(w.places, func(p place) bool {
		queue := s.locks[p.path].queue
		return queue[len(queue)-1] != w
	})
}

// link is an edge in a deadlock cycle. It holds a waiting request and the token of the grant that
// blocks it, or 0 if it is blocked by another waiter.
type link struct {
	at    *waiter
	token uint64
}

// cycle returns a shortest wait cycle that includes from and consists only of stuck requests, or nil
// if there is none.
func (s *Service) cycle(from *waiter, stuck map[*waiter]bool) []link {
	ways := [][]link{{{at: from}}}
	seen := map[*waiter]bool{}
	for ; len(ways) > 0 && stuck[from]; ways = ways[1:] {
		last := len(ways[0]) - 1
		next, tokens := s.blockers(ways[0][last].at)
		for i, to := range next {
			if !stuck[to] || seen[to] {
				continue
			}
			seen[to] = true
			way := slices.Clone(ways[0])
			way[last].token = tokens[i]
			if to == from {
				return way
			}
			ways = append(ways, append(way, link{at: to}))
		}
	}
	return nil
}

// seniority orders owners from oldest to youngest.
type seniority struct{ age, session, owner uint64 }

func (w *waiter) seniority() seniority { return seniority{w.age, w.session.id, w.owner} }

func (a seniority) compare(b seniority) int {
	return cmp.Or(cmp.Compare(a.age, b.age), cmp.Compare(a.session, b.session), cmp.Compare(a.owner, b.owner))
}

func (o obstacle) seniority() seniority {
	if o.grant != nil {
		return o.grant.seniority()
	}
	return o.ahead.seniority()
}

func (g *grant) seniority() seniority { return seniority{g.age, g.session.id, g.owner} }

// blockedByOlder reports whether w is blocked by an older owner that is allowed to preempt it.
func (s *Service) blockedByOlder(w *waiter) bool {
	return slices.ContainsFunc(s.obstacles(w), func(o obstacle) bool {
		return o.seniority().compare(w.seniority()) < 0 && s.canPreempt(o.seniority(), w.seniority(), o.path)
	})
}
