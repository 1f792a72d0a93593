package client

import (
	"cmp"
	"errors"
	"time"
)

// rejectionTimeout is how long a majority of the nodes must reject this client before it fails its waiting calls and
// watches. A node may learn late that a certificate is accepted again.
const rejectionTimeout = 2 * time.Second

// refusal returns the error with which a node rejected this client, or nil. majority reports whether most nodes did: a
// single one may have a wrong clock.
func (e *roundError) refusal() (majority bool, why error) {
	refused := 0
	for _, err := range e.errs {
		if errors.Is(err, ErrNotPermitted) {
			why = cmp.Or(why, err)
			refused++
		}
	}
	return 2*refused > len(e.errs), why
}

// noteRoundLocked records whether the nodes reject this client. why is the error of a round of dialling, or nil if it
// succeeded.
func (l *link) noteRoundLocked(why error) {
	var all *roundError
	l.rejected = nil
	if errors.As(why, &all) {
		if majority, refusal := all.refusal(); majority {
			now := l.cluster.mono().Now()
			if l.rejectedSince.IsZero() {
				l.rejectedSince = now
			}
			if now.Sub(l.rejectedSince) >= rejectionTimeout {
				l.rejected = refusal
			}
			return
		}
	}
	l.rejectedSince = time.Time{}
}

// refusal returns the error with which a node rejected this client, or nil.
func (l *link) refusal() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all *roundError
	if l.rejected != nil || l.conn != nil || !errors.As(l.why, &all) {
		return l.rejected
	}
	_, why := all.refusal()
	return why
}

// failAll ends all watches, because no node serves them any more.
func (h *watchHub) failAll(why error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failAllLocked(why)
}

func (h *watchHub) failAllLocked(why error) {
	for w := range h.allLocked() {
		w.failLocked(why)
	}
}
