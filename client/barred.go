package client

import (
	"cmp"
	"errors"
	"time"
)

// barredAfter is for how long most nodes must refuse this client before it ends what would otherwise wait forever. A node
// may learn late that they accept a certificate again.
const barredAfter = 2 * time.Second

// refusal returns what a node said that does not permit this client to connect, or nil. most reports whether most
// nodes said so: a single one may have a wrong clock.
func (e *roundError) refusal() (most bool, why error) {
	refused := 0
	for _, err := range e.errs {
		if errors.Is(err, ErrNotPermitted) {
			why = cmp.Or(why, err)
			refused++
		}
	}
	return 2*refused > len(e.errs), why
}

// noteRoundLocked notes whether the nodes bar this client. why is that of a round of dialling without a connection, or nil
// after one with a connection.
func (l *link) noteRoundLocked(why error) {
	var all *roundError
	l.barred = nil
	if errors.As(why, &all) {
		if most, refusal := all.refusal(); most {
			now := l.client.mono().Now()
			if l.barredSince.IsZero() {
				l.barredSince = now
			}
			if now.Sub(l.barredSince) >= barredAfter {
				l.barred = refusal
			}
			return
		}
	}
	l.barredSince = time.Time{}
}

// refusal returns what a node said that does not permit this client to connect, or nil.
func (l *link) refusal() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all *roundError
	if l.barred != nil || l.conn != nil || !errors.As(l.why, &all) {
		return l.barred
	}
	_, why := all.refusal()
	return why
}

// bar ends all watches, because no node serves them any more.
func (h *watchHub) bar(why error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.barLocked(why)
}

func (h *watchHub) barLocked(why error) {
	for w := range h.all {
		w.failLocked(why)
	}
}
