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

// inspectInterval is how often the transport monitors check for stalled work.
const inspectInterval = 131 * time.Millisecond

// standstill sleeps for about d and returns once all other goroutines are blocked. A timer is not
// enough, because other timers may fire at the same time and reading the guest clock advances it. The
// scheduler's goroutine count is exact because there is only one thread.
func (w *World) standstill(ctx context.Context, d time.Duration) error {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for {
		odd := time.Duration(137+w.standstills.Add(1)%701) * time.Microsecond / 10 // stagger concurrent callers
		if err := w.Wait(ctx, w.Now()+d+odd); err != nil {
			return err
		}
		metrics.Read(runnable)
		if runnable[0].Value.Uint64() == 0 && w.mutexDelays.sleeping.Load() == 0 {
			return nil
		}
		runtime.Gosched() // let the runtime's background goroutines finish
		d = 0
	}
}

// inspect periodically checks each running process's transport and deadlines until ctx is canceled.
func (w *World) inspect(ctx context.Context) {
	names := slices.Sorted(maps.Keys(w.net.hosts))
	for w.standstill(ctx, inspectInterval) == nil {
		w.mu.Lock()
		for _, name := range names {
			if h := w.net.hosts[name]; h.monitor != nil && !h.paused {
				h.monitor.Inspect()
			}
		}
		for _, n := range w.allNodes() {
			h := w.net.hosts[n.name]
			if n.process != nil && !h.paused && !n.preempted && w.Now() >= max(n.lateTimersUntil, h.disturbed+inspectInterval) {
				n.world.deps.Monitors.Ran(n.name, inspectInterval, w.plan.Settings.WriteDeadline, n.faultHistory(0))
			}
		}
		w.mu.Unlock()
	}
}

// faultHistory returns the faults affecting the process, including delays that ended within the given
// duration. The caller holds world.mu.
func (n *node) faultHistory(while time.Duration) monitors.FaultHistory {
	lately := n.delayedUntil > 0 && n.world.Now() <= n.delayedUntil+while
	return monitors.FaultHistory{FailingDisk: n.hadFailingDisk, OldCopy: n.oldCopy, Delayed: n.badDisk || n.preempted || n.gate.Paused() ||
		lately}
}

func (h *host) environment() monitors.Environment {
	s, clock := h.world.plan.Settings, h.clocks.UnpausableClock()
	return monitors.Environment{
		Host: h.tcp.Name(), IsNode: !fault.IsClient(h.tcp.Name()), Clock: clock, TCP: tcpConfig(s),
		Record: s.Bounds.Or("tcp.record", 16<<10), MaxAnnounced: s.Bounds.Or("tcp.maxAnnounced", 32),
		Running: func() time.Duration { return clock.Now().Sub(h.resumed) },
		Healthy: h.healthy,
	}
}

// setPaused records that the host's process was paused or resumed. The caller holds world.mu.
func (h *host) setPaused(paused bool) {
	h.paused = paused
	h.resumed = h.clocks.UnpausableClock().Now()
	h.disturbed = h.world.Now()
}

// disturb records that a link fault started or healed.
func (w *World) disturb(one direction) {
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	w.net.disturbed[one] = w.Now()
}

// healthy returns the time since a fault has last affected the host, a peer, or the links between them. The caller holds world.mu.
func (h *host) healthy(peer transport.Peer) time.Duration {
	w := h.world
	at, _, _ := strings.Cut(peer.Address, ":")
	here, there := h.tcp.Name(), w.net.names[at]
	other := w.net.hosts[there]
	if other.paused || other.monitor == nil || lossCanTimeOut(w.plan.Settings) {
		return 0
	}
	last := max(h.disturbed, other.disturbed)
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	for _, one := range []direction{{here, there}, {there, here}} {
		worse := *w.net.worse[one]
		worse.Reset, worse.BulkLag = 0, 0 // these only affect streams
		if w.cuts[one] || worse != (fault.LinkQuality{}) {
			return 0
		}
		last = max(last, w.net.disturbed[one])
	}
	return w.Now() - last
}

// lossCanTimeOut reports whether steady packet loss can stall a connection for half a keepalive
// interval. At a low loss rate, it assumes that a packet is lost at most three times, which takes
// seven retransmission timeouts with exponential backoff.
func lossCanTimeOut(s plan.Settings) bool {
	const lowLoss = million / 200
	stall := max(simnet.MinStall, 6*(s.Latency+s.Jitter))
	return s.Loss > lowLoss || s.Loss > 0 && 7*stall > tcpConfig(s).KeepAlive/2
}
