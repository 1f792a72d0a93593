package workload

import (
	"cmp"
	"context"
	"time"
)

// readTimeout is the read timeout when Settings.ShortTimeouts is set.
const readTimeout = 2 * time.Second

// randomizeTimeout returns normal or, occasionally, a timeout of only a few round trips.
func (p *clientProcess) randomizeTimeout(normal time.Duration) time.Duration {
	if p.randIntN(4) > 0 {
		return normal
	}
	return p.randomShortTimeout()
}

func (p *clientProcess) randomShortTimeout() time.Duration {
	return time.Millisecond + p.cfg.Plan.Settings.Latency*time.Duration(1+p.randIntN(16))
}

// withRandomTimeout is like withTimeout, but shortens some timeouts if Settings.ShortTimeouts is set.
// It never does so during the final API check, where HealedCh is nil.
func (p *clientProcess) withRandomTimeout(ctx context.Context, normal time.Duration) (context.Context, context.CancelFunc) {
	if !p.cfg.Plan.Settings.ShortTimeouts || p.deps.HealedCh == nil {
		return p.withTimeout(ctx, normal)
	}
	return p.withTimeout(ctx, p.randomizeTimeout(cmp.Or(normal, readTimeout)))
}
