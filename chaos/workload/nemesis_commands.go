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
				p.validityTracker.checkAllGrants()
			case fault.CommandWriteUnchecked:
				for _, tracked := range p.validityTracker.listGrants() {
					p.writeUnderGrant(ctx, tracked, false)
				}
			}
		case <-done:
			return
		}
	}
}
