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
	"lockstep/client/validity"
	"lockstep/engine"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes"
	"lockstep/nodes/fairshare"
	"lockstep/transport/simnet"
)

func genOptions() *rapid.Generator[GenerateOptions] {
	return rapid.Custom(func(t *rapid.T) GenerateOptions {
		return GenerateOptions{
			Scene:           rapid.SampledFrom([]Scene{0, 1, 2, 3, 4, 5, SceneFederation, SceneDegraded}).Draw(t, "scene"),
			Duration:        rapid.SampledFrom([]time.Duration{0, 0, time.Second, 10 * time.Minute}).Draw(t, "duration"),
			Capabilities:    fault.Capabilities(rapid.Uint64().Draw(t, "can")) & fault.AllCapabilities,
			Transport:       Transport(rapid.IntRange(0, 4).Draw(t, "transport")),
			NoFaults:        rapid.Bool().Draw(t, "calm"),
			MaxClients:      rapid.IntRange(0, 8).Draw(t, "clients"),
			MaxOpsPerSecond: rapid.SampledFrom([]int{0, 0, 8, 1000}).Draw(t, "rate"),
		}
	})
}

func TestProp_RandomPlansAreValid(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seed, opts := rapid.Uint64().Draw(t, "seed"), genOptions().Draw(t, "limits")
		p := Generate(seed, opts)
		require.NoError(t, p.Validate())
		require.Equal(t, p.String(), Generate(seed, opts).String(), "the same seed is the same plan")
		reparsed, err := Parse(p.String())
		require.NoError(t, err)
		require.Equal(t, p, reparsed)
		if opts.Duration > 0 {
			require.Equal(t, opts.Duration, p.Settings.Duration)
		}
		if opts.Transport > 0 {
			require.Equal(t, opts.Transport, p.Settings.Transport)
		}
		if opts.NoFaults {
			for _, f := range p.Faults {
				require.Equal(t, SceneFederation, opts.Scene)
				require.Equal(t, "move", fault.KindOf(f.Effect).Name)
			}
		}
		require.NotEmpty(t, p.Clients())
	})
}

// Generated settings must be valid for nodes, clients and networks.
func TestRandomSettingsAreValid(t *testing.T) {
	for seed := range uint64(500) {
		s := Generate(seed, GenerateOptions{}).Settings
		cfg := nodes.DefaultConfig()
		cfg.Node, cfg.Cluster, cfg.Epoch, cfg.ListenAddress, cfg.Address = "n1", "c", 1, "n1:1", "n1:1"
		cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLease = s.HeartbeatTimeout, s.ElectionTimeout(), s.LeaderLeaseTimeout()
		cfg.CommitTimeout, cfg.DiskWriteTimeout, cfg.StopTimeout = s.CommitTimeout, s.WriteDeadline, s.StopTimeout
		cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = uint64(s.SnapshotThreshold), s.SnapshotInterval, uint64(s.TrailingLogs)
		cfg.EngineLimits = engine.Limits{
			Sessions: uint32(s.MaxSessions), Locks: uint32(s.MaxLocks), RequestsPerLock: uint32(s.RequestsPerLock),
			LocksPerSession: uint32(s.HoldingsPerSession), WaitsPerSession: uint32(s.WaitsPerSession),
			DeadlinesPerEntry: uint32(s.DeadlinesPerEntry), CleanupsPerEntry: uint32(s.ReleasesPerEntry), ValueBytes: uint32(s.MaxValueBytes),
		}
		cfg.Proposer.MaxQueuedPerPrincipal, cfg.Proposer.MaxBatchCommands = s.ProposalQueueSize, s.MaxBatchCommands
		cfg.Proposer.MaxBatchBytes, cfg.Proposer.Linger = s.MaxBatchBytes, s.BatchLinger
		cfg.QuorumCheck.Linger, cfg.QuorumCheck.RetryInterval = s.QuorumCheckLinger, s.QuorumCheckRetryInterval
		cfg.QuorumCheck.Timeout = s.QuorumCheckTimeout
		cfg.WatchConfig.MaxHistoryEvents, cfg.WatchConfig.MaxHistoryBytes = s.MaxWatchEvents, s.MaxWatchBytes
		cfg.WatchConfig.MaxStreamWatches = s.WatchesPerStream
		cfg.FairShareLimits[fairshare.ResourceConnections] = int64(s.MaxConnections)
		require.NoError(t, cfg.Validate(), "seed %d", seed)

		cl := clientapi.DefaultConfig("n1:1")
		cl.Connections, cl.DialTimeout = s.ClientConnections, s.DialTimeout
		cl.RequestTimeout, cl.ResponseTimeout = s.RequestTimeout, s.ResponseTimeout
		cl.BackoffMin, cl.BackoffMax = s.BackoffMin, s.BackoffMax
		require.NoError(t, clientext.ValidateConfig(cl), "seed %d", seed)

		net := simnet.DefaultConfig()
		net.Latency, net.TCP.IdleTimeout, net.TCP.HandshakeTimeout = s.Latency, s.IdleTimeout, s.HandshakeTimeout
		net.TCP.StreamWindow, net.TCP.MaxStreams, net.TCP.KeepAlive = s.StreamWindow, s.MaxStreams, s.IdleTimeout/2
		require.NoError(t, net.Validate(), "seed %d", seed)
		if s.Grace > GraceMinimum {
			require.GreaterOrEqual(t, percentOf(s.TTL, int(s.Grace)), validity.MinGrace(s.TTL))
		}
	}
}

// Plan defaults must match the production defaults.
func TestDefaultsMatchProduction(t *testing.T) {
	s, n, c := DefaultSettings(), nodes.DefaultConfig(), clientapi.DefaultConfig("x")
	assert.Equal(t, []any{
		n.HeartbeatTimeout, n.ElectionTimeout, n.LeaderLease, n.CommitTimeout, n.SnapshotThreshold, n.SnapshotInterval, n.TrailingLogs,
		n.DiskWriteTimeout, n.Proposer.MaxQueuedPerPrincipal, n.Proposer.MaxBatchCommands, n.Proposer.MaxBatchBytes, n.Proposer.Linger,
		n.QuorumCheck.Linger, n.QuorumCheck.RetryInterval, n.QuorumCheck.Timeout,
		n.WatchConfig.MaxHistoryEvents, n.WatchConfig.MaxHistoryBytes, n.WatchConfig.MaxStreamWatches,
		int(n.FairShareLimits[fairshare.ResourceConnections]), n.StopTimeout,
	}, []any{
		s.HeartbeatTimeout, s.ElectionTimeout(), s.LeaderLeaseTimeout(), s.CommitTimeout,
		uint64(s.SnapshotThreshold), s.SnapshotInterval, uint64(s.TrailingLogs),
		s.WriteDeadline, s.ProposalQueueSize, s.MaxBatchCommands, s.MaxBatchBytes, s.BatchLinger,
		s.QuorumCheckLinger, s.QuorumCheckRetryInterval, s.QuorumCheckTimeout,
		s.MaxWatchEvents, s.MaxWatchBytes, s.WatchesPerStream, s.MaxConnections, s.StopTimeout,
	})
	assert.Equal(t, []any{c.Connections, c.DialTimeout, c.RequestTimeout, c.ResponseTimeout, c.BackoffMin, c.BackoffMax},
		[]any{s.ClientConnections, s.DialTimeout, s.RequestTimeout, s.ResponseTimeout, s.BackoffMin, s.BackoffMax})
	assert.Equal(t, n.EngineLimits, engine.Limits{
		Sessions: uint32(s.MaxSessions), Locks: uint32(s.MaxLocks), RequestsPerLock: uint32(s.RequestsPerLock),
		LocksPerSession: uint32(s.HoldingsPerSession), WaitsPerSession: uint32(s.WaitsPerSession),
		DeadlinesPerEntry: uint32(s.DeadlinesPerEntry), CleanupsPerEntry: uint32(s.ReleasesPerEntry), ValueBytes: uint32(s.MaxValueBytes),
	})
}

// A batch of seeds must produce distinct plans that cover every fault kind, step and setting.
func TestSeedsCoverAllFeatures(t *testing.T) {
	const seeds, federations = 400, 50
	generated, possible, steps, settings := map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}
	texts := map[string]bool{}
	for seed := range uint64(seeds + federations) {
		opts := GenerateOptions{Transport: TransportAuto}
		if seed >= seeds {
			opts.Scene, opts.Transport = SceneFederation, TransportPlain // TransportAuto rules out WebSockets
		}
		p := Generate(seed, opts)
		texts[p.String()] = true
		seen := map[string]bool{}
		for _, f := range p.Faults {
			seen[f.KindName()] = true
		}
		for _, k := range fault.Kinds() {
			if p.CouldIncludeFaultKind(k) {
				possible[k.Name]++
			}
			if seen[k.Name] {
				generated[k.Name]++
			}
		}
		for _, w := range p.Workers {
			for _, s := range w.Steps {
				steps[actionKeyword(s.Action)]++
				if a, ok := s.Action.(*Acquire); ok {
					steps["end "+endActionNames[a.EndAction]]++
					steps["through "+clientAPINames[a.API]]++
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
		assert.Greater(t, generated[k.Name]*100, possible[k.Name]*10,
			"%s is drawn in %d of %d seeds", k.Name, generated[k.Name], possible[k.Name])
		if k.Trigger != 0 { // only some plans can include event-triggered faults
			assert.Greater(t, possible[k.Name], seeds/8, "%s is possible in few seeds", k.Name)
		}
	}
	for _, name := range actionKeywords() {
		assert.NotZero(t, steps[name], name)
	}
	for _, words := range [][]string{endActionNames, clientAPINames} {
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
		allKinds, noFaults := Generate(seed, GenerateOptions{NoDirectedPlans: true}), Generate(seed, GenerateOptions{NoFaults: true})
		crashOnly := Generate(seed, GenerateOptions{FaultKinds: []string{"crash"}})
		for _, other := range []Plan{noFaults, crashOnly} {
			assert.Equal(t, allKinds.Settings, other.Settings)
			assert.Equal(t, allKinds.Workers, other.Workers)
			assert.Equal(t, allKinds.ClockSkews, other.ClockSkews)
		}
		require.NotEmpty(t, crashOnly.Faults)
		for _, f := range crashOnly.Faults {
			assert.Equal(t, "crash", f.KindName())
		}
	}
}

// A directed plan is merged into the generated plan and inherits its settings.
func TestGenerateDirected(t *testing.T) {
	files, err := directedPlansFS.ReadDir("directed")
	require.NoError(t, err)
	workers := map[string]int{}
	for seed := range uint64(400) {
		plain, p := Generate(seed, GenerateOptions{NoDirectedPlans: true}), Generate(seed, GenerateOptions{})
		require.NoError(t, p.Validate())
		require.Equal(t, plain.Workers, p.Workers[:len(plain.Workers)])
		if slices.Contains(p.Clients(), CanaryClient) {
			continue
		}
		// Fault times depend on client setup time, which a directed plan's settings can change.
		setupDelay := func(p Plan) time.Duration { return max((&generator{plan: p}).estimateSetupTime()-time.Second, 0) }
		extraDelay := setupDelay(p) - setupDelay(plain)
		for i := range plain.Faults {
			plain.Faults[i].StartAt += extraDelay
		}
		require.Equal(t, Plan{Faults: plain.Faults}.String(), Plan{Faults: p.Faults[:len(plain.Faults)]}.String())
		if added := p.Workers[len(plain.Workers):]; len(added) > 0 {
			workers[Plan{Workers: added}.String()]++
		}
		require.True(t, allFaultsApply(p.Faults[len(plain.Faults):], p.FirstClusterSpec()),
			"the cluster of seed %d is too small for its directed plan", seed)
		require.GreaterOrEqual(t, p.Settings.Duration, plain.Settings.Duration+extraDelay, "there is time for each fault")
		require.Equal(t, time.Minute, Generate(seed, GenerateOptions{Duration: time.Minute}).Settings.Duration)
	}
	require.Len(t, workers, len(files), "each directed plan in some seed")
}

func TestScenes(t *testing.T) {
	idle := Generate(1, GenerateOptions{Scene: SceneIdle})
	assert.Empty(t, idle.Faults)
	assert.Len(t, idle.Workers, 1)
	load := Generate(1, GenerateOptions{Scene: SceneLoad})
	assert.Empty(t, load.Faults)
	assert.GreaterOrEqual(t, len(load.Workers), 16)
	for scene, rate := range map[Scene]fault.ClockRate{SceneMaxDrift: fault.MaxDrift, SceneExcessDrift: 2 * fault.MaxDrift} {
		p := Generate(1, GenerateOptions{Scene: scene})
		assert.Equal(t, GraceMinimum, p.Settings.Grace)
		for _, name := range []string{"n1", "n2", "n3"} {
			assert.Equal(t, rate, p.ClockSkewOf(name).Rate)
		}
		assert.Equal(t, -rate, p.ClockSkewOf("c1").Rate)
	}
	for _, word := range sceneNames[1:] {
		s, err := ParseScene(word)
		require.NoError(t, err)
		assert.Equal(t, word, s.String())
	}
	_, err := ParseScene("mixd")
	assert.ErrorContains(t, err, `did you mean "mixed"?`)
}

// The limits must match the examples in docs/internals/verification.md.
func TestOutageLimitsMatchDocumentation(t *testing.T) {
	const ms = time.Millisecond
	s := DefaultSettings()
	assert.Equal(t, 1900*ms, s.maxDegradedOutage(200*ms, crashFastFollowerFaultText).Truncate(100*ms))
	assert.Equal(t, 12100*ms, s.maxDegradedOutage(400*ms, "crash-leader").Truncate(100*ms))
	assert.Equal(t, 16000*ms, s.maxDegradedOutage(400*ms, "pause-leader").Truncate(100*ms))
	assert.Equal(t, 4500*ms, s.MaxOutage().Truncate(100*ms))
	s.Voters = 5
	assert.Equal(t, 4500*ms, s.MaxOutage().Truncate(100*ms))
	assert.Equal(t, 7000*ms, s.MaxMinorityOutage().Truncate(100*ms))
	assert.Equal(t, s.TTL, s.ForClient(CanaryClient).TTL)
}

func TestDegradationOutlastsRecovery(t *testing.T) {
	for seed := range uint64(100) {
		p := Generate(seed, GenerateOptions{Scene: SceneDegraded})
		require.NotEmpty(t, p.Faults, "seed %d", seed)
		for _, f := range p.Faults {
			assert.Greater(t, p.Settings.Duration, f.StartAt+p.Settings.MaxGrantGap, "seed %d", seed)
			if f.KindName() == "slow-disk" {
				assert.Greater(t, f.StartAt+f.Duration, p.Settings.Duration, "seed %d", seed)
			}
		}
	}
}

func TestPlansRespectTargetLimits(t *testing.T) {
	can := fault.CanCutLinks | fault.CanPause | fault.CanCrash
	for seed := range uint64(100) {
		p := Generate(seed, GenerateOptions{Capabilities: can})
		for _, f := range p.Faults {
			assert.True(t, can.Has(fault.KindOf(f.Effect).RequiredCaps), f.KindName())
		}
		assert.Zero(t, p.Settings.Nonvoters+p.Settings.Spares)
		for _, c := range p.ClockSkews {
			assert.Zero(t, c.Rate)
		}
		assert.False(t, strings.Contains(p.String(), "end=crash"))
	}
}

// Stored values count toward the lock limit even after their locks are released, so the generator must
// raise the limit.
func TestLockLimitCoversStoredValues(t *testing.T) {
	written := 0
	seeds := []uint64{4396, 10523} // these have writers that are only added after the main workload
	for seed := range uint64(500) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		p := Generate(seed, GenerateOptions{})
		retained, maxDepth := map[string]bool{}, 1
		for _, w := range p.Workers {
			for _, s := range w.Steps {
				if a, ok := s.Action.(*WriteValue); ok && !a.Clear {
					retained[a.Path] = true
				}
				for _, a := range s.PerLockAcquires() {
					maxDepth = max(maxDepth, strings.Count(a.Path, "/"))
					if a.ValueKind == ValuePersistent {
						retained[a.Path] = true
					}
				}
			}
		}
		written += len(retained)
		if len(retained) > 0 {
			require.GreaterOrEqual(t, p.Settings.MaxLocks, len(retained)+maxDepth, "seed %d", seed)
		}
	}
	require.Positive(t, written)
}

func TestTriggersHaveCausingFaults(t *testing.T) {
	withPrior, delayed := 0, 0
	for seed := range uint64(100) {
		p := Generate(seed, GenerateOptions{FaultKinds: []string{"on=vote-taken"}})
		for _, f := range p.Faults {
			for _, e := range []fault.Event{f.Trigger, f.PriorEvent} {
				cause, needed := e.CausingKind()
				assert.Equal(t, needed, slices.ContainsFunc(p.Faults, func(c Fault) bool {
					return c.KindName() == cause.Name && c.StartAt >= f.StartAt
				}))
			}
			if f.Trigger != 0 {
				assert.Greater(t, f.Duration, p.Settings.TTL)
			}
			withPrior, delayed = withPrior+min(int(f.PriorEvent), 1), delayed+int(min(f.TriggerDelay, 1))
		}
	}
	assert.NotZero(t, withPrior)
	assert.NotZero(t, delayed)
}

// A depose fault needs a leader, so some plans must run it before any unrelated fault can break quorum.
func TestRareEventsFireInHealthyCluster(t *testing.T) {
	isolated := map[fault.Event]int{}
	for seed := range uint64(100) {
		faults := Generate(seed, GenerateOptions{}).Faults
		for _, f := range faults {
			cause, _ := f.Trigger.CausingKind()
			if !slices.ContainsFunc(faults, func(other Fault) bool {
				return other.ID != f.ID && other.KindName() != cause.Name && other.StartAt < f.StartAt+f.Duration &&
					f.StartAt < other.StartAt+other.Duration
			}) {
				isolated[f.Trigger]++
			}
		}
	}
	for _, event := range []fault.Event{
		fault.EventDiskSwapped, fault.EventVoterAdded, fault.EventVoterRemoved, fault.EventSessionUnresponsive,
	} {
		assert.GreaterOrEqual(t, isolated[event], 10, event)
	}
}

func TestClusterGrowsBeforeFirstDiskIsReverted(t *testing.T) {
	grown := 0
	for seed := range uint64(300) {
		p := Generate(seed, GenerateOptions{})
		i := slices.IndexFunc(p.Faults, func(f Fault) bool { return f.KindName() == "rolled-back-disk" })
		if i < 0 || p.Settings.Voters > 1 || !slices.Contains(p.Clients(), CanaryClient) {
			continue
		}
		grown++
		require.True(t, p.SoleVoterWaits(), "seed %d", seed)
		rollback, promotions := p.Faults[i], 0
		for _, f := range p.Faults {
			if f.ID != rollback.ID && f.StartAt < rollback.StartAt+rollback.Duration {
				require.Equal(t, "promote", f.KindName(), "seed %d", seed)
				require.Greater(t, f.StartAt+f.Duration, rollback.StartAt+rollback.Duration, "seed %d", seed)
				promotions++
			}
		}
		require.NotZero(t, promotions, "seed %d", seed)
	}
	require.GreaterOrEqual(t, grown, 6)
}
