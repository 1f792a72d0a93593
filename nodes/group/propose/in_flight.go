package propose

import (
	"slices"
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
)

// Every entry costs a sync on each node, so commands are batched while the leader waits for its own
// disk or CPU. While it only waits for the network, entries overlap, and a write takes one round trip
// (Ongaro, Consensus: Bridging Theory and Practice, section 10.2.2).

const (
	// maxEntriesInFlight and half of Config.MaxBatchBytes limit the entries in flight. Other commands stay in
	// the queue, where they can be canceled or overtaken by an expiry. An entry behind a full batch would
	// only wait for a slow link, and make the leader's commits look slow.
	maxEntriesInFlight = 64
	// Overlapping entries are spread over the round trip, so that a burst does not use up the
	// limit. They are minEntrySpacing apart, or the age of the oldest one divided by
	// targetEntriesPerRoundTrip if that is longer.
	minEntrySpacing           = time.Millisecond
	targetEntriesPerRoundTrip = 32
)

type inFlightEntry struct {
	batch                []queuedCommand
	sizeBytes            int
	proposal             *raftwire.Proposal
	lastQuorumRequestSeq uint64
	proposedAt           time.Time
}

// run is the proposer's loop. After Close, it completes the entries in flight and fails the queued commands.
func (p *Proposer) run() {
	var buffer []engine.Command
	for isOpen := true; isOpen; isOpen = p.awaitWork() {
		for p.canPropose() {
			batch := p.nextBatch()
			if batch == nil {
				break
			}
			p.proposeBatch(batch, &buffer)
		}
	}
	for len(p.inFlight) > 0 {
		p.completeOldestEntry()
	}
	for _, w := range p.drainQueues() {
		testprobe.Reached(testprobe.ProposeLeadershipLostWhileQueued)
		w.completion.OnFailure(ErrNotProposed)
	}
}

func (p *Proposer) canPropose() bool {
	return len(p.inFlight) == 0 ||
		p.hasInFlightCapacity() && p.clock.Since(p.lastProposedAt) >= p.entrySpacing() && p.raft.IsWaitingForNetwork()
}

// hasInFlightCapacity reports whether the entries in flight allow another one. No entry overlaps with an ACL
// change, because the credentials of later commands must be checked against it.
func (p *Proposer) hasInFlightCapacity() bool {
	bytes := 0
	for _, e := range p.inFlight {
		if e.batch[len(e.batch)-1].changesACL() {
			return false
		}
		bytes += e.sizeBytes
	}
	return len(p.inFlight) < maxEntriesInFlight && 2*bytes < p.cfg.MaxBatchBytes
}

// entrySpacing returns the minimum time between overlapping entries. An entry must be in flight.
func (p *Proposer) entrySpacing() time.Duration {
	return max(minEntrySpacing, p.lastProposedAt.Sub(p.inFlight[0].proposedAt)/targetEntriesPerRoundTrip)
}

// awaitWork blocks until a batch may be ready, or completes the oldest entry if its outcome is known
// first. It returns false if the proposer is closed.
func (p *Proposer) awaitWork() bool {
	var done <-chan struct{}
	if len(p.inFlight) > 0 {
		done = p.inFlight[0].proposal.Done()
	}
	var due <-chan time.Time
	if delay, isScheduled := p.nextAttemptDelay(); isScheduled {
		timer := p.clock.NewTimer(delay)
		defer timer.Stop()
		due = timer.Chan()
	}
	select {
	case <-done:
		p.completeOldestEntry()
	case <-p.wakeCh:
	case <-due:
		p.mu.Lock()
		p.hasUrgentCommands = true
		p.mu.Unlock()
	case <-p.closeCh:
		return false
	}
	return true
}

// nextAttemptDelay returns how long to wait before trying again to propose the queued commands. It returns
// false if only a new command or a completed entry can allow another proposal.
func (p *Proposer) nextAttemptDelay() (delay time.Duration, isScheduled bool) {
	p.mu.Lock()
	hasCommands := len(p.queue)+len(p.internalQueue) > 0
	isUrgent := p.hasUrgentCommands || len(p.internalQueue) > 0
	p.mu.Unlock()
	elapsed := p.clock.Since(p.lastProposedAt)
	switch {
	case !hasCommands || !p.hasInFlightCapacity():
		return 0, false
	case !isUrgent:
		return throttledEntryDelay - elapsed, true
	case len(p.inFlight) == 0:
		return 0, true
	case elapsed < p.entrySpacing():
		return p.entrySpacing() - elapsed, true
	default: // poll less often the longer the disk takes
		return max(minEntrySpacing, elapsed/8), true
	}
}

// completeOldestEntry waits for the oldest entry in flight and reports its results. If it was the only one,
// the next entry waits for the requests that clients send in response.
func (p *Proposer) completeOldestEntry() {
	e := p.inFlight[0]
	p.inFlight = slices.Delete(p.inFlight, 0, 1)
	response, index, err := e.proposal.Wait()
	took, target := p.clock.Since(e.proposedAt), 0
	if err == nil {
		if len(p.inFlight) == 0 {
			target = p.lingerTargetQueueLen(estimateFollowUpCommands(e.batch, response.(*replica.AppliedEntry), took))
		}
		p.recordCommit(e, index)
	}
	p.completeEntry(e, response, err)
	p.lingerForBatch(target, took)
}
