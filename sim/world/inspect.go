package world

import (
	"context"
	"maps"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/sim/monitors"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

const stallCheckInterval = 131 * time.Millisecond

// waitUntilAllBlocked sleeps for about d and returns once all other goroutines are blocked. A timer is not
// enough, because other timers may fire at the same time and reading the guest clock advances it. The
// scheduler's goroutine count is exact because there is only one thread.
func (w *World) waitUntilAllBlocked(ctx context.Context, d time.Duration) error {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for {
		jitter := time.Duration(137+w.allBlockedPollCount.Add(1)%701) * time.Microsecond / 10 // stagger concurrent callers
		if err := w.WaitUntil(ctx, w.Now()+d+jitter); err != nil {
			return err
		}
		metrics.Read(runnable)
		if runnable[0].Value.Uint64() == 0 && w.mutexDelays.sleepingCount.Load() == 0 {
			return nil
		}
		runtime.Gosched() // let the runtime's background goroutines finish
		d = 0
	}
}

// runStallChecks periodically checks each running process's transport and deadlines until ctx is canceled.
func (w *World) runStallChecks(ctx context.Context) {
	names := slices.Sorted(maps.Keys(w.net.hostsByName))
	for w.waitUntilAllBlocked(ctx, stallCheckInterval) == nil {
		w.mu.Lock()
		for _, name := range names {
			if h := w.net.hostsByName[name]; h.monitor != nil && !h.isPaused {
				h.monitor.CheckStalls()
			}
		}
		for _, n := range w.allNodes() {
			h := w.net.hostsByName[n.name]
			if n.process != nil && !h.isPaused && !n.isPreempted && w.Now() >= max(n.timersDelayedUntil, h.lastDisruptionAt+stallCheckInterval) {
				n.world.deps.Monitors.RecordUndelayedRunTime(n.name, stallCheckInterval, w.plan.Settings.WriteDeadline, n.faultHistory(0))
			}
		}
		w.mu.Unlock()
	}
}

// faultHistory returns the faults affecting the process, including delays that ended within the given
// duration. The caller holds world.mu.
func (n *nodeMachine) faultHistory(within time.Duration) monitors.FaultHistory {
	recentlyDelayed := n.faultEffectsUntil > 0 && n.world.Now() <= n.faultEffectsUntil+within
	return monitors.FaultHistory{HadFailingDisk: n.hadFailingDisk, HasStaleDisk: n.hasStaleDisk, WasDelayed: n.hasBadDisk ||
		n.isPreempted || n.sandbox.IsPaused() ||
		recentlyDelayed}
}

func (h *networkHost) transportMonitorEnv() monitors.ProcessEnv {
	s, clock := h.world.plan.Settings, h.clocks.UnpausableClock()
	return monitors.ProcessEnv{
		Host: h.tcp.Name(), IsNode: !fault.IsClient(h.tcp.Name()), Clock: clock, TCPConfig: tcpConfig(s),
		MaxStreamBacklog:     s.TinyLimits.ValueOr("tcp.maxStreamBacklog", 4<<10),
		MaxUnacceptedStreams: s.TinyLimits.ValueOr("tcp.maxUnacceptedStreams", 32),
		TimeSinceResume:      func() time.Duration { return clock.Now().Sub(h.lastResumeAt) },
		TimeSinceFault:       h.timeSinceFault,
	}
}

// setPaused records that the host's process was paused or resumed. The caller holds world.mu.
func (h *networkHost) setPaused(paused bool) {
	h.isPaused = paused
	h.lastResumeAt = h.clocks.UnpausableClock().Now()
	h.lastDisruptionAt = h.world.Now()
}

func (w *World) recordLinkFault(link directedLink) {
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	w.net.lastFaultAt[link] = w.Now()
}

// timeSinceFault returns the time since a fault has last affected the host, a peer, or the links
// between them. The caller holds world.mu.
func (h *networkHost) timeSinceFault(peer transport.Peer) time.Duration {
	w := h.world
	peerHost, _, _ := strings.Cut(peer.Address, ":")
	local, remote := h.tcp.Name(), w.net.namesByAddress[peerHost]
	other := w.net.hostsByName[remote]
	if other.isPaused || other.monitor == nil || packetLossCanTimeOut(w.plan.Settings) {
		return 0
	}
	last := max(h.lastDisruptionAt, other.lastDisruptionAt)
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	for _, link := range []directedLink{{local, remote}, {remote, local}} {
		degradation := *w.net.qualityByLink[link]
		degradation.ResetPPM, degradation.MaxBulkDelay = 0, 0 // these only affect streams
		if w.cutLinks[link] || degradation != (fault.LinkQuality{}) {
			return 0
		}
		last = max(last, w.net.lastFaultAt[link])
	}
	return w.Now() - last
}

// packetLossCanTimeOut reports whether steady packet loss can stall a connection for half a keepalive
// interval. At a low loss rate, it assumes that a packet is lost at most three times, which takes
// seven retransmission timeouts with exponential backoff.
func packetLossCanTimeOut(s plan.Settings) bool {
	const lowLoss = million / 200
	stall := max(simnet.MinRetransmitTimeout, 6*(s.Latency+s.Jitter))
	return s.LossPPM > lowLoss || s.LossPPM > 0 && 7*stall > tcpConfig(s).KeepAlive/2
}
