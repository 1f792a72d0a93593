package plan

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"lockstep/chaos/planfield"
	"lockstep/chaos/random"
	"lockstep/chaos/tinylimits"
)

// CanaryClient is the client process whose progress the liveness oracle checks during faults. It uses the
// default client settings, and is always healed. Its steps should all be probes.
const CanaryClient = "c99"

// SlowSyncThreshold is the sync latency at which a leader must step down in favor of a faster majority.
const SlowSyncThreshold = 300 * time.Millisecond

// ProbeWrite sends a conditional write that never matches. The write is replicated like any other, but
// waits for no lock and changes no state.
type ProbeWrite struct {
	// ValueSize is the value size in bytes.
	ValueSize int
}

func (w *ProbeWrite) fields() []planfield.Field {
	return []planfield.Field{planfield.Int("size", &w.ValueSize, 1, 4000, 3000)}
}

// ForClient returns the settings that apply to a client process.
func (s Settings) ForClient(name string) Settings {
	if name == CanaryClient {
		defaults := DefaultSettings()
		s.DialTimeout, s.ResponseTimeout = defaults.DialTimeout, defaults.ResponseTimeout
		s.BackoffMin, s.BackoffMax = defaults.BackoffMin, defaults.BackoffMax
		s.TTL, s.Grace = defaults.TTL, defaults.Grace
		if scale := float64(s.MaxOutage()) / float64(defaults.MaxOutage()); scale > 1 { // slow failovers need a longer TTL
			s.TTL = time.Duration(scale * float64(s.TTL)).Round(time.Second)
		}
	}
	return s
}

// MaxWriteLatency returns the worst-case write latency in a healthy cluster. It assumes that the request is
// forwarded to the leader and must wait for an in-flight entry to commit.
func (s Settings) MaxWriteLatency() time.Duration {
	const ioOpsPerWrite = 32 // network and disk
	return 4*(s.commitLatency()+s.MutexDelay) + s.BatchLinger + ioOpsPerWrite*s.MaxIODelay*time.Duration(s.IODelayPPM)/1_000_000
}

// MaxOutage returns how long a fault of one node or its links may stall the canary. The nodes elect a leader
// while the client looks for a node that can serve it, and either may take longer.
func (s Settings) MaxOutage() time.Duration {
	return max(s.maxFailover(), s.maxNodeSearch(1))
}

// MaxMinorityOutage is like MaxOutage, for faults that affect all nodes outside a majority of voters.
func (s Settings) MaxMinorityOutage() time.Duration {
	return max(s.MaxOutage(), s.maxNodeSearch(s.Voters/2+s.Nonvoters))
}

// maxFailover returns how long it may take to replace the leader. It allows for Raft's randomized
// heartbeat timeout, one split vote, and a client that has to reconnect.
func (s Settings) maxFailover() time.Duration {
	const clientRetry = 1500 * time.Millisecond
	return 2*s.HeartbeatTimeout + 2*s.ElectionTimeout() + clientRetry + 5*s.MaxWriteLatency()
}

// maxNodeSearch returns how long a client with default settings may take to find a node that can serve it.
//
// The client may have to give up on its own node, and then on each faulty node, because a follower that has
// just been partitioned from the leader still accepts requests. Each time, it dials the unreachable nodes first.
//
// Giving up on an unreachable node takes up to ResponseTimeout and two sweeps. A follower that responds to pings
// keeps the client until it reports that it has no leader, up to three heartbeat timeouts after the fault began.
// If that is later than the first two rounds here, maxFailover is the longer limit. After such a report, the
// client only waits for its search backoff, which fits into the same allowance.
func (s Settings) maxNodeSearch(faultyNodes int) time.Duration {
	const (
		giveUp = 1350 * time.Millisecond // ResponseTimeout, plus an idle and a busy deadline sweep
		hedge  = 300 * time.Millisecond  // the delay before the client dials the next node
		retry  = 1100 * time.Millisecond // a third of BreakerTimeout, plus a sweep; the probe then ends all backoffs
	)
	faulty := time.Duration(faultyNodes)
	return (1+faulty)*(giveUp+faulty*hedge) + retry + 5*s.MaxWriteLatency()
}

// RecoveryTime returns how long nodes may take to replace their broken connections.
func (s Settings) RecoveryTime() time.Duration {
	const minRecovery = 5 * time.Second
	return max(s.IdleTimeout, s.HandshakeTimeout, minRecovery)
}

// addCanaryClient adds the canary client and starts the run with a single long fault. Regular faults overlap or
// heal too quickly to show whether the cluster can recover on its own.
func (g *generator) addCanaryClient(r *rand.Rand) {
	const interval, maxLength = 300 * time.Millisecond, 15 * time.Second
	s := &g.plan.Settings
	spec := randomMinorityFault(r, s.Transport)
	if strings.HasPrefix(spec, "drop-large-packets") || spec == "lower-mtu" { // tiny buffers never fill a packet
		s.TinyLimits, s.StreamWindow = tinylimits.Overrides{}, DefaultSettings().StreamWindow
	}
	probe := withDefaults(new(ProbeWrite))
	if s.hasTinyStreamBuffers() {
		probe.ValueSize = 1
	}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: CanaryClient, Name: "w1", Steps: []Step{{ThinkTime: interval, Action: probe}}})
	s.MaxSessions = min(s.MaxSessions+1, DefaultSettings().MaxSessions)
	if s.Voters < 3 || g.opts.Duration > 0 {
		return
	}
	length := min(2*s.MaxMinorityOutage(), maxLength).Round(time.Second)
	if spec == "block-tcp" { // the limit starts once the blocked connections have timed out
		length += s.RecoveryTime().Round(time.Second)
	}
	g.postponeFaults(length + time.Second)
	g.addFault(minFaultStartTime+logUniformTime(r, time.Millisecond, time.Second), length, spec)
}

// hasTinyStreamBuffers reports whether the stream buffers are so small that sending a few kilobytes takes
// many round trips or thousands of frames.
func (s Settings) hasTinyStreamBuffers() bool {
	tiny := s.StreamWindow <= 16<<10 || s.TinyLimits.ValueOr("tcp.maxStreamBacklog", 0)+s.TinyLimits.ValueOr("tcp.initialClientWindow", 0) > 0
	return s.StreamWindow < 4<<10 || tiny && s.Transport != TransportQUIC
}

// randomMinorityFault generates a fault that leaves a healthy majority.
func randomMinorityFault(r *rand.Rand, t Transport) string {
	who := " who=" + random.Pick(r, "leader", "leader", "leader", "any")
	choices := []weightedChoice[string]{
		{4, fmt.Sprintf("slow-disk%s by=%v", who, logUniformTime(r, SlowSyncThreshold, 700*time.Millisecond))},
		{2, "drop-large-packets inbound=yes" + who},
		{2, "drop-large-packets" + who},
		{1, "stalled-disk" + who},
		{1, random.Pick(r, "crash", "pause") + who},
		{1, "partition shape=isolate" + who + " clients=" + random.Pick(r, "yes", "no")},
		{1, "partition shape=one-way" + who + " is=" + random.Pick(r, "mute", "deaf")},
		{1, random.Pick(r, "partition shape=partial", "client-without-leader client="+CanaryClient)},
	}
	if t >= TransportQUIC {
		choices = append(choices, weightedChoice[string]{16, "lower-mtu"})
	}
	if t == TransportAuto {
		choices = append(choices, weightedChoice[string]{12, random.Pick(r, "block-udp", "block-tcp")})
	}
	return pickWeighted(r, choices)
}
