package federation

import (
	"cmp"
	"context"
	"slices"

	"lockstep/api/routes"
	"lockstep/internal/prose"
)

// Spread divides a namespace into slots. They stay with their cluster until Balance or Move moves them. It cannot be undone: from now on,
// the namespace itself has no lock and no value, and the locks of one request must have the same slot.
func (o *Operator) Spread(ctx context.Context, namespace string) error {
	if err := (routes.Range{Prefix: namespace, Slots: routes.Slots}).Validate(); err != nil {
		return reject("%v", err)
	}
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	owner, err := o.connect(cmp.Or(s.Routes.Find(namespace).Cluster, o.home.Name()))
	if err != nil {
		return err
	}
	if err := owner.admin.Spread(ctx, namespace); err != nil {
		return owner.wrap(err)
	}
	return o.settle(ctx, s, namespace)
}

// Balance moves as few slots as it takes to give all active clusters an equal share of a spread namespace. If namespace is empty, it
// does so for all of them. All clusters must answer. It returns the same errors as Move.
func (o *Operator) Balance(ctx context.Context, namespace string, opts MoveOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	if err := s.failures(); err != nil {
		return err
	}
	spread := slices.DeleteFunc(s.Routes.Prefixes(), func(prefix string) bool {
		return !s.Routes.IsSpread(prefix) || namespace != "" && prefix != namespace
	})
	if len(spread) == 0 || len(s.active()) == 0 {
		return reject("there are no slots to balance: first run `lockstep routes spread %s`", prose.ShellArg(namespace, "NAMESPACE"))
	}
	var moves []routes.Route
	for _, prefix := range spread {
		moves = append(moves, balance(s.Routes.Below(prefix), s.active())...)
	}
	return o.moveAll(ctx, moves, opts)
}

// balance returns the moves that divide the slots of one namespace equally among some clusters.
func balance(slots routes.Routes, among []string) (moves []routes.Route) {
	surplus := map[string]int{}
	for _, r := range slots {
		surplus[r.Cluster] += int(r.Slots)
	}
	// The clusters that have most keep the remainder of the division.
	among = slices.SortedStableFunc(slices.Values(among), func(a, b string) int { return surplus[b] - surplus[a] })
	for i, name := range among {
		surplus[name] -= (routes.Slots + len(among) - 1 - i) / len(among)
	}
	for _, r := range slices.Backward(slots) {
		for _, name := range among {
			n := min(int(r.Slots), surplus[r.Cluster], -surplus[name])
			if n <= 0 {
				continue
			}
			surplus[r.Cluster] -= n
			surplus[name] += n
			r.Slots -= uint32(n)
			moves = append(moves, routes.Route{Range: routes.Range{Prefix: r.Prefix, First: r.First + r.Slots, Slots: uint32(n)}, Cluster: name})
		}
	}
	return moves
}
