package workload

import (
	"context"

	"lockstep/chaos/fault"
)

// runOrders executes orders from the nemesis until done is closed.
func (p *process) runOrders(ctx context.Context, done <-chan struct{}) {
	for {
		select {
		case o := <-p.deps.Orders:
			switch o.Kind {
			case fault.CommandCheckGrants:
				p.validities.pollAll()
			case fault.CommandWriteUnchecked:
				for _, h := range p.validities.all() {
					p.act(ctx, h, false)
				}
			}
		case <-done:
			return
		}
	}
}
