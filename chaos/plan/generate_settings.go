package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/chaos/tinylimits"
)

func (g *generator) randomizeCluster(r *rand.Rand) {
	s := &g.plan.Settings
	s.Voters = pickWeighted(r, []weightedChoice[int]{{2, 1}, {11, 3}, {7, 5}})
	s.Nonvoters = pickWeighted(r, []weightedChoice[int]{{14, 0}, {4, 1}, {2, 2}})
	s.Spares = pickWeighted(r, []weightedChoice[int]{{9, 0}, {7, 1}, {4, 2}})
	if !g.opts.Capabilities.Has(fault.CanChangeMembers) {
		s.Nonvoters, s.Spares = 0, 0
	}
	s.Duration = time.Duration(random.Between(r, 15, 45)) * time.Second
	s.HealedClients = random.Between(r, 1, 3)
	s.RestartDelay = logUniformTime(r, 100*time.Millisecond, 4*time.Second)
	if random.OneIn(r, 3) {
		s.OldVersionVoters, s.UpgradeAt = random.Between(r, 1, s.Voters), logUniformTime(r, time.Second, s.Duration)
	}
}

// randomizeSettings randomizes each group of settings, or leaves it at its defaults. Every result must allow a
// healthy cluster to make progress.
func (g *generator) randomizeSettings(r *rand.Rand) {
	s := &g.plan.Settings
	for _, group := range []struct {
		defaultWeight int // the group keeps its defaults with probability defaultWeight/12
		randomize     func(*rand.Rand, *Settings)
	}{
		{6, randomizeRaftTimeouts},
		{4, randomizeNetwork},
		{3, randomizeSnapshots},
		{7, randomizeBatching},
		{7, randomizeQuorumChecks},
		{7, randomizeWatchLimits},
		{9, randomizeTransport},
		{6, randomizeClient},
		{9, randomizeStateLimits},
		{8, randomizeWorkLimits},
		{4, randomizeIODelays},
		{2, randomizeDisk}, // the default sync is instantaneous, so it cannot be interrupted
	} {
		// Generate unused groups too, so that later groups get the same random numbers.
		randomized := *s
		groupRNG := rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		group.randomize(groupRNG, &randomized)
		if r.IntN(12) >= group.defaultWeight {
			*s = randomized
		}
	}
	randomizeSessions(r, s)
	s.adjustForLiveness()
}

// chooseTinyLimits makes most limits and buffers tiny, in half of the simulated runs.
func (g *generator) chooseTinyLimits(r *rand.Rand) {
	if !g.opts.Capabilities.Has(simCapabilities) || random.OneIn(r, 2) {
		return
	}
	for i, limit := range tinylimits.All {
		tiny := logUniformInt(r, limit.Min, limit.Max)
		g.plan.Settings.TinyLimits[i] = random.Pick(r, tiny, tiny, 0)
	}
}

// raiseWatchBuffer grows a tiny watch buffer until it can deliver minCommandsPerSecond events per second. A
// watch resubscribes after each overflow, so it may advance by only one buffer per round trip. On a slow link,
// it must also wait for the batch of events that the node was already sending to the old subscription.
func (s *Settings) raiseWatchBuffer() {
	const eventBatchBytes, tinyBufferBytesPerSecond = 64 << 10, 250_000
	roundTrip := 2 * (s.Latency + s.Jitter)
	var batchTime time.Duration
	if s.Bandwidth > 0 {
		batchTime = eventBatchBytes * time.Second / time.Duration(s.Bandwidth)
	}
	if s.hasTinyStreamBuffers() && roundTrip > 0 {
		batchTime = max(batchTime, eventBatchBytes*time.Second/tinyBufferBytesPerSecond)
	}
	if s.Transport != TransportQUIC { // over TCP, a client stream's window does not grow beyond StreamWindow
		batchTime = max(batchTime, roundTrip*eventBatchBytes/time.Duration(s.StreamWindow))
	}
	s.raiseTinyLimit("client.MaxWatchBuffer", 1+int(minCommandsPerSecond*(roundTrip+batchTime)/time.Second))
}

// raiseHeartbeatLimit grows a tiny limit on a connection's pending heartbeat batches until the node can keep
// up with the busiest client. At worst, each worker uses the shortest TTL in its steps and needs its own batches.
// A batch is pending for the linger and one round trip. The second round trip is a margin.
func (g *generator) raiseHeartbeatLimit() {
	// The longest generated grace period requires 10 heartbeats per TTL. Alignment and batching each send them up to 1/8 earlier.
	const batchesPerTTL = 14
	s := &g.plan.Settings
	pendingTime := 4*(s.Latency+s.Jitter) + s.QuorumCheckLinger
	pendingByClient, maxPending := map[string]float64{}, 0.0
	for _, w := range g.plan.Workers {
		minTTL := s.TTL
		for _, step := range w.Steps {
			if open, ok := step.Action.(*OpenSession); ok && open.TTL > 0 {
				minTTL = min(minTTL, open.TTL)
			}
		}
		pendingByClient[w.Client] += batchesPerTTL * pendingTime.Seconds() / minTTL.Seconds()
		maxPending = max(maxPending, pendingByClient[w.Client])
	}
	s.raiseTinyLimit("serve.maxPendingHeartbeatBatches", 1+int(maxPending))
}

// raiseTinyLimit raises the named override, if it is set, to at least minValue.
func (s *Settings) raiseTinyLimit(name string, minValue int) {
	for i, limit := range tinylimits.All {
		if limit.String() != name || s.TinyLimits[i] == 0 {
			continue
		}
		s.TinyLimits[i] = max(s.TinyLimits[i], minValue)
		if s.TinyLimits[i] > limit.Max {
			s.TinyLimits[i] = 0 // use the production size
		}
	}
}

// chooseMutexDelays delays goroutines between critical sections, in half of the simulated runs. A delay
// may outlast a round trip on a fast network, but stays far below every timeout.
func (g *generator) chooseMutexDelays(r *rand.Rand) {
	s := &g.plan.Settings
	if !s.Federated() && (g.opts.Scene != SceneMixed || !g.opts.Capabilities.Has(simCapabilities)) || random.OneIn(r, 2) {
		return
	}
	s.MutexDelayPPM = logUniformInt(r, 20_000, 200_000)
	s.MutexDelay = min(logUniformTime(r, 200*time.Microsecond, 10*time.Millisecond), s.LeaderLeaseTimeout()/50)
}

func (s *Settings) adjustForLiveness() {
	// A leader must be able to keep its leadership over a slow link.
	s.Latency = min(s.Latency, s.HeartbeatTimeout/16)
	s.Jitter = min(s.Jitter, s.HeartbeatTimeout/16)
	s.SyncLatency = min(s.SyncLatency, s.HeartbeatTimeout/16)
	// Disable background packet loss unless the leader lease can survive two lost heartbeats, which take
	// ten round trips to recover.
	if s.HeartbeatTimeout/5+10*max(2*(s.Latency+s.Jitter), 10*time.Millisecond) > s.HeartbeatTimeout*time.Duration(s.LeaderLeasePercent)/100 {
		s.LossPPM = 0
	}
	// A TLS handshake over TCP takes three round trips.
	s.HandshakeTimeout = max(s.HandshakeTimeout, 8*(s.Latency+s.Jitter))
	// The number of entries in flight is limited, so slow commits need larger batches to keep sessions
	// alive under load.
	s.MaxBatchCommands = max(s.MaxBatchCommands, int(minCommandsPerSecond*s.commitLatency()/time.Second))
}

// commitLatency is how long a healthy cluster may take to commit an entry.
func (s *Settings) commitLatency() time.Duration { return 2*(s.Latency+s.Jitter) + 2*s.SyncLatency }

// minCommandsPerSecond is the minimum number of commands per second that a healthy cluster must sustain.
const minCommandsPerSecond = 60

func randomizeRaftTimeouts(r *rand.Rand, s *Settings) {
	s.HeartbeatTimeout = logUniformTime(r, 150*time.Millisecond, 2*time.Second)
	s.ElectionTimeoutPercent = random.Between(r, 100, 200)
	s.LeaderLeasePercent = random.Between(r, 40, 100)
	// The leader sends the commit index to idle followers at this interval. Short intervals are
	// expensive to simulate, so keep them rare.
	s.CommitTimeout = logUniformTime(r, 20*time.Millisecond, 200*time.Millisecond)
	if random.OneIn(r, 16) {
		s.CommitTimeout = logUniformTime(r, time.Millisecond, 20*time.Millisecond)
	}
	s.StopTimeout = logUniformTime(r, 500*time.Millisecond, 10*time.Second)
}

func randomizeNetwork(r *rand.Rand, s *Settings) {
	s.Latency = pickWeighted(r, []weightedChoice[time.Duration]{
		{1, 0}, {3, logUniformTime(r, 100*time.Microsecond, 5*time.Millisecond)}, {2, logUniformTime(r, 5*time.Millisecond, 60*time.Millisecond)},
	})
	maybeSet(r, 2, &s.Jitter, logUniformTime(r, 100*time.Microsecond, 30*time.Millisecond))
	maybeSet(r, 5, &s.Bandwidth, logUniformInt(r, 256<<10, 16<<20))
	maybeSet(r, 5, &s.LossPPM, logUniformInt(r, 10, 5000))
	s.MTU = random.Pick(r, 1252, 1452, 1452, 9000)
}

func randomizeSnapshots(r *rand.Rand, s *Settings) {
	s.SnapshotThreshold = logUniformInt(r, 4, 2000)
	s.TrailingLogs = logUniformInt(r, 1, 1000)
	s.SnapshotInterval = logUniformTime(r, 200*time.Millisecond, 8*time.Second)
	// In some runs every entry triggers a snapshot, so that nodes take, delete and send them all
	// the time.
	snapshotOften := random.OneIn(r, 4)
	threshold := logUniformInt(r, 1, 8)
	trailing := logUniformInt(r, 1, 4)
	interval := logUniformTime(r, 50*time.Millisecond, 400*time.Millisecond)
	if snapshotOften {
		s.SnapshotThreshold = threshold
		s.TrailingLogs = trailing
		s.SnapshotInterval = interval
	}
	maybeSet(r, 3, &s.RestoreTimeout, logUniformTime(r, 2*time.Second, time.Minute))
}

func randomizeBatching(r *rand.Rand, s *Settings) {
	s.ProposalQueueSize = logUniformInt(r, 4, 16384)
	s.MaxBatchCommands = logUniformInt(r, 1, 1024)
	s.MaxBatchBytes = logUniformInt(r, 256, 256<<10)
	s.BatchLinger = random.Pick(r, 0, logUniformTime(r, 50*time.Microsecond, 20*time.Millisecond))
}

func randomizeQuorumChecks(r *rand.Rand, s *Settings) {
	s.QuorumCheckLinger = random.Pick(r, 0, logUniformTime(r, time.Millisecond, 50*time.Millisecond))
	s.QuorumCheckRetryInterval = logUniformTime(r, 50*time.Millisecond, 500*time.Millisecond)
	s.QuorumCheckTimeout = logUniformTime(r, 500*time.Millisecond, 3*time.Second)
}

func randomizeWatchLimits(r *rand.Rand, s *Settings) {
	s.MaxWatchEvents = logUniformInt(r, 8, 65536)
	s.MaxWatchBytes = logUniformInt(r, 4<<10, 32<<20)
}

func randomizeTransport(r *rand.Rand, s *Settings) {
	s.IdleTimeout = logUniformTime(r, time.Second, 10*time.Second)
	s.HandshakeTimeout = logUniformTime(r, 500*time.Millisecond, 5*time.Second)
	s.StreamWindow = random.Pick(r, logUniformInt(r, 1<<10, 16<<10), logUniformInt(r, 16<<10, 1<<20))
	s.MaxStreams = logUniformInt(r, 256, 16384)
}

func randomizeClient(r *rand.Rand, s *Settings) {
	s.ClientConnections = random.Between(r, 1, 3)
	s.DialTimeout = logUniformTime(r, 500*time.Millisecond, 5*time.Second)
	s.RequestTimeout = random.Pick(r, 0, logUniformTime(r, time.Second, 15*time.Second))
	s.ResponseTimeout = logUniformTime(r, 300*time.Millisecond, 2*time.Second)
	s.BackoffMin = logUniformTime(r, time.Millisecond, 100*time.Millisecond)
	s.BackoffMax = logUniformTime(r, 200*time.Millisecond, 3*time.Second)
}

// randomizeStateLimits generates state limits that are low enough to hit during a run.
func randomizeStateLimits(r *rand.Rand, s *Settings) {
	maybeSet(r, 2, &s.MaxSessions, logUniformInt(r, 8, 200))
	maybeSet(r, 2, &s.MaxLocks, logUniformInt(r, 4, 200))
	maybeSet(r, 2, &s.RequestsPerLock, logUniformInt(r, 2, 64))
	maybeSet(r, 2, &s.HoldingsPerSession, logUniformInt(r, 2, 64))
	maybeSet(r, 2, &s.WaitsPerSession, logUniformInt(r, 1, 64))
	maybeSet(r, 2, &s.MaxValueBytes, logUniformInt(r, 16, 1024))
}

// randomizeWorkLimits generates per-entry work limits. Low limits defer deadlines and session cleanup while
// other commands proceed.
func randomizeWorkLimits(r *rand.Rand, s *Settings) {
	maybeSet(r, 2, &s.DeadlinesPerEntry, logUniformInt(r, 1, 16))
	maybeSet(r, 2, &s.ReleasesPerEntry, logUniformInt(r, 1, 16))
	maybeSet(r, 2, &s.WorkPerEntry, logUniformInt(r, 8, 128))
	s.DeferDeadlockSearch = random.OneIn(r, 3)
}

func randomizeIODelays(r *rand.Rand, s *Settings) {
	s.IODelayPPM = logUniformInt(r, 1000, 500_000)
	s.MaxIODelay = logUniformTime(r, 10*time.Microsecond, 5*time.Millisecond)
}

func randomizeDisk(r *rand.Rand, s *Settings) {
	s.SyncLatency = logUniformTime(r, 20*time.Microsecond, 20*time.Millisecond)
	maybeSet(r, 2, &s.WriteDeadline, logUniformTime(r, time.Second, 10*time.Second))
}

// randomizeSessions generates TTLs short enough to expire during a one-minute run.
func randomizeSessions(r *rand.Rand, s *Settings) {
	s.TTL = pickWeighted(r, []weightedChoice[time.Duration]{
		{6, 3 * time.Second}, {4, logUniformTime(r, 3*time.Second, 6*time.Second)}, {2, logUniformTime(r, 6*time.Second, 15*time.Second)},
	})
	s.Grace = randomGrace(r)
}

func randomGrace(r *rand.Rand) GracePercent {
	return pickWeighted(r, []weightedChoice[GracePercent]{{5, GraceDefault}, {3, GraceMinimum}, {2, GracePercent(random.Between(r, 2, 80))}})
}
