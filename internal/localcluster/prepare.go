package localcluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
)

// Prepare returns the plan of the cluster in the directory, and creates the files that are missing. A
// new cluster has this number of nodes, 1 to MaxNodes, on the first free ports. 0 means the size of the
// existing cluster, or three for a new one. Prepare returns ErrPlan if the directory has another
// cluster, and ErrBusy if another process uses one of its ports.
func (l Layout) Prepare(nodes int, from Ports) (*Plan, error) {
	if nodes < 0 || nodes > MaxNodes {
		return nil, fmt.Errorf("%w: %d nodes: want 1 to %d", ErrPlan, nodes, MaxNodes)
	}
	plan, err := l.Plan()
	switch {
	case err != nil:
	case plan == nil:
		plan, err = l.pick(cmp.Or(nodes, 3), from)
	case nodes != 0 && nodes != len(plan.Members):
		err = fmt.Errorf("%w: %s has a cluster of %d nodes, not %d: leave --nodes out, or start a new cluster with another --data",
			ErrPlan, l.Root, len(plan.Members), nodes)
	default:
		err = plan.taken()
	}
	if err != nil {
		return nil, err
	}
	for i := range plan.Members {
		plan.Members[i].Redis = ""
	}
	return plan, l.Write(plan)
}

// Write writes the missing files of a plan. It writes the plan last, so that an interrupted first start
// is repeated.
func (l Layout) Write(p *Plan) error {
	if err := l.certify(p); err != nil {
		return err
	}
	for _, m := range p.Members {
		if missing(l.Config(m.Node)) {
			if err := write(l.Config(m.Node), l.nodeConfig(p, m), 0o600); err != nil {
				return fmt.Errorf("%w: %w", ErrPlan, err)
			}
		}
	}
	if err := write(filepath.Join(l.ClientDir(), "endpoints"), []byte(strings.Join(p.Addresses(), ",")+"\n"), 0o644); err != nil {
		return fmt.Errorf("%w: %w", ErrPlan, err)
	}
	p.Version = planVersion
	data, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	if err := write(l.planFile(), append(data, '\n'), 0o644); err != nil {
		return fmt.Errorf("%w: %w", ErrPlan, err)
	}
	return nil
}
