package detector

import (
	"context"
)

// idleTimeoutTicks is how many ticks to wait for an idle leader's next heartbeat, which is due after 2.5 ticks. A
// timeout adds idleTimeoutTicks-1 misses, because the first tick would still have seen the previous heartbeat.
const idleTimeoutTicks = 3

// Run monitors the leader until ctx is canceled.
//
// While the log is growing, it ticks every Config.CheckInterval. In an idle cluster it ticks on leader
// heartbeats instead, to save wakeups, and the timer only fires if a heartbeat is half a tick late.
func (d *Detector) Run(ctx context.Context) {
	// The timer is restarted after each tick, so a process pause causes only one tick, however long it
	// lasts. This keeps a paused node from suspecting a healthy leader.
	timer, missWeight := d.deps.Clock.NewTimer(d.cfg.CheckInterval), 1
	defer func() { timer.Stop() }()
	var index uint64
	for isMonitoring := true; ; {
		next := d.cfg.CheckInterval
		select {
		case <-ctx.Done():
			return
		case <-timer.Chan():
			wasSuspected := d.suspectsLeader()
			d.checkLeaderContact(missWeight)
			missWeight = 1
			if !wasSuspected && d.suspectsLeader() {
				next /= 4 // followers tick at nearly the same time, so the others should agree soon
			}
		case <-d.raft.LeaderActivityCh():
			d.onLeaderActivity()
			prevIndex := index
			index = d.raft.LastIndex()
			if index != prevIndex && isMonitoring && missWeight == 1 {
				continue
			}
			d.checkLeaderContact(0)
			missWeight = 1
			if index == prevIndex {
				missWeight, next = idleTimeoutTicks-1, idleTimeoutTicks*next
			}
		}
		timer.Stop() // Reset would still wake up the runtime at the old deadline
		isMonitoring = d.hasLeaderToMonitor()
		if isMonitoring {
			timer = d.deps.Clock.NewTimer(next)
		}
	}
}

func (d *Detector) onLeaderActivity() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ticksSinceHeartbeat = 0
}

func (d *Detector) suspectsLeader() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.suspectsLeaderLocked()
}

func (d *Detector) hasLeaderToMonitor() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.leader != ""
}
