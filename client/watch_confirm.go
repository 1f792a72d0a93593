package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
)

// watchProof says that a watch has had the events of all commands that were acknowledged before Sent.
type watchProof struct {
	// Number counts the client's requests for a confirmation.
	Number uint64
	Sent   validity.Reading
	// ACLVersion changes when the watch may have begun or stopped to see some locks.
	ACLVersion uint64
}

// confirms holds the state of the hub's requests for a confirmation. One serves all watches, and at most one is in flight.
type confirms struct {
	last watchProof
	// busy is set while last is in flight, and during the pause after its failure.
	busy  bool
	tries int
}

// confirmLocked asks for an EventConfirmed, which it retries until it succeeds. It returns the number of the next request.
func (w *watch) confirmLocked() uint64 {
	w.awaits = w.hub.confirms.last.Number + 1
	if w.subscription != nil {
		w.hub.sendConfirmLocked()
	}
	return w.awaits
}

// confirmOrReport asks for a confirmation, or reports that the last one has not come.
func (w *watch) confirmOrReport() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if w.awaits != 0 {
		w.putLocked(watchItem{event: Event{Kind: EventUnconfirmed}})
		return
	}
	w.confirmLocked()
}

func (h *watchHub) sendConfirmLocked() {
	c := &h.confirms
	if c.busy {
		return
	}
	c.busy = true
	c.last = watchProof{Number: c.last.Number + 1, Sent: h.link.cluster.now()}
	h.conn.confirming.Store(true)
	h.sendLocked(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Confirm{Confirm: &lockstepv1.ConfirmWatches{}}})
}

// endConfirmLocked ends the last request, and sends the next if a watch waits for it.
func (h *watchHub) endConfirmLocked() {
	h.confirms.busy = false
	h.conn.confirming.Store(false)
	for w := range h.allLocked() {
		if w.awaits != 0 && w.subscription != nil {
			h.sendConfirmLocked()
			return
		}
	}
}

// confirmedLocked queues the confirmation behind the events of each watch that waits for one. The node has sent those events
// before, for every subscription that it had started.
func (h *watchHub) confirmedLocked(m *lockstepv1.WatchConfirmed) {
	proof := h.confirms.last
	proof.ACLVersion = m.GetAclVersion()
	for w := range h.allLocked() {
		if w.awaits == 0 || w.subscription == nil || w.subscription.state != subscriptionRunning {
			continue
		}
		if w.awaits <= proof.Number {
			w.awaits = 0
		} else if w.confirmTimer != nil {
			continue // only the cache can use an earlier one, because it looks at the proof
		}
		w.putLocked(watchItem{event: Event{Kind: EventConfirmed, Position: *w.after}, proof: &proof})
	}
	h.confirms.tries = 0
	h.endConfirmLocked()
}

func (h *watchHub) unconfirmedLocked(p *lockstepv1.Problem) {
	c, failed := h.link.cluster, h.channel
	c.mono().AfterFunc(max(c.backoffFor(min(h.confirms.tries, maxProbeTries)), time.Duration(p.GetRetryAfterNs())), func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.channel == failed {
			h.endConfirmLocked()
		}
	})
	h.confirms.tries++
}
