package authn

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// refusalLogPause is how long the log says nothing about refused certificates after it has named one.
const refusalLogPause = time.Second

// refusals logs refused certificates, but not each one: anybody who reaches the port can be refused at any
// rate.
type refusals struct {
	logger *slog.Logger
	clock  clockwork.Clock

	mu     sync.Mutex
	logged time.Time
	// unlogged counts refusals since the last line.
	unlogged int
}

func (r *refusals) note(remote net.Addr, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unlogged++
	now := r.clock.Now()
	if !r.logged.IsZero() && now.Sub(r.logged) < refusalLogPause {
		return
	}
	r.logger.Warn("refused a connection", "remote", remote.String(), "error", why, "refused", r.unlogged)
	r.unlogged, r.logged = 0, now
}
