package propose

import (
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// The responses to a burst of clients and their next requests take longer than a commit. So the proposer lingers for up to burstFactor
// times as long.
const burst, burstFactor = 32, 3

// Responding tells the proposer that the entry in flight is applied, and that no client has its response yet. The commands that
// arrive from now on may be those that it lingers for.
func (p *Proposer) Responding() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.early = len(p.queue)
}

// worthwhile returns the queue length to linger for if n more commands are awaited, or 0.
func (p *Proposer) worthwhile(n int) int {
	if n < 2 || p.cfg.Linger == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(n+p.early, p.cfg.BatchCommands)
}

// linger delays the next batch until the queue has the wanted length. It waits for at most the duration of the previous
// commit, capped at Config.Linger, unless it waits for a burst.
//
// Clients in a closed loop send their next request when they have the last reply. Without linger
// they split into two halves, and each half waits while the other's entry is in flight. Every entry
// costs each node a sync, so throughput would halve and no client would wait less.
func (p *Proposer) linger(wanted int, took time.Duration) {
	p.mu.Lock()
	if len(p.queue) >= wanted {
		p.mu.Unlock()
		return
	}
	p.wanted = wanted
	select {
	case <-p.enough: // a leftover signal
	default:
	}
	p.mu.Unlock()

	limit := min(took, p.cfg.Linger)
	if wanted >= burst {
		limit *= burstFactor
	}
	timer := p.clock.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.enough:
	case <-timer.Chan():
	case <-p.ended:
	}
	p.mu.Lock()
	p.wanted = 0
	p.mu.Unlock()
}

// awaited returns how many commands are likely to follow an entry. A client whose request was queued sends nothing, and a
// waiter that got its lock does. So the release of the new holder shares an entry with the next acquire of the old one.
//
// Commands of the service itself do not count. Nor do those of principals that have sent more than their quotas allow while
// the entry was in flight. Lingering cannot make them faster, and all others would wait with them.
func awaited(batch []pending, applied *replica.Applied, took time.Duration) (n int) {
	var sent map[string]int
	for i := range batch {
		if w := &batch[i]; w.Quota > 0 {
			if sent == nil {
				sent = map[string]int{}
			}
			sent[w.Principal]++
		}
	}
	counts := func(w *pending) bool {
		return w.Principal != "" && !w.Exhausted && (w.Quota == 0 || float64(sent[w.Principal]) <= max(1, float64(w.Quota)*took.Seconds()))
	}
	for i := range batch {
		if !waits(applied.Outcome.Results[i]) && counts(&batch[i]) {
			n++
		}
	}
	for _, command := range applied.HandOffs {
		if counts(&batch[command-1]) {
			n++
		}
	}
	return n
}

func waits(result engine.Result) bool {
	_, queued := result.(*engine.Queued)
	leased, is := result.(*engine.Leased)
	return queued || is && leased.Waiter != 0
}
