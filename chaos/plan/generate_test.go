package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/chaos/fault"
	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/engine"
	"lockstep/internal/testenv"
	"lockstep/nodes"
	"lockstep/nodes/fairshare"
	"lockstep/transport/simnet"
)

func genLimits() *rapid.Generator[Limits] {
	return rapid.Custom(func(t *rapid.T) Limits {
		return Limits{
			Scene:      rapid.SampledFrom([]Scene{0, 1, 2, 3, 4, 5, SceneFederation, SceneDegraded}).Draw(t, "scene"),
			Duration:   rapid.SampledFrom([]time.Duration{0, 0, time.Second, 10 * time.Minute}).Draw(t, "duration"),
			Can:        fault.Capabilities(rapid.Uint64().Draw(t, "can")) & fault.AllCapabilities,
			Transport:  Transport(rapid.IntRange(0, 4).Draw(t, "transport")),
			Calm:       rapid.Bool().Draw(t, "calm"),
			MaxClients: rapid.IntRange(0, 8).Draw(t, "clients"),
			MaxRate:    rapid.SampledFrom([]int{0, 0, 8, 1000}).Draw(t, "rate"),
		}
	})
}

func TestProp_RandomPlansAreValid(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seed, limits := rapid.Uint64().Draw(t, "seed"), genLimits().Draw(t, "limits")
		p := Generate(seed, limits)
		require.NoError(t, p.Validate())
		require.Equal(t, p.String(), Generate(seed, limits).String(), "the same seed is the same plan")
		again, err := Parse(p.String())
		require.NoError(t, err)
		require.Equal(t, p, again)
		if limits.Duration > 0 {
			require.Equal(t, limits.Duration, p.Settings.Duration)
		}
		if limits.Transport > 0 {
			require.Equal(t, limits.Transport, p.Settings.Transport)
		}
		if limits.Calm {
			for _, f := range p.Faults {
				require.Equal(t, SceneFederation, limits.Scene)
				require.Equal(t, "move", fault.KindOf(f.What).Name)
			}
		}
		require.NotEmpty(t, p.Clients())
	})
}

// Generated settings must be valid for nodes, clients and networks.
func TestRandomSettingsAreValid(t *testing.T) {
	for seed := range uint64(500) {
		s := Generate(seed, Limits{}).Settings
		cfg := nodes.DefaultConfig()
		cfg.Node, cfg.Cluster, cfg.Epoch, cfg.ListenAddress, cfg.Address = "n1", "c", 1, "n1:1", "n1:1"
		cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLease = s.HeartbeatTimeout, s.ElectionTimeout(), s.LeaseTimeout()
		cfg.CommitTimeout, cfg.WriteDeadline, cfg.StopTimeout = s.CommitTimeout, s.WriteDeadline, s.StopTimeout
		cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = uint64(s.SnapshotThreshold), s.SnapshotInterval, uint64(s.TrailingLogs)
		cfg.EngineLimits = engine.Limits{
			Sessions: uint32(s.Sessions), Locks: uint32(s.Locks), RequestsPerLock: uint32(s.RequestsPerLock),
			LocksPerSession: uint32(s.HoldingsPerSession), WaitsPerSession: uint32(s.WaitsPerSession),
			DeadlinesPerEntry: uint32(s.DuePerEntry), CleanupsPerEntry: uint32(s.FreedPerEntry), ValueBytes: uint32(s.ValueBytes),
		}
		cfg.Proposer.MaxQueued, cfg.Proposer.MaxBatchCommands = s.ProposalQueue, s.BatchCommands
		cfg.Proposer.MaxBatchBytes, cfg.Proposer.Linger = s.BatchBytes, s.BatchLinger
		cfg.QuorumCheck.Linger, cfg.QuorumCheck.RetryInterval, cfg.QuorumCheck.Timeout = s.RoundLinger, s.RoundAgain, s.RoundTimeout
		cfg.Watches.MaxHistoryEvents, cfg.Watches.MaxHistoryBytes, cfg.Watches.MaxStreamWatches = s.WatchEvents, s.WatchBytes, s.WatchesPerStream
		cfg.ShareLimits[fairshare.ResourceConnections] = int64(s.MaxConnections)
		require.NoError(t, cfg.Validate(), "seed %d", seed)

		cl := client.DefaultConfig("n1:1")
		cl.Connections, cl.DialTimeout, cl.RequestTimeout, cl.ResponseTimeout = s.Connections, s.DialTimeout, s.RequestTimeout, s.ResponseTimeout
		cl.BackoffMin, cl.BackoffMax = s.BackoffMin, s.BackoffMax
		require.NoError(t, cl.Validate(), "seed %d", seed)

		net := simnet.DefaultConfig()
		net.Latency, net.TCP.IdleTimeout, net.TCP.HandshakeTimeout = s.Latency, s.IdleTimeout, s.HandshakeTimeout
		net.TCP.StreamWindow, net.TCP.MaxStreams, net.TCP.KeepAlive = s.StreamWindow, s.MaxStreams, s.IdleTimeout/2
		require.NoError(t, net.Validate(), "seed %d", seed)
		if s.Grace > GraceSmallest {
			require.GreaterOrEqual(t, percentOf(s.TTL, int(s.Grace)), validity.MinGrace(s.TTL))
		}
	}
}

// Plan defaults must match the production defaults.
func TestDefaultsMatchProduction(t *testing.T) {
	s, n, c := DefaultSettings(), nodes.DefaultConfig(), client.DefaultConfig("x")
	assert.Equal(t, []any{
		n.HeartbeatTimeout, n.ElectionTimeout, n.LeaderLease, n.CommitTimeout, n.SnapshotThreshold, n.SnapshotInterval, n.TrailingLogs,
		n.WriteDeadline, n.Proposer.MaxQueued, n.Proposer.MaxBatchCommands, n.Proposer.MaxBatchBytes, n.Proposer.Linger,
		n.QuorumCheck.Linger, n.QuorumCheck.RetryInterval, n.QuorumCheck.Timeout,
		n.Watches.MaxHistoryEvents, n.Watches.MaxHistoryBytes, n.Watches.MaxStreamWatches, int(n.ShareLimits[fairshare.ResourceConnections]), n.StopTimeout,
	}, []any{
		s.HeartbeatTimeout, s.ElectionTimeout(), s.LeaseTimeout(), s.CommitTimeout,
		uint64(s.SnapshotThreshold), s.SnapshotInterval, uint64(s.TrailingLogs),
		s.WriteDeadline, s.ProposalQueue, s.BatchCommands, s.BatchBytes, s.BatchLinger, s.RoundLinger, s.RoundAgain, s.RoundTimeout,
		s.WatchEvents, s.WatchBytes, s.WatchesPerStream, s.MaxConnections, s.StopTimeout,
	})
	assert.Equal(t, []any{c.Connections, c.DialTimeout, c.RequestTimeout, c.ResponseTimeout, c.BackoffMin, c.BackoffMax},
		[]any{s.Connections, s.DialTimeout, s.RequestTimeout, s.ResponseTimeout, s.BackoffMin, s.BackoffMax})
	assert.Equal(t, n.EngineLimits, engine.Limits{
		Sessions: uint32(s.Sessions), Locks: uint32(s.Locks), RequestsPerLock: uint32(s.RequestsPerLock),
		LocksPerSession: uint32(s.HoldingsPerSession), WaitsPerSession: uint32(s.WaitsPerSession),
		DeadlinesPerEntry: uint32(s.DuePerEntry), CleanupsPerEntry: uint32(s.FreedPerEntry), ValueBytes: uint32(s.ValueBytes),
	})
}

// A batch of seeds must produce distinct plans that cover every fault kind, step and setting.
func TestSwarmCoversEverything(t *testing.T) {
	const seeds, federations = 400, 50
	kindsDrawn, possible, steps, settings := map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}
	texts := map[string]bool{}
	for seed := range uint64(seeds + federations) {
		limits := Limits{Transport: Auto}
		if seed >= seeds {
			limits.Scene = SceneFederation
		}
		p := Generate(seed, limits)
		texts[p.String()] = true
		seen := map[string]bool{}
		for _, f := range p.Faults {
			seen[f.Kind()] = true
		}
		for _, k := range fault.Kinds() {
			if p.Admits(k) {
				possible[k.Name]++
			}
			if seen[k.Name] {
				kindsDrawn[k.Name]++
			}
		}
		for _, w := range p.Workers {
			for _, s := range w.Steps {
				steps[nameOf(s.Do)]++
				if a, is := s.Do.(*Acquire); is {
					steps["end "+ends[a.End]]++
					steps["through "+throughs[a.Through]]++
				}
			}
		}
		for _, f := range p.Settings.fields() {
			if !f.IsDefault() {
				settings[f.Name]++
			}
		}
	}
	assert.Len(t, texts, seeds+federations)
	for _, k := range fault.Kinds() {
		assert.Greater(t, kindsDrawn[k.Name]*100, possible[k.Name]*10,
			"%s is drawn in %d of %d seeds", k.Name, kindsDrawn[k.Name], possible[k.Name])
		if k.On != 0 { // only some plans can include event-triggered faults
			assert.Greater(t, possible[k.Name], seeds/8, "%s is possible in few seeds", k.Name)
		}
	}
	for _, name := range actionNames() {
		assert.NotZero(t, steps[name], name)
	}
	for _, words := range [][]string{ends, throughs} {
		for _, w := range words[1:] {
			assert.NotZero(t, steps["end "+w]+steps["through "+w], w)
		}
	}
	s := DefaultSettings()
	for _, f := range s.fields() {
		switch f.Name {
		case "watches-per-stream", "max-connections":
			continue // determined by the workload
		case "grant-within":
			continue // only for SceneDegraded and handwritten plans
		}
		assert.NotZero(t, settings[f.Name], "%s is never unusual", f.Name)
	}
}

// Changing the available faults must not affect the rest of the plan.
func TestIndependentRandomStreams(t *testing.T) {
	for seed := range uint64(50) {
		all, calm := Generate(seed, Limits{NoDirected: true}), Generate(seed, Limits{Calm: true})
		one := Generate(seed, Limits{Kinds: []string{"crash"}})
		for _, other := range []Plan{calm, one} {
			assert.Equal(t, all.Settings, other.Settings)
			assert.Equal(t, all.Workers, other.Workers)
			assert.Equal(t, all.Clocks, other.Clocks)
		}
		require.NotEmpty(t, one.Faults)
		for _, f := range one.Faults {
			assert.Equal(t, "crash", f.Kind())
		}
	}
}

// A directed plan is merged into the generated plan and inherits its settings.
func TestGenerateDirected(t *testing.T) {
	files, err := directed.ReadDir("directed")
	require.NoError(t, err)
	workers := map[string]int{}
	for seed := range uint64(400) {
		plain, p := Generate(seed, Limits{NoDirected: true}), Generate(seed, Limits{})
		require.NoError(t, p.Validate())
		require.Equal(t, plain.Workers, p.Workers[:len(plain.Workers)])
		if slices.Contains(p.Clients(), Canary) {
			continue
		}
		// Fault times depend on client setup time, which a directed plan's settings can change.
		waits := func(p Plan) time.Duration { return max((&generator{plan: p}).setUpTime()-time.Second, 0) }
		later := waits(p) - waits(plain)
		for i := range plain.Faults {
			plain.Faults[i].At += later
		}
		require.Equal(t, Plan{Faults: plain.Faults}.String(), Plan{Faults: p.Faults[:len(plain.Faults)]}.String())
		if added := p.Workers[len(plain.Workers):]; len(added) > 0 {
			workers[Plan{Workers: added}.String()]++
		}
		require.True(t, possible(p.Faults[len(plain.Faults):], p.Cluster()), "the cluster of seed %d is too small for its directed plan", seed)
		require.GreaterOrEqual(t, p.Settings.Duration, plain.Settings.Duration+later, "there is time for each fault")
		require.Equal(t, time.Minute, Generate(seed, Limits{Duration: time.Minute}).Settings.Duration)
	}
	require.Len(t, workers, len(files), "each directed plan in some seed")
}

func TestScenes(t *testing.T) {
	idle := Generate(1, Limits{Scene: SceneIdle})
	assert.Empty(t, idle.Faults)
	assert.Len(t, idle.Workers, 1)
	load := Generate(1, Limits{Scene: SceneLoad})
	assert.Empty(t, load.Faults)
	assert.GreaterOrEqual(t, len(load.Workers), 16)
	for scene, rate := range map[Scene]fault.Rate{SceneRatesAtBound: fault.Bound, SceneRatesBeyond: 2 * fault.Bound} {
		p := Generate(1, Limits{Scene: scene})
		assert.Equal(t, GraceSmallest, p.Settings.Grace)
		for _, name := range []string{"n1", "n2", "n3"} {
			assert.Equal(t, rate, p.Clock(name).Rate)
		}
		assert.Equal(t, -rate, p.Clock("c1").Rate)
	}
	for _, word := range scenes[1:] {
		s, err := ParseScene(word)
		require.NoError(t, err)
		assert.Equal(t, word, s.String())
	}
	_, err := ParseScene("mixd")
	assert.ErrorContains(t, err, `did you mean "mixed"?`)
}

// The limits must imply the recovery times that the documentation promises.
func TestDegradedOutageMeetsTargets(t *testing.T) {
	s := DefaultSettings()
	s.SyncTime = 2 * time.Millisecond
	assert.LessOrEqual(t, s.degradedOutage(200*time.Millisecond, false /* needsElection */), 2*time.Second)
	assert.LessOrEqual(t, s.degradedOutage(400*time.Millisecond, true /* needsElection */), 10*time.Second)
	s.Latency = 150 * time.Millisecond
	assert.LessOrEqual(t, s.degradedOutage(time.Second, true /* needsElection */), 25*time.Second)
}

func TestDegradationOutlastsRecovery(t *testing.T) {
	for seed := range uint64(100) {
		p := Generate(seed, Limits{Scene: SceneDegraded})
		require.NotEmpty(t, p.Faults, "seed %d", seed)
		for _, f := range p.Faults {
			assert.Greater(t, p.Settings.Duration, f.At+p.Settings.GrantWithin, "seed %d", seed)
			if f.Kind() == "slow-disk" {
				assert.Greater(t, f.At+f.For, p.Settings.Duration, "seed %d", seed)
			}
		}
	}
}

func TestPlansRespectTargetLimits(t *testing.T) {
	can := fault.CanCut | fault.CanPause | fault.CanCrash
	for seed := range uint64(100) {
		p := Generate(seed, Limits{Can: can})
		for _, f := range p.Faults {
			assert.True(t, can.Has(fault.KindOf(f.What).Needs), f.Kind())
		}
		assert.Zero(t, p.Settings.Nonvoters+p.Settings.Spares)
		for _, c := range p.Clocks {
			assert.Zero(t, c.Rate)
		}
		assert.False(t, strings.Contains(p.String(), "end=crash"))
	}
}

// Stored values count toward the lock limit even after their locks are released, so the generator must
// raise the limit.
func TestValuesLeaveRoomForLocks(t *testing.T) {
	written := 0
	seeds := []uint64{4396, 10523} // these have writers that are only added after the main workload
	for seed := range uint64(500) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		p := Generate(seed, Limits{})
		kept, maxDepth := map[string]bool{}, 1
		for _, w := range p.Workers {
			for _, s := range w.Steps {
				if a, is := s.Do.(*Write); is && !a.Clear {
					kept[a.Path] = true
				}
				for _, a := range s.Acquires() {
					maxDepth = max(maxDepth, strings.Count(a.Path, "/"))
					if a.Writes == WritesToStay {
						kept[a.Path] = true
					}
				}
			}
		}
		written += len(kept)
		if len(kept) > 0 {
			require.GreaterOrEqual(t, p.Settings.Locks, len(kept)+maxDepth, "seed %d", seed)
		}
	}
	require.Positive(t, written)
}

func TestEventsAreProvoked(t *testing.T) {
	twice, delayed := 0, 0
	for seed := range uint64(100) {
		p := Generate(seed, Limits{Kinds: []string{"on=vote-taken"}})
		for _, f := range p.Faults {
			for _, e := range []fault.Event{f.On, f.Since} {
				cause, needed := e.Cause()
				assert.Equal(t, needed, slices.ContainsFunc(p.Faults, func(c Fault) bool { return c.Kind() == cause.Name && c.At >= f.At }))
			}
			if f.On != 0 {
				assert.Greater(t, f.For, p.Settings.TTL)
			}
			twice, delayed = twice+min(int(f.Since), 1), delayed+int(min(f.Delay, 1))
		}
	}
	assert.NotZero(t, twice)
	assert.NotZero(t, delayed)
}

// A depose fault needs a leader, so some plans must run it before any unrelated fault can break quorum.
func TestRareEventsFireInHealthyCluster(t *testing.T) {
	isolated := map[fault.Event]int{}
	for seed := range uint64(100) {
		faults := Generate(seed, Limits{}).Faults
		for _, f := range faults {
			cause, _ := f.On.Cause()
			if !slices.ContainsFunc(faults, func(other Fault) bool {
				return other.ID != f.ID && other.Kind() != cause.Name && other.At < f.At+f.For && f.At < other.At+other.For
			}) {
				isolated[f.On]++
			}
		}
	}
	for _, event := range []fault.Event{fault.EventOtherDisk, fault.EventVoteGiven, fault.EventVoteTaken, fault.EventSilence} {
		assert.GreaterOrEqual(t, isolated[event], 10, event)
	}
}

// At 70ms per entry, this seed's five clients need 1.3s to set rules. Its faults used to break quorum at 1.5s.
func TestFaultsWaitForSlowClients(t *testing.T) {
	p := Generate(943854942777, Limits{})
	require.NotEmpty(t, p.Faults)
	for _, f := range p.Faults {
		require.Greater(t, f.At, 2*time.Second)
	}
}

// In this seed, the first grant takes three seconds, and the faults quickly break quorum.
func TestFaultsWaitForSlowHandshakes(t *testing.T) {
	for _, f := range Generate(399447468260, Limits{}).Faults {
		require.Greater(t, f.At, 4*time.Second)
	}
}

// In this seed, recovering a lost heartbeat takes longer than the 80ms leader lease.
func TestHealthyNetworkLosesNoLeader(t *testing.T) {
	testenv.Slow(t, "generates many plans")
	require.Zero(t, Generate(1095683682940, Limits{}).Settings.Loss)
	lossy := 0
	for seed := range uint64(1000) {
		if Generate(seed, Limits{}).Settings.Loss > 0 {
			lossy++
		}
	}
	require.Greater(t, lossy, 100, "other seeds still lose packets")
}

// In this seed, the only step that writes under a lock times out before an entry can commit.
func TestPlanHasEffectiveStep(t *testing.T) {
	require.Contains(t, Generate(393547273481, Limits{}).String(), "acquire path=/anchor keep=1ms act=1ms")
}

// In this seed, the workers block each other until the faults permanently break quorum.
func TestSomeStepActsBesideASingleTree(t *testing.T) {
	require.Contains(t, Generate(1021928119441, Limits{}).String(), "acquire path=/anchor keep=1ms act=1ms")
}

// This seed's directed plan slows the network and starts dropping connections after one second.
func TestFaultsWaitForSlowClientsInDirectedPlan(t *testing.T) {
	p := Generate(718588561628, Limits{})
	require.Equal(t, 40*time.Millisecond, p.Settings.Latency)
	for _, f := range p.Faults {
		require.Greater(t, f.At, 2*time.Second)
	}
}

func TestTinyWatchBufferKeepsUpWithCluster(t *testing.T) {
	smallest := client.MaxWatchBuffer
	for seed := range uint64(200) {
		p := Generate(seed, Limits{})
		require.NoError(t, p.Validate())
		buffer := p.Settings.Bounds.Or("client.MaxWatchBuffer", client.MaxWatchBuffer)
		roundTrip := 2 * (p.Settings.Latency + p.Settings.Jitter)
		require.GreaterOrEqual(t, float64(buffer), minCommands*roundTrip.Seconds(), "seed %d", seed)
		smallest = min(smallest, buffer)
	}
	assert.Equal(t, 1, smallest, "fast links still use the smallest buffer")
}
