package workload

import (
	"cmp"
	"context"
	"time"
)

// readTimeout bounds the reads of an impatient plan.
const readTimeout = 2 * time.Second

// patience draws a timeout. Some callers give up within a few round trips.
func (p *process) patience(usual time.Duration) time.Duration {
	if p.draw(4) > 0 {
		return usual
	}
	return p.fewTrips()
}

func (p *process) fewTrips() time.Duration {
	return time.Millisecond + p.cfg.Plan.Settings.Latency*time.Duration(1+p.draw(16))
}

// withPatience is like within, but some calls of an impatient plan give up early. Nobody does on the tour, whose Healed is nil.
func (p *process) withPatience(ctx context.Context, usual time.Duration) (context.Context, context.CancelFunc) {
	if !p.cfg.Plan.Settings.Impatient || p.deps.Healed == nil {
		return p.within(ctx, usual)
	}
	return p.within(ctx, p.patience(cmp.Or(usual, readTimeout)))
}
