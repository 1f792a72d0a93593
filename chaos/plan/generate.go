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

// Limits constrains Generate. The zero value assumes a target with all capabilities.
type Limits struct {
	// Scene selects the scenario. The default is SceneMixed.
	Scene Scene
	// Duration is the length of the safety phase; 0 means random.
	Duration time.Duration
	// Can restricts faults to those that the target supports. Zero means all capabilities.
	Can fault.Capabilities
	// Transport is the plan's transport; 0 means Plain.
	Transport Transport
	// Kinds selects fault kinds, as matched by fault.Kind.Among. If set, the plan includes every
	// matching kind that applies to the cluster. Nil allows all kinds.
	Kinds []string
	// If Calm is set, no faults are generated. Federations still move ranges between clusters.
	Calm bool
	// MaxClients limits the number of client processes, and MaxRate limits the total planned operations
	// per second. Zero uses the scene's default.
	MaxClients, MaxRate int
	// NoDirected disables the handwritten plans in the directed directory, the canary client, and the
	// extra fault phases at the start and end of a run.
	NoDirected bool
	// AllAPIs makes every SceneMixed plan use leases, Redis keys, HTTP sessions and shared lock handles.
	AllAPIs bool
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
	// SceneRatesAtBound uses the maximum supported clock drift and the shortest grace period. Clients
	// keep using their grants until they expire.
	SceneRatesAtBound Scene = 4
	// SceneRatesBeyond is like SceneRatesAtBound, but with twice the supported drift. Conflicting grants
	// can be valid at the same time, so only fencing protects the resource.
	SceneRatesBeyond Scene = 5
	// SceneFederation moves ranges between two or three clusters.
	SceneFederation Scene = 6
	// SceneDegraded fails a minority of a cluster that has slow disks or distant nodes, and limits the
	// recovery time.
	SceneDegraded Scene = 7
)

var scenes = []string{
	SceneMixed: "mixed", SceneIdle: "idle", SceneLoad: "load", SceneDegraded: "degraded",
	SceneRatesAtBound: "rates-at-bound", SceneRatesBeyond: "rates-beyond", SceneFederation: "federation",
}

// String returns the name that ParseScene accepts.
func (s Scene) String() string { return planfield.NameOf(s, scenes) }

// ParseScene is the inverse of Scene.String.
func ParseScene(text string) (Scene, error) {
	var s Scene
	return s, planfield.OneOf("scene", &s, scenes, SceneMixed).Set(text)
}

// Generate returns a random plan that is fully determined by seed and limits. Each part of the plan uses a
// separate random stream, so adding a fault kind does not change a seed's cluster or workload.
//
// Each seed enables only a small subset of features (swarm testing), so that those features are
// exercised heavily.
func Generate(seed uint64, limits Limits) Plan {
	limits.Scene, limits.Can = cmp.Or(limits.Scene, SceneMixed), cmp.Or(limits.Can, fault.AllCapabilities)
	d := &generator{seed: seed, limits: limits}
	d.plan.Seed = random.Mix(seed) >> 1 // differs from the generator seed, so the two cannot be confused
	d.plan.Settings = DefaultSettings()
	switch limits.Scene {
	case SceneMixed:
		d.mixed()
	case SceneIdle:
		d.idle()
	case SceneLoad:
		d.load()
	case SceneRatesAtBound:
		d.rates(fault.Bound)
	case SceneRatesBeyond:
		d.rates(2 * fault.Bound)
	case SceneFederation:
		d.federation()
	case SceneDegraded:
		d.degraded()
	}
	d.network()
	if limits.Duration > 0 {
		d.plan.Settings.Duration = limits.Duration
	}
	if !limits.Calm && limits.Scene == SceneMixed {
		d.faults(random.New(seed, random.GenerateFaults, streamFaults))
	}
	d.lookalikes(random.New(seed, random.GenerateWorkload, streamLookalikeWorkers))
	d.rushes(random.New(seed, random.GenerateWorkload, streamGatewayBursts))
	d.loneClient(random.New(seed, random.GenerateWorkload, streamReadOnlyClient))
	d.shareCaches(random.New(seed, random.GenerateWorkload, streamSharedCaches))
	d.recipes(random.New(seed, random.GenerateWorkload, streamRecipes), limits)
	isDirected := d.directed(random.New(seed, random.GenerateDirected, streamDirected))
	d.raiseLockLimit() // must follow every step that adds a writer
	d.makeRoomForRecipes()
	d.targetedFaults(random.New(seed, random.GenerateFaults, streamTargetedFaults))
	d.mutexDelays(random.New(seed, random.GenerateSettings, streamMutexDelays))
	// Directed plans depend on their fault times. They also cover idle-cluster bugs, which canary writes would mask.
	if limits.allowExtras() && !isDirected {
		d.deposeOnRareEvents(random.New(seed, random.GenerateFaults, streamRareEventFaults))
		d.canary(random.New(seed, random.GenerateDirected, streamCanary))
	}
	d.mildFaults(random.New(seed, random.GenerateFaults, streamMildFaults))
	d.postpone(d.setUpTime() - time.Second)
	d.plan.Settings.raiseWatchBuffer() // must follow directed, which can change the latency
	d.plan.Settings.LiveWithin = d.liveWithin()
	return d.plan
}

type generator struct {
	seed   uint64
	limits Limits
	plan   Plan
}

// mixed generates the settings, workload and clocks for SceneMixed.
func (d *generator) mixed() {
	d.cluster(random.New(d.seed, random.GenerateCluster, streamCluster))
	d.settings(random.New(d.seed, random.GenerateSettings, streamSettings))
	d.catchUp(random.New(d.seed, random.GenerateCluster, streamCatchUp))
	d.workload(random.New(d.seed, random.GenerateWorkload, streamWorkload))
	d.rules(random.New(d.seed, random.GenerateWorkload, streamRules))
	d.leases(random.New(d.seed, random.GenerateWorkload, streamLeases))
	d.anchor()
	d.keys(random.New(d.seed, random.GenerateWorkload, streamRedisKeys))
	d.caches(random.New(d.seed, random.GenerateWorkload, streamCaches))
	d.httpSessions(random.New(d.seed, random.GenerateWorkload, streamHTTPSessions))
	d.programs(random.New(d.seed, random.GenerateWorkload, streamRedisPrograms))
	d.handles(random.New(d.seed, random.GenerateWorkload, streamLockHandles))
	d.tour(random.New(d.seed, random.GenerateWorkload, streamAPITour))
	d.bounds(random.New(d.seed, random.GenerateSettings, streamTinyLimits))
	if n := random.Mix(d.seed ^ hash("principals")); n%3 == 0 {
		d.plan.Settings.Principals = 2 + int(n/3%2)
	}
	d.plan.Settings.NearestReads = random.Mix(d.seed^hash("nearest-reads"))%5 == 0
	d.plan.Settings.HangUp = random.Mix(d.seed^hash("hang-up"))%3 == 0
	d.serving(random.New(d.seed, random.GenerateWorkload, streamRareWorkers))
	d.addProfile(random.New(d.seed, random.GenerateWorkload, streamProfile))
	if d.limits.allowMoreWorkers() {
		d.rogues(random.New(d.seed, random.GenerateWorkload, streamRogueClients), "/rogue")
	}
	d.records(random.New(d.seed, random.GenerateWorkload, streamRecords))
	d.clocks(random.New(d.seed, random.GenerateClocks, streamClocks))
}

// idle generates a cluster with a single idle session.
func (d *generator) idle() {
	d.plan.Settings.Duration = 5 * time.Minute
	// Raft heartbeats dominate the cost of simulating an idle cluster, so send them less often.
	d.plan.Settings.HeartbeatTimeout = 2 * time.Second
	d.plan.Settings.CommitTimeout = 200 * time.Millisecond
	d.plan.Workers = []Worker{{Client: "c1", Name: "w1", Rounds: 1, Steps: []Step{{Do: withDefaults(new(OpenSession))}}}}
}

// network sets the transport. It also randomizes log segment settings for all QUIC runs and a quarter
// of the others.
func (d *generator) network() {
	d.plan.Settings.Transport = cmp.Or(d.limits.Transport, d.plan.Settings.Transport)
	r := random.New(d.seed, random.GenerateCluster, streamUseSegments)
	if d.limits.Scene == SceneMixed && (d.limits.Transport >= QUIC || random.OneIn(r, 4)) {
		d.segments(random.New(d.seed, random.GenerateCluster, streamSegments))
	}
}

// segments shrinks the log segments so that most runs rotate and delete some.
func (d *generator) segments(r *rand.Rand) {
	s := &d.plan.Settings
	small, often := random.OneIn(r, 2), random.OneIn(r, 2)
	size := logInt(r, 4<<10, 16<<10)
	threshold := logInt(r, 4, 64)
	trailing := logInt(r, 1, 16)
	interval := logTime(r, 100*time.Millisecond, time.Second)
	if small || often {
		s.Segment = size
	}
	if often {
		s.SnapshotThreshold = threshold
		s.TrailingLogs = trailing
		s.SnapshotInterval = interval
	}
}

// catchUp compacts the log aggressively in some runs, so that lagging nodes need a snapshot.
func (d *generator) catchUp(r *rand.Rand) {
	s := &d.plan.Settings
	threshold := logInt(r, 2, 64)
	trailing := logInt(r, 1, 8)
	interval := logTime(r, 50*time.Millisecond, time.Second)
	if random.OneIn(r, 3) {
		s.SnapshotThreshold = threshold
		s.TrailingLogs = trailing
		s.SnapshotInterval = interval
	}
}

// liveWithin returns the timeout for the final phase. It allows for several elections, client backoff,
// and the longest TTLs, holds and delays.
func (d *generator) liveWithin() time.Duration {
	s := d.plan.Settings
	longest := s.TTL
	for _, a := range Actions[*OpenSession](d.plan) {
		longest = max(longest, a.TTL)
	}
	for _, a := range Actions[*Acquire](d.plan) {
		longest = max(longest, a.Hold+a.Delay)
	}
	if s.Tour {
		longest += 10 * time.Second // a disconnected lease request stays queued this long
	}
	return (time.Minute + 4*longest + 20*s.ElectionTimeout() + 8*s.BackoffMax).Round(time.Second)
}

// clocks adds per-process clock drift and offsets to some plans.
func (d *generator) clocks(r *rand.Rand) {
	var names []string
	for _, n := range d.plan.Settings.Nodes() {
		names = append(names, n.Name)
	}
	names = append(names, d.plan.Clients()...)
	habit := r.IntN(4)
	for _, name := range names {
		c := Clock{Name: name}
		spread := random.Between(r, -fault.Bound, fault.Bound)
		edge := random.Pick(r, -fault.Bound, 0, fault.Bound)
		offset := logTime(r, time.Millisecond, 30*24*time.Hour) * time.Duration(1-2*r.IntN(2))
		if habit >= 1 && (habit < 3 && d.can(name)) {
			c.Rate = spread
		}
		if habit == 3 && d.can(name) {
			c.Rate = edge
		}
		if habit >= 2 && d.limits.Can.Has(fault.CanJump) {
			c.Wall = offset
		}
		if c.Rate != 0 || c.Wall != 0 {
			d.plan.Clocks = append(d.plan.Clocks, c)
		}
	}
}

// can reports whether the target can change a process's clock rate.
func (d *generator) can(name string) bool {
	if fault.IsClient(name) {
		return d.limits.Can.Has(fault.CanSkewClients)
	}
	return d.limits.Can.Has(fault.CanSkewNodes)
}

// logTime generates a duration from a logarithmic distribution and rounds it to three digits.
func logTime(r *rand.Rand, least, most time.Duration) time.Duration {
	return time.Duration(random.Log(r, int64(least), int64(most)))
}

// logInt is logTime for integers.
func logInt(r *rand.Rand, least, most int) int { return int(random.Log(r, int64(least), int64(most))) }

// sometimes sets a value with probability 1/n.
func sometimes[T any](r *rand.Rand, n int, at *T, value T) {
	if random.OneIn(r, n) {
		*at = value
	}
}

func named(letter string, n int) string { return letter + strconv.Itoa(n) }

// weighted is a value with its relative probability.
type weighted[T any] struct {
	weight int
	of     T
}

func generate[T any](r *rand.Rand, all []weighted[T]) T {
	sum := 0
	for _, w := range all {
		sum += w.weight
	}
	n := r.IntN(sum)
	i := slices.IndexFunc(all, func(w weighted[T]) bool {
		n -= w.weight
		return n < 0
	})
	return all[i].of
}
