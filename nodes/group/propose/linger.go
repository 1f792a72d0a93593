package propose

import (
	"time"

	"lockstep/engine"
	"lockstep/nodes/group/replica"
)

// Responding to a large batch and receiving the follow-up requests takes longer than a commit. If the
// number of expected commands reaches burst, the proposer multiplies its maximum wait by burstFactor.
const burst, burstFactor = 32, 3

// Responding records the current queue length, so that commands that are already queued are not mistaken for
// follow-up requests. It must be called after each entry is applied and before its responses are sent.
func (p *Proposer) Responding() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.early = len(p.queue)
}

// lingerTarget returns the queue length to wait for when n more commands are expected, or 0 to skip lingering.
func (p *Proposer) lingerTarget(n int) int {
	if n < 2 || p.cfg.Linger == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(n+p.early, p.cfg.BatchCommands)
}

// linger delays the next batch until the queue reaches the wanted length. The delay is limited to the previous
// commit's duration or Config.Linger, whichever is shorter, multiplied by burstFactor for bursts.
//
// Closed-loop clients send their next request as soon as they get a response. Without a delay they
// split into two groups that alternate entries. Since every entry costs an fsync on each node, that
// would halve throughput without improving latency.
func (p *Proposer) linger(wanted int, took time.Duration) {
	p.mu.Lock()
	if len(p.queue) >= wanted {
		p.mu.Unlock()
		return
	}
	p.wanted = wanted
	select {
	case <-p.enough: // discard a stale signal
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

// awaited estimates how many follow-up commands an entry will trigger. A client whose request was
// queued will not send one, but a waiter that was just granted a lock will. This lets the new holder's
// release share an entry with the previous holder's next acquire.
//
// Internal commands are excluded, as are principals that exceeded their rate quota while the entry was
// in flight. Waiting for a throttled principal would only delay everyone else.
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
