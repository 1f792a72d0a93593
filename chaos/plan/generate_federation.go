package plan

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

// shardedNamespace is sharded by slot. No step locks its root.
const shardedNamespace = "/s"

// colocatedPaths groups paths that always belong to the same cluster. The last group only moves with "/".
var colocatedPaths = [][]string{{"/a", "/a/b"}, {"/s/1", "/s/x{1}", "/s/1/y"}, {"/s/2", "/s/{2}x"}, {"/ab", "/c/1"}}

func (g *generator) buildFederationScene() {
	s, defaults := &g.plan.Settings, DefaultSettings()
	g.randomizeSettings(random.New(g.seed, random.StreamGenSettings, rngSettings))
	g.compactLogAggressively(random.New(g.seed, random.StreamGenCluster, rngLogCompaction))
	g.chooseTinyLimits(random.New(g.seed, random.StreamGenSettings, rngTinyLimits))
	r := random.New(g.seed, random.StreamGenCluster, rngCluster)
	s.Clusters = random.Pick(r, 2, 2, 3)
	s.Voters = random.Pick(r, 1, 3)
	s.Duration = cmp.Or(g.opts.Duration, s.Duration)
	s.CloseConnsOnExit = random.OneIn(r, 2)
	s.ShortTimeouts = random.OneIn(r, 2)
	s.ReadFromNearestNode = random.OneIn(r, 5)
	// A move needs dozens of round trips, extra sessions, and capacity for the copied values.
	s.Latency = min(s.Latency, 5*time.Millisecond)
	s.Jitter = min(s.Jitter, 5*time.Millisecond)
	s.MaxSessions = defaults.MaxSessions
	s.MaxLocks = defaults.MaxLocks

	m := &rangeMoveGenerator{generator: g, clusterByPath: map[string]int{}, mayLoseData: !random.OneIn(r, 3)}
	if len(g.opts.FaultKinds) > 0 {
		m.mayLoseData = m.allowsFaultKind("old-backup") || m.allowsFaultKind("wiped-cluster")
	}
	if m.mayLoseData { // after data loss, tokens are derived from the wall clock
		g.opts.Capabilities &^= fault.CanJumpWallClock
	}
	s.PrincipalCount = random.Between(r, 1, 3)
	s.HasAdminSettings = random.OneIn(r, 2) || m.mayLoseData
	if s.Voters > 1 && !m.mayLoseData && g.opts.Capabilities.Has(fault.CanChangeMembers) {
		s.Spares = 1
	}
	g.addFederationWorkers(random.New(g.seed, random.StreamGenWorkload, rngWorkload))
	g.addFederationHTTPWorkers(random.New(g.seed, random.StreamGenWorkload, rngHTTPSessions))
	g.addMisbehavingWorkers(random.New(g.seed, random.StreamGenWorkload, rngMisbehavingWorkers), "/s/rogue{1}")
	g.addRateLimitsAndJobs(random.New(g.seed, random.StreamGenWorkload, rngRateLimitsAndJobs))
	g.addClockSkew(random.New(g.seed, random.StreamGenClocks, rngClocks))
	m.scheduleMoves(random.New(g.seed, random.StreamGenFaults, rngFaults))
	m.scheduleAdminChanges(random.New(g.seed, random.StreamGenFaults, rngAdminChanges))
	m.scheduleRevocations(random.New(g.seed, random.StreamGenFaults, rngRevocations))
	if g.plan.WipesCluster() {
		for _, w := range ActionsOfType[*Watch](g.plan) {
			w.Resume = false // applications must discard their positions after a wipe; see client.Position
		}
	}
}

// addFederationWorkers generates three workers per client: one with explicit sessions, one that uses
// automatic routing, and one with a long-lived watch.
func (g *generator) addFederationWorkers(r *rand.Rand) {
	const steps, interval = 10, 200 * time.Millisecond
	for i := range cappedLimit(g.opts.MaxClients, random.Between(r, 2, 4)) {
		gen := &stepGenerator{settings: &g.plan.Settings, capabilities: g.opts.Capabilities, explicitOwnerOneIn: 12, ownerCount: 2}
		gen.hotPaths, gen.coldPaths = random.Pick(r, colocatedPaths...), slices.Concat(colocatedPaths...)
		explicit, routed := Worker{Client: numberedName("c", i+1), Name: "w1"}, Worker{Client: numberedName("c", i+1), Name: "w2"}
		for range steps {
			step := random.Pick(r, gen.acquireStep, gen.sharedAcquireStep, gen.canceledAcquireStep, gen.holdLimitStep,
				gen.reentrantStep, gen.convertStep, gen.readOrWriteValueStep, gen.readOrWriteValueStep,
				gen.multiLockStep, gen.singleAcquireStep, gen.watchStep)
			explicit.Steps = append(explicit.Steps, Step{ThinkTime: gen.randomThinkTime(r, interval), Action: step(r)})
			routed.Steps = append(routed.Steps, Step{ThinkTime: gen.randomThinkTime(r, interval), Action: gen.clientRoutedStep(r)})
		}
		watch := &Watch{Prefix: random.Pick(r, "/", shardedNamespace, gen.hotPaths[0], gen.hotPaths[0]), WithInitialState: random.OneIn(r, 2)}
		g.plan.Workers = append(g.plan.Workers, explicit, routed,
			Worker{Client: explicit.Client, Name: "w3", Iterations: 1, Steps: []Step{{Action: watch}}})
	}
	g.addUncontendedWriter()
}

func (g *stepGenerator) clientRoutedStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	a.API, a.Owner = APIClientAcquire, 0
	maybeSet(r, 3, &a.ValueKind, ValuePersistent)
	lease := &AcquireLease{
		Locks: []LockRequest{{Path: a.Path, Mode: ModeExclusive}}, TTL: logUniformTime(r, 100*time.Millisecond, 2*time.Second),
		MaxWait: a.MaxWait, Timeout: a.Timeout, HoldFor: a.HoldFor, WriteInterval: a.WriteInterval,
		SetValue: random.OneIn(r, 4), LetExpire: random.OneIn(r, 3),
	}
	maybeSet(r, 2, &lease.LockDelay, logUniformTime(r, 100*time.Millisecond, 2*time.Second))
	maybeSet(r, 3, &lease.ExtendTo, lease.TTL)
	read := &ReadValue{Path: a.Path}
	maybeSet(r, 3, &read.CacheStaleness, time.Second)
	list := &List{Kind: ListKindLocks, Prefix: random.Pick(r, "/", shardedNamespace, a.Path), PageSize: r.IntN(3)}
	write := &WriteValue{Path: a.Path, ViaClient: true, CheckVersion: random.OneIn(r, 3), Clear: random.OneIn(r, 6)}
	return pickWeighted(r, []weightedChoice[Action]{{3, a}, {3, lease}, {3, read}, {3, write}, {1, list}, {1, new(ReuseLeaseSecret)}})
}

// addFederationHTTPWorkers adds HTTP sessions and leases to half of the federations.
func (g *generator) addFederationHTTPWorkers(r *rand.Rand) {
	if random.OneIn(r, 2) {
		return
	}
	for _, name := range []string{"w101", "w102"} {
		path := random.Pick(r, slices.Concat(colocatedPaths...)...)
		wait, keep := logUniformTime(r, 100*time.Millisecond, 4*time.Second), logUniformTime(r, 10*time.Millisecond, 300*time.Millisecond)
		lease := &AcquireLease{
			Locks: []LockRequest{{Path: path, Mode: ModeExclusive}}, TTL: time.Second, ExtendTo: time.Second, MaxWait: wait, HoldFor: keep,
			UseHTTP: true, ResendRequests: random.OneIn(r, 3), UseIdempotencyKey: random.OneIn(r, 3), LetExpire: random.OneIn(r, 4),
		}
		session := &RunHTTPSession{
			Path: path, Mode: ModeExclusive, MaxWait: wait, HoldFor: keep, AcquireCycles: 2, FollowEvents: true,
			ResendRequests: lease.ResendRequests,
		}
		g.addLoopingWorker(r, name, 500*time.Millisecond, lease, session, &ReuseLeaseSecret{SendExtend: true, SendRelease: true, UseHTTP: true})
	}
}
