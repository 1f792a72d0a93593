package authn

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const rejectionLogInterval = time.Second

// rejectionLogger is rate-limited because anyone who can reach the port can trigger it.
type rejectionLogger struct {
	logger *slog.Logger
	clock  clockwork.Clock

	mu            sync.Mutex
	lastLoggedAt  time.Time
	unloggedCount int
}

func (r *rejectionLogger) logRejection(remote net.Addr, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unloggedCount++
	now := r.clock.Now()
	if !r.lastLoggedAt.IsZero() && now.Sub(r.lastLoggedAt) < rejectionLogInterval {
		return
	}
	r.logger.Warn("rejected a connection", "remote", remote.String(), "error", cause, "rejected", r.unloggedCount)
	r.unloggedCount, r.lastLoggedAt = 0, now
}
