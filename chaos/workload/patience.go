package workload

import (
	"cmp"
	"context"
	"time"
)

// readTimeout is the read timeout when Settings.ShortTimeouts is set.
const readTimeout = 2 * time.Second

// pickTimeout returns usual or, occasionally, a timeout of only a few round trips.
func (p *process) pickTimeout(usual time.Duration) time.Duration {
	if p.draw(4) > 0 {
		return usual
	}
	return p.fewTrips()
}

func (p *process) fewTrips() time.Duration {
	return time.Millisecond + p.cfg.Plan.Settings.Latency*time.Duration(1+p.draw(16))
}

// withPatience is like within, but shortens some timeouts if Settings.ShortTimeouts is set. It never does
// so during the tour, where Healed is nil.
func (p *process) withPatience(ctx context.Context, usual time.Duration) (context.Context, context.CancelFunc) {
	if !p.cfg.Plan.Settings.ShortTimeouts || p.deps.Healed == nil {
		return p.within(ctx, usual)
	}
	return p.within(ctx, p.pickTimeout(cmp.Or(usual, readTimeout)))
}
