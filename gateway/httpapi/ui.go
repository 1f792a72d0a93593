package httpapi

import (
	"hash/crc32"
	"net"
	"net/http"
	"sync"
	"time"

	"lockstep/gateway/webui"
	"lockstep/internal/ratelimit"
)

// pageBudget limits how often a node sends the web page. The page needs no credentials, so no principal pays for it.
type pageBudget struct {
	mu  sync.Mutex
	all ratelimit.TokenBucket
	// hosts keeps one host from using up all. Hosts share a bucket if their addresses have the same hash.
	hosts [256]ratelimit.TokenBucket
}

// The limits of one host. All hosts together get uiHosts times as much.
const pagesPerSecond, pageBurst, uiHosts = 4, 40, 8

func (b *pageBudget) allow(address string, now time.Time) bool {
	host, _, _ := net.SplitHostPort(address)
	own := &b.hosts[byte(crc32.ChecksumIEEE([]byte(host)))]
	b.mu.Lock()
	defer b.mu.Unlock()
	return own.Allow(ratelimit.Limit{PerSecond: pagesPerSecond, Burst: pageBurst}, 1, now) &&
		b.all.Allow(ratelimit.Limit{PerSecond: uiHosts * pagesPerSecond, Burst: uiHosts * pageBurst}, 1, now)
}

func (s *Server) serveUI(w http.ResponseWriter, r *http.Request) {
	respondAndClose(w, r, func() {
		if !s.pages.allow(r.RemoteAddr, s.clock.Now()) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "This node is asked for its page too often. Reload it, or run `lockstep ui`.", http.StatusTooManyRequests)
			return
		}
		webui.Serve(w, r)
	})
}
