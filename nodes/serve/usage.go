package serve

import (
	"cmp"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// MaxUsages is the maximum number of principals whose usage a response reports.
const MaxUsages = 1000

// usages returns resource usage by principal. Operators see all principals, and other clients only see
// their own.
func (s *Server) usages(principal string, operator bool) (all []*lockstepv1.Usage) {
	var used []engine.Usage
	s.replica.Read(func(e *engine.Engine) {
		if operator {
			used = e.Usages()
		} else {
			used = []engine.Usage{e.UsageOf(principal)}
		}
	})
	now := s.clocks.Mono.Now()
	loads := s.conns.requests(now)
	if operator { // include busy read-only clients, which have no sessions
		for principal, n := range loads {
			if n.all.now(now) >= 1 && !slices.ContainsFunc(used, func(u engine.Usage) bool { return u.Principal == principal }) {
				used = append(used, engine.Usage{Principal: principal})
			}
		}
	}
	slices.SortFunc(used, func(a, b engine.Usage) int {
		return cmp.Or(cmp.Compare(b.MemoryBytes+b.ValueBytes, a.MemoryBytes+a.ValueBytes),
			cmp.Compare(b.Sessions, a.Sessions), cmp.Compare(a.Principal, b.Principal))
	})
	for _, u := range used[:min(len(used), MaxUsages)] {
		usage := protoconv.Usage(u)
		n := loads[u.Principal]
		usage.RequestsPerSecond, usage.BusiestAddress = n.all.now(now), n.busiest(now)
		all = append(all, usage)
	}
	return all
}
