package diagnosis

import (
	"fmt"
	"time"

	"lockstep/api/health"
	"lockstep/internal/prose"
)

// MaxApplyLag is how much later than the leader a healthy node may apply an entry. It is a time, because
// the number of entries depends on the load. A node that keeps up trails by two syncs and half a round
// trip, which leaves a margin with syncs of 1 s and round trips of 300 ms.
const MaxApplyLag = 3 * time.Second

// LagProblems reports a node that has exceeded MaxApplyLag, and is behind by the given number of log entries.
func LagProblems(node string, entries uint64) (all health.Problems) {
	all.Add(health.NodeLagging, node,
		fmt.Sprintf("%s is more than %s behind the leader (unapplied log entries: %d)", node, prose.FormatDuration(MaxApplyLag), entries),
		"do not stop other nodes, because writes could stall until it catches up; if this persists, check its disk, CPU and network")
	return all
}
