package httpapi

import (
	"net/http"
	"sync"
	"time"

	"lockstep/gateway/page"
	"lockstep/internal/ratelimit"
)

// pageBudget limits how often a node sends the web page. The page needs no credentials, so no principal pays for it.
type pageBudget struct {
	mu     sync.Mutex
	bucket ratelimit.TokenBucket
}

const pagesPerSecond, pageBurst = 20, 100

func (b *pageBudget) allow(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bucket.Allow(ratelimit.Limit{PerSecond: pagesPerSecond, Burst: pageBurst}, 1, now)
}

func (s *Server) servePage(w http.ResponseWriter, r *http.Request) {
	answerAndClose(w, r, func() {
		if !s.pages.allow(s.clock.Now()) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "This node is asked for its page too often. Reload it, or run `lockstep page`.", http.StatusTooManyRequests)
			return
		}
		page.Serve(w, r)
	})
}
