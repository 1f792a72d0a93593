package federation

import (
	"cmp"
	"context"
	"slices"

	"lockstep/api/routes"
	"lockstep/internal/prose"
)

// Spread divides a namespace into slots, which remain on the current cluster until Balance or Move is
// called. This cannot be undone. Afterward, the namespace itself cannot be locked or hold a value, and
// all locks in a request must map to the same slot.
func (o *Operator) Spread(ctx context.Context, namespace string) error {
	if err := (routes.Range{Prefix: namespace, SlotCount: routes.SlotsPerNamespace}).Validate(); err != nil {
		return newRouteConflictError("%v", err)
	}
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	owner, err := o.getOrDialCluster(cmp.Or(s.Routes.Find(namespace).Cluster, o.homeCluster.Name()))
	if err != nil {
		return err
	}
	if err := owner.admin.SpreadNamespace(ctx, namespace); err != nil {
		return owner.wrapError(err)
	}
	return o.syncAndCleanRanges(ctx, s, namespace)
}

// Balance distributes the slots of a spread namespace evenly across the active clusters, moving as few
// as possible. If namespace is empty, it balances every spread namespace. All clusters must be
// reachable. It returns the same errors as Move.
func (o *Operator) Balance(ctx context.Context, namespace string, opts MoveOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	if err := s.queryErrors(); err != nil {
		return err
	}
	spread := slices.DeleteFunc(s.Routes.Prefixes(), func(prefix string) bool {
		return !s.Routes.IsSpread(prefix) || namespace != "" && prefix != namespace
	})
	if len(spread) == 0 || len(s.activeClusterNames()) == 0 {
		return newRouteConflictError("there are no slots to balance: first run `lockstep routes spread %s`",
			prose.SafeShellArg(namespace, "NAMESPACE"))
	}
	var moves []routes.Route
	for _, prefix := range spread {
		moves = append(moves, planBalance(s.Routes.ForPrefix(prefix), s.activeClusterNames())...)
	}
	return o.runMoves(ctx, moves, opts)
}

func planBalance(slots routes.Routes, clusters []string) (moves []routes.Route) {
	surplus := map[string]int{}
	for _, r := range slots {
		surplus[r.Cluster] += int(r.SlotCount)
	}
	// Assign the remainder to the clusters that already have the most slots.
	clusters = slices.SortedStableFunc(slices.Values(clusters), func(a, b string) int { return surplus[b] - surplus[a] })
	for i, name := range clusters {
		surplus[name] -= (routes.SlotsPerNamespace + len(clusters) - 1 - i) / len(clusters)
	}
	for _, r := range slices.Backward(slots) {
		for _, name := range clusters {
			n := min(int(r.SlotCount), surplus[r.Cluster], -surplus[name])
			if n <= 0 {
				continue
			}
			surplus[r.Cluster] -= n
			surplus[name] += n
			r.SlotCount -= uint32(n)
			moves = append(moves, routes.Route{
				Range: routes.Range{Prefix: r.Prefix, FirstSlot: r.FirstSlot + r.SlotCount, SlotCount: uint32(n)}, Cluster: name,
			})
		}
	}
	return moves
}
