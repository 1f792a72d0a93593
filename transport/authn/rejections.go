package authn

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// rejectionLogPause is how long the log says nothing about rejected certificates after it has named one.
const rejectionLogPause = time.Second

// rejections logs rejected certificates, but not each one: anybody who reaches the port can be rejected at any
// rate.
type rejections struct {
	logger *slog.Logger
	clock  clockwork.Clock

	mu     sync.Mutex
	logged time.Time
	// unlogged counts rejections since the last line.
	unlogged int
}

func (r *rejections) note(remote net.Addr, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unlogged++
	now := r.clock.Now()
	if !r.logged.IsZero() && now.Sub(r.logged) < rejectionLogPause {
		return
	}
	r.logger.Warn("rejected a connection", "remote", remote.String(), "error", why, "rejected", r.unlogged)
	r.unlogged, r.logged = 0, now
}
