package serve

import (
	"cmp"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// MaxUsageEntries is the maximum number of principals whose usage a response reports.
const MaxUsageEntries = 1000

// usageByPrincipal returns resource usage by principal. Operators see all principals, and other clients only see
// their own.
func (s *Server) usageByPrincipal(principal string, isOperator bool) (all []*lockstepv1.Usage) {
	var used []engine.Usage
	s.replica.WithReadLock(func(e *engine.Engine) {
		if isOperator {
			used = e.Usages()
		} else {
			used = []engine.Usage{e.UsageOf(principal)}
		}
	})
	now := s.clocks.Mono.Now()
	loads := s.clientConns.loadsByPrincipal(now)
	if isOperator { // include busy read-only clients, which have no sessions
		for principal, n := range loads {
			if n.totalRate.valueAt(now) >= 1 && !slices.ContainsFunc(used, func(u engine.Usage) bool { return u.Principal == principal }) {
				used = append(used, engine.Usage{Principal: principal})
			}
		}
	}
	slices.SortFunc(used, func(a, b engine.Usage) int {
		return cmp.Or(cmp.Compare(b.MemoryBytes+b.ValueBytes, a.MemoryBytes+a.ValueBytes),
			cmp.Compare(b.Sessions, a.Sessions), cmp.Compare(a.Principal, b.Principal))
	})
	for _, u := range used[:min(len(used), MaxUsageEntries)] {
		usage := protoconv.Usage(u)
		n := loads[u.Principal]
		usage.RequestsPerSecond, usage.BusiestAddress = n.totalRate.valueAt(now), n.busiestHost(now)
		all = append(all, usage)
	}
	return all
}
