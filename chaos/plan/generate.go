package plan

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/planfield"
	"lockstep/chaos/random"
)

// GenerateOptions constrains Generate. The zero value assumes a target with all capabilities.
type GenerateOptions struct {
	// Scene selects the scenario. The default is SceneMixed.
	Scene Scene
	// Duration is the length of the safety phase; 0 means random.
	Duration time.Duration
	// Capabilities restricts faults to those that the target supports. Zero means all capabilities.
	Capabilities fault.Capabilities
	// Transport is the plan's transport; 0 means TransportPlain.
	Transport Transport
	// FaultKinds selects fault kinds, as matched by fault.Kind.MatchesAnyName. If set, the plan includes every
	// matching kind that applies to the cluster. Nil allows all kinds.
	FaultKinds []string
	// If NoFaults is set, no faults are generated. Federations still move ranges between clusters.
	NoFaults bool
	// MaxClients limits the number of client processes, and MaxOpsPerSecond limits the total planned operations
	// per second. Zero uses the scene's default.
	MaxClients, MaxOpsPerSecond int
	// NoDirectedPlans disables the handwritten plans in the directed directory, the canary client, and the
	// extra fault phases at the start and end of a run.
	NoDirectedPlans bool
	// UseAllAPIs makes every SceneMixed plan use leases, Redis keys, HTTP sessions and shared lock handles.
	UseAllAPIs bool
}

// Scene is a type of test scenario.
type Scene uint8

const (
	// SceneMixed randomizes the settings, workload and faults.
	SceneMixed Scene = 1
	// SceneIdle is a healthy cluster with one session that does nothing.
	SceneIdle Scene = 2
	// SceneLoad is a healthy cluster under full load.
	SceneLoad Scene = 3
	// SceneMaxDrift uses the maximum supported clock drift and the shortest grace period. Clients
	// keep using their grants until they expire.
	SceneMaxDrift Scene = 4
	// SceneExcessDrift is like SceneMaxDrift, but with twice the supported drift. Conflicting grants
	// can be valid at the same time, so only fencing protects the resource.
	SceneExcessDrift Scene = 5
	// SceneFederation moves ranges between two or three clusters.
	SceneFederation Scene = 6
	// SceneDegraded fails a minority of a cluster that has slow disks or distant nodes, and limits the
	// recovery time.
	SceneDegraded Scene = 7
)

var sceneNames = []string{
	SceneMixed: "mixed", SceneIdle: "idle", SceneLoad: "load", SceneDegraded: "degraded",
	SceneMaxDrift: "rates-at-bound", SceneExcessDrift: "rates-beyond", SceneFederation: "federation",
}

// String returns the name that ParseScene accepts.
func (s Scene) String() string { return planfield.EnumName(s, sceneNames) }

// ParseScene is the inverse of Scene.String.
func ParseScene(text string) (Scene, error) {
	var s Scene
	return s, planfield.Enum("scene", &s, sceneNames, SceneMixed).Set(text)
}

// Generate returns a random plan that is fully determined by seed and opts. Each part of the plan uses a
// separate random stream, so adding a fault kind does not change a seed's cluster or workload.
//
// Each seed enables only a small subset of features (swarm testing), so that those features are
// exercised heavily.
func Generate(seed uint64, opts GenerateOptions) Plan {
	opts.Scene, opts.Capabilities = cmp.Or(opts.Scene, SceneMixed), cmp.Or(opts.Capabilities, fault.AllCapabilities)
	g := &generator{seed: seed, opts: opts}
	g.plan.Seed = random.SplitMix64(seed) >> 1 // differs from the generator seed, so the two cannot be confused
	g.plan.Settings = DefaultSettings()
	switch opts.Scene {
	case SceneMixed:
		g.buildMixedScene()
	case SceneIdle:
		g.buildIdleScene()
	case SceneLoad:
		g.buildLoadScene()
	case SceneMaxDrift:
		g.buildDriftScene(fault.MaxDrift)
	case SceneExcessDrift:
		g.buildDriftScene(2 * fault.MaxDrift)
	case SceneFederation:
		g.buildFederationScene()
	case SceneDegraded:
		g.buildDegradedScene()
	}
	g.chooseTransport()
	if opts.Duration > 0 {
		g.plan.Settings.Duration = opts.Duration
	}
	if !opts.NoFaults && opts.Scene == SceneMixed {
		g.scheduleFaults(random.New(seed, random.StreamGenFaults, rngFaults))
	}
	g.addLookalikePathWorkers(random.New(seed, random.StreamGenWorkload, rngLookalikeWorkers))
	g.addGatewayBursts(random.New(seed, random.StreamGenWorkload, rngGatewayBursts))
	g.addReadOnlyClient(random.New(seed, random.StreamGenWorkload, rngReadOnlyClient))
	g.addConcurrentCacheReads(random.New(seed, random.StreamGenWorkload, rngConcurrentCacheReads))
	g.addRecipeWorkers(random.New(seed, random.StreamGenWorkload, rngRecipes), opts)
	g.addTransactionWorkers(random.New(seed, random.StreamGenWorkload, rngTransactions))
	g.addLeaseOptions(random.New(seed, random.StreamGenWorkload, rngLeaseOptions))
	g.addPartitionedHolder(random.New(seed, random.StreamGenWorkload, rngPartitionedHolder))
	g.addResumingWatcher(random.New(seed, random.StreamGenWorkload, rngResumingWatcher))
	g.addRevokedHolder(random.New(seed, random.StreamGenWorkload, rngRevokedHolder))
	g.addStuckBlocks(random.New(g.seed, random.StreamGenWorkload, rngStuckBlocks))
	isDirected := g.addDirectedPlan(random.New(seed, random.StreamGenDirected, rngDirectedPlan))
	g.raiseLockLimit() // must follow every step that adds a writer
	g.raiseLimitsForRecipes()
	g.addTargetedFaults(random.New(seed, random.StreamGenFaults, rngTargetedFaults))
	g.chooseMutexDelays(random.New(seed, random.StreamGenSettings, rngMutexDelays))
	// Directed plans depend on their fault times. They also cover idle-cluster bugs, which canary writes would mask.
	if opts.allowsExtraFaults() && !isDirected {
		g.prependDeposeLeaderPhase(random.New(seed, random.StreamGenFaults, rngDeposeLeaderPhase))
		g.moveDiskCorruptionFirst()
		g.moveHalfInitializedDiskFirst()
		g.addCanaryClient(random.New(seed, random.StreamGenDirected, rngCanaryClient))
	}
	g.addLaggingReadsPhase(random.New(seed, random.StreamGenFaults, rngLaggingReadsPhase), isDirected)
	g.appendMildFaultPhase(random.New(seed, random.StreamGenFaults, rngMildFaults))
	g.addEarlyRevocation(random.New(seed, random.StreamGenFaults, rngEarlyRevocation))
	g.chooseSoleVoterWait()
	if opts.allowsExtraFaults() && !isDirected {
		g.prependGrowthPhase(random.New(seed, random.StreamGenFaults, rngGrowthPhase))
	}
	g.postponeFaults(g.estimateSetupTime() - time.Second)
	g.chooseWebSocketClients(random.New(seed, random.StreamGenSettings, rngWebSockets))
	g.plan.Settings.raiseWatchBuffer() // must follow addDirectedPlan, which can change the latency
	g.raiseHeartbeatLimit()
	g.plan.Settings.LivenessTimeout = g.livenessTimeout()
	return g.plan
}

type generator struct {
	seed uint64
	opts GenerateOptions
	plan Plan
}

func (g *generator) buildMixedScene() {
	g.randomizeCluster(random.New(g.seed, random.StreamGenCluster, rngCluster))
	g.randomizeSettings(random.New(g.seed, random.StreamGenSettings, rngSettings))
	g.compactLogAggressively(random.New(g.seed, random.StreamGenCluster, rngLogCompaction))
	g.addMainWorkload(random.New(g.seed, random.StreamGenWorkload, rngWorkload))
	g.addNamespaceRules(random.New(g.seed, random.StreamGenWorkload, rngNamespaceRules))
	g.addLeaseWorkers(random.New(g.seed, random.StreamGenWorkload, rngLeases))
	g.addUncontendedWriter()
	g.addRedisKeyWorkers(random.New(g.seed, random.StreamGenWorkload, rngRedisKeys))
	g.addCacheWorkers(random.New(g.seed, random.StreamGenWorkload, rngCaches))
	g.addHTTPSessionWorkers(random.New(g.seed, random.StreamGenWorkload, rngHTTPSessions))
	g.addRedisProgramWorkers(random.New(g.seed, random.StreamGenWorkload, rngRedisPrograms))
	g.addSharedHandleWorkers(random.New(g.seed, random.StreamGenWorkload, rngSharedHandleWorkers))
	g.chooseFinalAPICheck(random.New(g.seed, random.StreamGenWorkload, rngFinalAPICheck))
	g.chooseTinyLimits(random.New(g.seed, random.StreamGenSettings, rngTinyLimits))
	if n := random.SplitMix64(g.seed ^ hashName("principals")); n%3 == 0 {
		g.plan.Settings.PrincipalCount = 2 + int(n/3%2)
	}
	g.plan.Settings.ReadFromNearestNode = random.SplitMix64(g.seed^hashName("nearest-reads"))%5 == 0
	g.plan.Settings.CloseConnsOnExit = random.SplitMix64(g.seed^hashName("hang-up"))%3 == 0
	g.addEdgeCaseWorkers(random.New(g.seed, random.StreamGenWorkload, rngEdgeCaseWorkers))
	g.addContentionProfile(random.New(g.seed, random.StreamGenWorkload, rngContentionProfile))
	if g.opts.allowsExtraWorkers() {
		g.addMisbehavingWorkers(random.New(g.seed, random.StreamGenWorkload, rngMisbehavingWorkers), "/rogue")
	}
	g.addRateLimitsAndJobs(random.New(g.seed, random.StreamGenWorkload, rngRateLimitsAndJobs))
	g.addClockSkew(random.New(g.seed, random.StreamGenClocks, rngClocks))
}

// buildIdleScene generates a cluster with a single idle session.
func (g *generator) buildIdleScene() {
	g.plan.Settings.Duration = 5 * time.Minute
	// Raft heartbeats dominate the cost of simulating an idle cluster, so send them less often.
	g.plan.Settings.HeartbeatTimeout = 2 * time.Second
	g.plan.Settings.CommitTimeout = 200 * time.Millisecond
	g.plan.Workers = []Worker{{Client: "c1", Name: "w1", Iterations: 1, Steps: []Step{{Action: withDefaults(new(OpenSession))}}}}
}

// chooseTransport sets the transport. It also randomizes log segment settings for all QUIC runs and a quarter
// of the others.
func (g *generator) chooseTransport() {
	g.plan.Settings.Transport = cmp.Or(g.opts.Transport, g.plan.Settings.Transport)
	r := random.New(g.seed, random.StreamGenCluster, rngSmallSegmentsChoice)
	if g.opts.Scene == SceneMixed && (g.opts.Transport >= TransportQUIC || random.OneIn(r, 4)) {
		g.shrinkLogSegments(random.New(g.seed, random.StreamGenCluster, rngLogSegments))
	}
}

// shrinkLogSegments shrinks the log segments so that most runs rotate and delete some.
func (g *generator) shrinkLogSegments(r *rand.Rand) {
	s := &g.plan.Settings
	smallSegments, snapshotOften := random.OneIn(r, 2), random.OneIn(r, 2)
	size := logUniformInt(r, 4<<10, 16<<10)
	threshold := logUniformInt(r, 4, 64)
	trailing := logUniformInt(r, 1, 16)
	interval := logUniformTime(r, 100*time.Millisecond, time.Second)
	if smallSegments || snapshotOften {
		s.LogSegmentBytes = size
	}
	if snapshotOften {
		s.SnapshotThreshold = threshold
		s.TrailingLogs = trailing
		s.SnapshotInterval = interval
	}
}

// compactLogAggressively applies to some runs, so that lagging nodes need a snapshot.
func (g *generator) compactLogAggressively(r *rand.Rand) {
	s := &g.plan.Settings
	threshold := logUniformInt(r, 2, 64)
	trailing := logUniformInt(r, 1, 8)
	interval := logUniformTime(r, 50*time.Millisecond, time.Second)
	if random.OneIn(r, 3) {
		s.SnapshotThreshold = threshold
		s.TrailingLogs = trailing
		s.SnapshotInterval = interval
	}
}

// livenessTimeout returns the timeout for the final phase. It allows for several elections, client backoff,
// and the longest TTLs, holds and delays.
func (g *generator) livenessTimeout() time.Duration {
	s := g.plan.Settings
	longest := s.TTL
	for _, a := range ActionsOfType[*OpenSession](g.plan) {
		longest = max(longest, a.TTL)
	}
	for _, a := range ActionsOfType[*Acquire](g.plan) {
		longest = max(longest, a.HoldLimit+a.LockDelay)
	}
	if s.FinalAPICheck {
		longest += 10 * time.Second // a disconnected lease request stays queued this long
	}
	return (time.Minute + 4*longest + 20*s.ElectionTimeout() + 8*s.BackoffMax).Round(time.Second)
}

// addClockSkew adds per-process clock drift and offsets to some plans.
func (g *generator) addClockSkew(r *rand.Rand) {
	var names []string
	for _, n := range g.plan.Settings.Nodes() {
		names = append(names, n.Name)
	}
	names = append(names, g.plan.Clients()...)
	skewLevel := r.IntN(4)
	for _, name := range names {
		c := ClockSkew{Process: name}
		randomDrift := random.Between(r, -fault.MaxDrift, fault.MaxDrift)
		extremeDrift := random.Pick(r, -fault.MaxDrift, 0, fault.MaxDrift)
		offset := logUniformTime(r, time.Millisecond, 30*24*time.Hour) * time.Duration(1-2*r.IntN(2))
		if skewLevel >= 1 && (skewLevel < 3 && g.canSkewClock(name)) {
			c.Rate = randomDrift
		}
		if skewLevel == 3 && g.canSkewClock(name) {
			c.Rate = extremeDrift
		}
		if skewLevel >= 2 && g.opts.Capabilities.Has(fault.CanJumpWallClock) {
			c.WallOffset = offset
		}
		if c.Rate != 0 || c.WallOffset != 0 {
			g.plan.ClockSkews = append(g.plan.ClockSkews, c)
		}
	}
}

func (g *generator) canSkewClock(name string) bool {
	if fault.IsClient(name) {
		return g.opts.Capabilities.Has(fault.CanSkewClientClocks)
	}
	return g.opts.Capabilities.Has(fault.CanSkewNodeClocks)
}

// logUniformTime generates a duration from a logarithmic distribution and rounds it to three digits.
func logUniformTime(r *rand.Rand, lo, hi time.Duration) time.Duration {
	return time.Duration(random.LogUniform(r, int64(lo), int64(hi)))
}

func logUniformInt(r *rand.Rand, lo, hi int) int {
	return int(random.LogUniform(r, int64(lo), int64(hi)))
}

// maybeSet sets a value with probability 1/n.
func maybeSet[T any](r *rand.Rand, n int, ptr *T, value T) {
	if random.OneIn(r, n) {
		*ptr = value
	}
}

func numberedName(prefix string, n int) string { return prefix + strconv.Itoa(n) }

type weightedChoice[T any] struct {
	weight int
	value  T
}

func pickWeighted[T any](r *rand.Rand, choices []weightedChoice[T]) T {
	sum := 0
	for _, w := range choices {
		sum += w.weight
	}
	n := r.IntN(sum)
	i := slices.IndexFunc(choices, func(w weightedChoice[T]) bool {
		n -= w.weight
		return n < 0
	})
	return choices[i].value
}
