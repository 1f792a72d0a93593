package diagnosis

import (
	"fmt"
	"strconv"
	"strings"

	"lockstep/api/capacity"
	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// HighestUsage returns the highest reported usage of a limit. For per-node limits, it also returns the node
// name. For replicated state, it prefers the leader's report because followers may lag.
func HighestUsage(c *lockstepv1.Cluster, l *capacity.Limit) (highest capacity.Usage, node string) {
	for _, n := range c.GetNodes() {
		all := n.GetStatus().GetCapacity()
		u := findLimitUsage(all, l)
		if l.Scope != capacity.ScopeNode && nodeName(n) == c.GetLeader() && len(all) > 0 {
			return u, ""
		}
		if u.Limit > 0 && (highest.Limit == 0 || u.Percent() > highest.Percent()) {
			highest, node = u, prose.TextIf(l.Scope == capacity.ScopeNode, nodeName(n))
		}
	}
	return highest, node
}

func findLimitUsage(all []*lockstepv1.Capacity, l *capacity.Limit) capacity.Usage {
	for _, m := range all {
		if m.GetName() == l.Name {
			return capacity.Usage{Used: int64(m.GetUsed()), Limit: int64(m.GetLimit()), TopConsumer: m.GetSubject()}
		}
	}
	return capacity.Usage{}
}

// FormatLimitValue formats n as a size if l is measured in bytes, and as a plain number otherwise.
func FormatLimitValue(l *capacity.Limit, n int64) string {
	if strings.HasSuffix(l.Name, "_bytes") {
		return prose.FormatBytes(n)
	}
	return strconv.FormatInt(n, 10)
}

func nearLimitWarnings(c *lockstepv1.Cluster) (all health.Problems) {
	for _, l := range capacity.All() {
		u, node := HighestUsage(c, l)
		if u.Percent() < capacity.WarnPercent {
			continue
		}
		what := fmt.Sprintf("the %s limit%s is %d%% used (%s: %s of %s%s)", l.Name, prose.TextIf(node != "", " on "+node), int(u.Percent()),
			l.Description, FormatLimitValue(l, u.Used), FormatLimitValue(l, u.Limit),
			prose.TextIf(u.TopConsumer != "", ", largest: "+prose.EscapeControl(u.TopConsumer)))
		all.Add(health.NearLimit, node, what, prose.TextIf(c.GetLeader() == "", "once the cluster has a quorum, ")+l.Remedy)
	}
	return all
}
