package propose

import "time"

// linger delays the next batch until n more commands arrive, where n is the number of awaited
// commands in the previous entry. It waits for at most the duration of the previous commit, capped at
// Config.Linger.
//
// Clients in a closed loop send their next request when they have the last reply. Without linger
// they split into two halves, and each half waits while the other's entry is in flight. Every entry
// costs each node a sync, so throughput would halve and no client would wait less.
func (p *Proposer) linger(n int, took time.Duration) {
	if n < 2 || p.cfg.Linger == 0 {
		return
	}
	p.mu.Lock()
	p.wanted = min(n+len(p.queue), p.cfg.BatchCommands)
	select {
	case <-p.enough: // a leftover signal
	default:
	}
	p.mu.Unlock()

	timer := p.clock.NewTimer(min(took, p.cfg.Linger))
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

// awaited returns how many commands of an entry have a successor that is worth waiting for. It leaves out those of the service
// itself. It also leaves out the principals that have sent more than their quotas allow while the entry was in flight.
// Lingering cannot make them faster, and all others would wait with them.
func awaited(batch []pending, took time.Duration) (n int) {
	var sent map[string]int
	for i := range batch {
		if w := &batch[i]; w.Quota > 0 {
			if sent == nil {
				sent = map[string]int{}
			}
			sent[w.Principal]++
		}
	}
	for i := range batch {
		w := &batch[i]
		if w.Principal != "" && !w.Exhausted && (w.Quota == 0 || float64(sent[w.Principal]) <= max(1, float64(w.Quota)*took.Seconds())) {
			n++
		}
	}
	return n
}
