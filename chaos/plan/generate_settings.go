package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/chaos/tinylimits"
)

// cluster generates the numbers of voters, nonvoters and spares.
func (d *generator) cluster(r *rand.Rand) {
	s := &d.plan.Settings
	s.Voters = generate(r, []weighted[int]{{2, 1}, {11, 3}, {7, 5}})
	s.Nonvoters = generate(r, []weighted[int]{{14, 0}, {4, 1}, {2, 2}})
	s.Spares = generate(r, []weighted[int]{{9, 0}, {7, 1}, {4, 2}})
	if !d.limits.Can.Has(fault.CanChangeMembers) {
		s.Nonvoters, s.Spares = 0, 0
	}
	s.Duration = time.Duration(random.Between(r, 15, 45)) * time.Second
	s.CoreClients = random.Between(r, 1, 3)
	s.RestartAfter = logTime(r, 100*time.Millisecond, 4*time.Second)
	if random.OneIn(r, 3) {
		s.OldVoters, s.UpgradeAt = random.Between(r, 1, s.Voters), logTime(r, time.Second, s.Duration)
	}
}

// settings randomizes each group of settings, or leaves it at its defaults. Every result must allow a
// healthy cluster to make progress.
func (d *generator) settings(r *rand.Rand) {
	s := &d.plan.Settings
	for _, group := range []struct {
		usual    int // the group keeps its defaults with probability usual/12
		generate func(*rand.Rand, *Settings)
	}{
		{6, generateRaft},
		{4, generateLinks},
		{3, generateSnapshots},
		{7, generateBatches},
		{7, generateRounds},
		{7, generateWatches},
		{9, generateTransport},
		{6, generateClient},
		{9, generateStateLimits},
		{8, generateWork},
		{4, generateDelays},
		{2, generateDisk}, // the default sync is instantaneous, so it cannot be interrupted
	} {
		// Generate unused groups too, so that later groups get the same random numbers.
		drawn := *s
		own := rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		group.generate(own, &drawn)
		if r.IntN(12) >= group.usual {
			*s = drawn
		}
	}
	generateSessions(r, s)
	s.makeViable()
}

// bounds makes most limits and buffers tiny, in half of the simulated runs.
func (d *generator) bounds(r *rand.Rand) {
	if !d.limits.Can.Has(directedNeed) || random.OneIn(r, 2) {
		return
	}
	for i, b := range tinylimits.All {
		tiny := logInt(r, b.Min, b.Max)
		d.plan.Settings.Bounds[i] = random.Pick(r, tiny, tiny, 0)
	}
}

// raiseWatchBuffer grows a tiny watch buffer until it can deliver minCommands events per second. A
// watch resubscribes after each overflow, so it may advance by only one buffer per round trip.
func (s *Settings) raiseWatchBuffer() {
	for i, b := range tinylimits.All {
		if b.String() != "client.MaxWatchBuffer" || s.Bounds[i] == 0 {
			continue
		}
		s.Bounds[i] = max(s.Bounds[i], 1+int(minCommands*2*(s.Latency+s.Jitter)/time.Second))
		if s.Bounds[i] > b.Max {
			s.Bounds[i] = 0 // use the production size
		}
	}
}

// mutexDelays delays goroutines between critical sections, in half of the simulated runs. A delay
// may outlast a round trip on a fast network, but stays far below every timeout.
func (d *generator) mutexDelays(r *rand.Rand) {
	s := &d.plan.Settings
	if !s.Federated() && (d.limits.Scene != SceneMixed || !d.limits.Can.Has(directedNeed)) || random.OneIn(r, 2) {
		return
	}
	s.MutexShare = logInt(r, 20_000, 200_000)
	s.MutexDelay = min(logTime(r, 200*time.Microsecond, 10*time.Millisecond), s.LeaseTimeout()/50)
}

// makeViable adjusts the settings so that a healthy cluster can work.
func (s *Settings) makeViable() {
	// A leader must be able to keep its leadership over a slow link.
	s.Latency = min(s.Latency, s.HeartbeatTimeout/16)
	s.Jitter = min(s.Jitter, s.HeartbeatTimeout/16)
	s.SyncTime = min(s.SyncTime, s.HeartbeatTimeout/16)
	// Disable background packet loss unless the leader lease can survive two lost heartbeats, which take
	// ten round trips to recover.
	if s.HeartbeatTimeout/5+10*max(2*(s.Latency+s.Jitter), 10*time.Millisecond) > s.HeartbeatTimeout*time.Duration(s.LeaderLease)/100 {
		s.Loss = 0
	}
	// A TLS handshake over TCP takes three round trips.
	s.HandshakeTimeout = max(s.HandshakeTimeout, 8*(s.Latency+s.Jitter))
	// The number of entries in flight is limited, so slow commits need larger batches to keep sessions
	// alive under load.
	s.BatchCommands = max(s.BatchCommands, int(minCommands*s.entryTime()/time.Second))
}

// entryTime is how long a healthy cluster may take to commit an entry.
func (s *Settings) entryTime() time.Duration { return 2*(s.Latency+s.Jitter) + 2*s.SyncTime }

// minCommands is the minimum number of commands per second that a healthy cluster must sustain.
const minCommands = 60

func generateRaft(r *rand.Rand, s *Settings) {
	s.HeartbeatTimeout = logTime(r, 150*time.Millisecond, 2*time.Second)
	s.Election = random.Between(r, 100, 200)
	s.LeaderLease = random.Between(r, 40, 100)
	// The leader sends the commit index to idle followers at this interval. Short intervals are
	// expensive to simulate, so keep them rare.
	s.CommitTimeout = logTime(r, 20*time.Millisecond, 200*time.Millisecond)
	if random.OneIn(r, 16) {
		s.CommitTimeout = logTime(r, time.Millisecond, 20*time.Millisecond)
	}
	s.StopTimeout = logTime(r, 500*time.Millisecond, 10*time.Second)
}

func generateLinks(r *rand.Rand, s *Settings) {
	s.Latency = generate(r, []weighted[time.Duration]{
		{1, 0}, {3, logTime(r, 100*time.Microsecond, 5*time.Millisecond)}, {2, logTime(r, 5*time.Millisecond, 60*time.Millisecond)},
	})
	sometimes(r, 2, &s.Jitter, logTime(r, 100*time.Microsecond, 30*time.Millisecond))
	sometimes(r, 5, &s.Bandwidth, logInt(r, 256<<10, 16<<20))
	sometimes(r, 5, &s.Loss, logInt(r, 10, 5000))
	s.MTU = random.Pick(r, 1252, 1452, 1452, 9000)
}

func generateSnapshots(r *rand.Rand, s *Settings) {
	s.SnapshotThreshold = logInt(r, 4, 2000)
	s.TrailingLogs = logInt(r, 1, 1000)
	s.SnapshotInterval = logTime(r, 200*time.Millisecond, 8*time.Second)
	// In some runs every entry triggers a snapshot, so that nodes take, delete and send them all
	// the time.
	hectic := random.OneIn(r, 4)
	threshold := logInt(r, 1, 8)
	trailing := logInt(r, 1, 4)
	interval := logTime(r, 50*time.Millisecond, 400*time.Millisecond)
	if hectic {
		s.SnapshotThreshold = threshold
		s.TrailingLogs = trailing
		s.SnapshotInterval = interval
	}
	sometimes(r, 3, &s.RestoreTimeout, logTime(r, 2*time.Second, time.Minute))
}

func generateBatches(r *rand.Rand, s *Settings) {
	s.ProposalQueue = logInt(r, 4, 16384)
	s.BatchCommands = logInt(r, 1, 1024)
	s.BatchBytes = logInt(r, 256, 256<<10)
	s.BatchLinger = random.Pick(r, 0, logTime(r, 50*time.Microsecond, 20*time.Millisecond))
}

func generateRounds(r *rand.Rand, s *Settings) {
	s.RoundLinger = random.Pick(r, 0, logTime(r, time.Millisecond, 50*time.Millisecond))
	s.RoundAgain = logTime(r, 50*time.Millisecond, 500*time.Millisecond)
	s.RoundTimeout = logTime(r, 500*time.Millisecond, 3*time.Second)
}

func generateWatches(r *rand.Rand, s *Settings) {
	s.WatchEvents = logInt(r, 8, 65536)
	s.WatchBytes = logInt(r, 4<<10, 32<<20)
}

func generateTransport(r *rand.Rand, s *Settings) {
	s.IdleTimeout = logTime(r, time.Second, 10*time.Second)
	s.HandshakeTimeout = logTime(r, 500*time.Millisecond, 5*time.Second)
	s.StreamWindow = random.Pick(r, logInt(r, 1<<10, 16<<10), logInt(r, 16<<10, 1<<20))
	s.MaxStreams = logInt(r, 256, 16384)
}

func generateClient(r *rand.Rand, s *Settings) {
	s.Connections = random.Between(r, 1, 3)
	s.DialTimeout = logTime(r, 500*time.Millisecond, 5*time.Second)
	s.RequestTimeout = random.Pick(r, 0, logTime(r, time.Second, 15*time.Second))
	s.ResponseTimeout = logTime(r, 300*time.Millisecond, 2*time.Second)
	s.BackoffMin = logTime(r, time.Millisecond, 100*time.Millisecond)
	s.BackoffMax = logTime(r, 200*time.Millisecond, 3*time.Second)
}

// generateStateLimits generates state limits that are low enough to hit during a run.
func generateStateLimits(r *rand.Rand, s *Settings) {
	sometimes(r, 2, &s.Sessions, logInt(r, 8, 200))
	sometimes(r, 2, &s.Locks, logInt(r, 4, 200))
	sometimes(r, 2, &s.RequestsPerLock, logInt(r, 2, 64))
	sometimes(r, 2, &s.HoldingsPerSession, logInt(r, 2, 64))
	sometimes(r, 2, &s.WaitsPerSession, logInt(r, 1, 64))
	sometimes(r, 2, &s.ValueBytes, logInt(r, 16, 1024))
}

// generateWork generates per-entry work limits. Low limits defer deadlines and session cleanup while
// other commands proceed.
func generateWork(r *rand.Rand, s *Settings) {
	sometimes(r, 2, &s.DuePerEntry, logInt(r, 1, 16))
	sometimes(r, 2, &s.FreedPerEntry, logInt(r, 1, 16))
	sometimes(r, 2, &s.MovesPerEntry, logInt(r, 8, 128))
	s.DeferSearches = random.OneIn(r, 3)
}

func generateDelays(r *rand.Rand, s *Settings) {
	s.DelayShare = logInt(r, 1000, 500_000)
	s.DelayMost = logTime(r, 10*time.Microsecond, 5*time.Millisecond)
}

func generateDisk(r *rand.Rand, s *Settings) {
	s.SyncTime = logTime(r, 20*time.Microsecond, 20*time.Millisecond)
	sometimes(r, 2, &s.WriteDeadline, logTime(r, time.Second, 10*time.Second))
}

// generateSessions generates TTLs short enough to expire during a one-minute run.
func generateSessions(r *rand.Rand, s *Settings) {
	s.TTL = generate(r, []weighted[time.Duration]{
		{6, 3 * time.Second}, {4, logTime(r, 3*time.Second, 6*time.Second)}, {2, logTime(r, 6*time.Second, 15*time.Second)},
	})
	s.Grace = generateGrace(r)
}

func generateGrace(r *rand.Rand) Grace {
	return generate(r, []weighted[Grace]{{5, GraceDefault}, {3, GraceSmallest}, {2, Grace(random.Between(r, 2, 80))}})
}
