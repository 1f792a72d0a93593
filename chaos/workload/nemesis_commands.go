package workload

import (
	"context"

	"lockstep/chaos/fault"
)

// handleNemesisCommands runs until done is closed.
func (p *clientProcess) handleNemesisCommands(ctx context.Context, done <-chan struct{}) {
	for {
		select {
		case cmd := <-p.deps.Commands:
			switch cmd.Kind {
			case fault.CommandCheckGrants:
				p.tracker.checkAllGrants()
			case fault.CommandWriteUnchecked:
				for _, tracked := range p.tracker.listGrants() {
					p.writeUnderGrant(ctx, tracked, false)
				}
			}
		case <-done:
			return
		}
	}
}
