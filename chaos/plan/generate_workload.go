package plan

import (
	"math/rand/v2"
	"strings"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

// Upper limits of a generated workload.
const (
	maxClients          = 6
	maxWorkersPerClient = 5
	maxStepsPerWorker   = 16
	maxOpsPerSecond     = 120 // across all workers
)

// usagePattern generates the steps for one style of client behavior.
type usagePattern struct {
	name    string
	weight  int
	newStep func(g *stepGenerator, r *rand.Rand) Action
}

var usagePatterns = []usagePattern{
	{"worker", 6, (*stepGenerator).acquireStep},
	{"reader", 3, (*stepGenerator).sharedAcquireStep},
	{"trier", 2, (*stepGenerator).tryAcquireStep},
	{"canceller", 2, (*stepGenerator).canceledAcquireStep},
	{"holder", 2, (*stepGenerator).longHoldStep},
	{"timed", 3, (*stepGenerator).holdLimitStep},
	{"collector", 2, (*stepGenerator).accumulateGrantsStep},
	{"reenterer", 2, (*stepGenerator).reentrantStep},
	{"quitter", 2, (*stepGenerator).endOrAbandonSessionStep},
	{"library", 2, (*stepGenerator).singleAcquireStep},
	{"lister", 2, (*stepGenerator).listStep},
	{"watcher", 2, (*stepGenerator).watchStep},
	{"reopener", 1, (*stepGenerator).reopenSessionStep},
	{"sleeper", 1, (*stepGenerator).idleStep},
	{"bursts", 2, (*stepGenerator).acquireBurstStep},
	{"converter", 2, (*stepGenerator).convertStep},
	{"writer", 2, (*stepGenerator).readOrWriteValueStep},
	{"revoker", 2, (*stepGenerator).revokeStep},
	{"several", 3, (*stepGenerator).multiLockStep},
}

type stepGenerator struct {
	settings            *Settings
	capabilities        fault.Capabilities
	hotPaths, coldPaths []string
	// workerNames holds the full names of all workers.
	workerNames []string
	// One in explicitOwnerOneIn acquires uses an owner ID from 1 to ownerCount. Requests with the same
	// owner share their locks.
	explicitOwnerOneIn, ownerCount int
	// watchCount counts the watches started by the current worker.
	watchCount int
}

func (g *generator) addMainWorkload(r *rand.Rand) {
	gen := &stepGenerator{settings: &g.plan.Settings, capabilities: g.opts.Capabilities}
	gen.choosePaths(r, random.SplitMix64(g.seed^hashName("crowded"))%3 == 0)
	gen.explicitOwnerOneIn, gen.ownerCount = random.Pick(r, 12, 12, 4, 1), random.Pick(r, 1, 2, 3, 8)
	clients := random.Between(r, 1, cappedLimit(g.opts.MaxClients, maxClients))
	if clients == 1 && r.IntN(3) > 0 {
		clients = min(2, cappedLimit(g.opts.MaxClients, maxClients))
	}
	for i := range clients {
		for j := range random.Between(r, 1, maxWorkersPerClient) {
			gen.workerNames = append(gen.workerNames, numberedName("c", i+1)+"/"+numberedName("w", j+1))
		}
	}
	// Enable only a random subset of the usage patterns (swarm testing).
	var enabled []weightedChoice[usagePattern]
	for _, pattern := range usagePatterns {
		if r.IntN(3) == 0 || len(enabled) == 0 && pattern.name == usagePatterns[0].name {
			enabled = append(enabled, weightedChoice[usagePattern]{pattern.weight, pattern})
		}
	}
	rate := logUniformInt(r, 8, cappedLimit(g.opts.MaxOpsPerSecond, maxOpsPerSecond))
	interval := time.Second * time.Duration(len(gen.workerNames)) / time.Duration(rate)
	for _, fullName := range gen.workerNames {
		// Each worker has its own random stream.
		workerRNG := rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))
		g.plan.Workers = append(g.plan.Workers, gen.newWorker(workerRNG, fullName, enabled, interval))
	}
}

// cappedLimit returns limit, or ceiling if limit is 0 or larger than ceiling.
func cappedLimit(limit, ceiling int) int {
	if limit <= 0 {
		return ceiling
	}
	return min(limit, ceiling)
}

// choosePaths generates the lock paths. If adjacent is set, they all sort close to /a and its
// descendants.
func (g *stepGenerator) choosePaths(r *rand.Rand, adjacent bool) {
	// These names catch wrong comparisons of prefixes or segments.
	paths := []string{"/a", "/a/b", "/ab", "/a/bc", "/b", "/a/b/c", "/B", "/b-1", "/ä/ö", "/z/0", "/z/00", "/one/of/many/segments"}
	if adjacent {
		paths = []string{"/a", "/a/b", "/ab", "/a/b-c", "/a.b", "/a/b/c", "/A", "/a-b", "/a!/b", "/a0/b", "/a0/b0", "/a%2Fb/c"}
	}
	r.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
	g.hotPaths = paths[:random.Between(r, 1, 3)]
	g.coldPaths = paths[len(g.hotPaths):random.Between(r, len(g.hotPaths)+1, len(paths))]
}

func (g *stepGenerator) randomPath(r *rand.Rand) string {
	if random.OneIn(r, 4) {
		return random.Pick(r, g.coldPaths...)
	}
	return random.Pick(r, g.hotPaths...)
}

func (g *stepGenerator) newWorker(r *rand.Rand, fullName string, enabled []weightedChoice[usagePattern], interval time.Duration) Worker {
	client, name, _ := strings.Cut(fullName, "/")
	w := Worker{Client: client, Name: name}
	if name != "w1" && random.OneIn(r, 4) {
		w.SessionOwner = "w1"
	}
	g.watchCount = 0
	patterns := []weightedChoice[usagePattern]{random.Pick(r, enabled...), random.Pick(r, enabled...)}
	if w.SessionOwner == "" && random.OneIn(r, 2) {
		w.Steps = append(w.Steps, Step{Action: g.openSessionStep(r)})
	}
	for range random.Between(r, 3, maxStepsPerWorker) {
		action := pickWeighted(r, patterns).newStep(g, r)
		w.Steps = append(w.Steps, Step{ThinkTime: g.randomThinkTime(r, interval), Action: action})
		if a := w.Steps[len(w.Steps)-1].PerLockAcquires(); len(a) > 0 && a[0].EndAction == EndActionKeepGrant && random.OneIn(r, 2) {
			w.Steps = append(w.Steps, Step{ThinkTime: g.randomThinkTime(r, interval), Action: g.releaseStep(r)})
		}
	}
	return w
}

// randomThinkTime returns a random think time near interval, or occasionally zero.
func (g *stepGenerator) randomThinkTime(r *rand.Rand, interval time.Duration) time.Duration {
	if random.OneIn(r, 5) {
		return 0
	}
	return logUniformTime(r, max(interval/8, time.Microsecond), 3*interval)
}

func (g *stepGenerator) openSessionStep(r *rand.Rand) Action {
	a := withDefaults(new(OpenSession))
	maybeSet(r, 3, &a.TTL, logUniformTime(r, 3*time.Second, 12*time.Second))
	maybeSet(r, 3, &a.Grace, randomGrace(r))
	return a
}

func (g *stepGenerator) newBaseAcquireStep(r *rand.Rand) *Acquire {
	a := withDefaults(new(Acquire))
	a.Path = g.randomPath(r)
	a.MaxWait = pickWeighted(r, []weightedChoice[time.Duration]{
		{4, Forever}, {5, logUniformTime(r, 20*time.Millisecond, 6*time.Second)}, {1, 0},
	})
	a.HoldFor = pickWeighted(r, []weightedChoice[time.Duration]{
		{3, 0}, {6, logUniformTime(r, time.Millisecond, 200*time.Millisecond)}, {1, logUniformTime(r, 200*time.Millisecond, 2*time.Second)},
	})
	maybeSet(r, 3, &a.WriteInterval, max(a.HoldFor/time.Duration(random.Between(r, 2, 6)), time.Millisecond))
	maybeSet(r, 4, &a.Timeout, logUniformTime(r, 100*time.Millisecond, 8*time.Second))
	maybeSet(r, 12, &a.Mode, ModeShared)
	maybeSet(r, 16, &a.Mode, random.Pick(r, ModeIntentShared, ModeIntentExclusive, ModeSharedIntentExclusive))
	maybeSet(r, 10, &a.LockDelay, logUniformTime(r, 20*time.Millisecond, 3*time.Second))
	maybeSet(r, g.explicitOwnerOneIn, &a.Owner, random.Between(r, 1, g.ownerCount))
	maybeSet(r, 8, &a.Validate, true)
	return a
}

func (g *stepGenerator) acquireStep(r *rand.Rand) Action { return g.newBaseAcquireStep(r) }

func (g *stepGenerator) sharedAcquireStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	if !random.OneIn(r, 5) {
		a.Mode = ModeShared
	}
	return a
}

func (g *stepGenerator) tryAcquireStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	a.MaxWait = 0
	return a
}

func (g *stepGenerator) canceledAcquireStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	a.Timeout = logUniformTime(r, time.Millisecond, 300*time.Millisecond)
	return a
}

// longHoldStep holds a grant for up to twice the session TTL.
func (g *stepGenerator) longHoldStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	if random.OneIn(r, 2) {
		a.HoldFor = logUniformTime(r, g.settings.TTL/2, g.settings.TTL*2)
		a.WriteInterval = logUniformTime(r, 20*time.Millisecond, 500*time.Millisecond)
	}
	return a
}

func (g *stepGenerator) holdLimitStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	a.HoldLimit = logUniformTime(r, 10*time.Millisecond, 4*time.Second)
	a.HoldFor = a.HoldLimit * time.Duration(random.Between(r, 2, 8)) / 4
	// The extension is sent between 25% and 100% of the hold limit. Some arrive too late, and some request
	// less than the remaining time.
	maybeSet(r, 2, &a.ExtendTo, a.HoldLimit*time.Duration(random.Between(r, 1, 8))/4)
	maybeSet(r, 3, &a.EndAction, EndActionAbandonGrant)
	maybeSet(r, 3, &a.Mode, ModeShared)
	maybeSet(r, 3, &a.LockDelay, logUniformTime(r, 50*time.Millisecond, 3*time.Second))
	if random.OneIn(r, 4) {
		a.Persistent = true
		a.EndAction = random.Pick(r, EndActionCloseSession, EndActionAbandonSession, EndActionAbandonGrant, EndActionKeepGrant)
	}
	return a
}

func (g *stepGenerator) accumulateGrantsStep(r *rand.Rand) Action {
	switch r.IntN(7) {
	case 0, 1:
		return g.releaseStep(r)
	case 2:
		return withDefaults(new(ValidateGrant))
	case 3:
		return g.multiLockStep(r)
	}
	a := g.newBaseAcquireStep(r)
	maybeSet(r, 2, &a.EndAction, EndActionKeepGrant)
	return a
}

// multiLockStep generates a multi-lock acquire. Other workers acquire most of the same locks individually,
// and some of the locks are nested.
func (g *stepGenerator) multiLockStep(r *rand.Rand) Action {
	base := g.newBaseAcquireStep(r)
	a := withDefaults(new(AcquireAll))
	a.MaxWait = base.MaxWait
	a.HoldFor = base.HoldFor
	a.WriteInterval = base.WriteInterval
	a.Timeout = base.Timeout
	a.LockDelay = base.LockDelay
	a.Owner = base.Owner
	a.Locks = []LockRequest{{Path: base.Path, Mode: base.Mode}}
	for range pickWeighted(r, []weightedChoice[int]{{5, 1}, {3, 2}, {1, 4}}) {
		next := LockRequest{Path: g.randomPath(r), Mode: ModeExclusive}
		maybeSet(r, 3, &next.Mode, ModeShared)
		maybeSet(r, 12, &next.Mode, random.Pick(r, ModeIntentShared, ModeIntentExclusive, ModeSharedIntentExclusive))
		a.Locks = append(a.Locks, next)
	}
	a.dedupeLocks()
	if len(a.Locks) == 1 {
		a.Locks = append(a.Locks, LockRequest{Path: g.hotPaths[0], Mode: ModeExclusive},
			LockRequest{Path: random.Pick(r, g.coldPaths...), Mode: ModeExclusive})
		a.dedupeLocks()
	}
	maybeSet(r, 6, &a.HoldLimit, logUniformTime(r, 10*time.Millisecond, 4*time.Second))
	maybeSet(r, 6, &a.RevokeReleaseDelay, logUniformTime(r, time.Millisecond, 500*time.Millisecond))
	a.EndAction = pickWeighted(r,
		[]weightedChoice[EndAction]{
			{8, EndActionRelease}, {3, EndActionKeepGrant}, {1, EndActionAbandonGrant}, {1, EndActionCloseSession}, {1, EndActionAbandonSession},
		})
	return a
}

func (g *stepGenerator) releaseStep(r *rand.Rand) Action {
	a := withDefaults(new(Release))
	a.All = random.OneIn(r, 3)
	maybeSet(r, 4, &a.Timeout, logUniformTime(r, time.Millisecond, time.Second))
	return a
}

func (g *stepGenerator) reentrantStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	a.ReentryCount = random.Between(r, 1, 3)
	maybeSet(r, 2, &a.Owner, random.Between(r, 1, 2))
	return a
}

// endOrAbandonSessionStep generates steps that end a session, abandon a session or grant, or crash the client.
func (g *stepGenerator) endOrAbandonSessionStep(r *rand.Rand) Action {
	switch r.IntN(6) {
	case 0:
		return withDefaults(new(EndSession))
	case 1:
		return withDefaults(new(AbandonSession))
	case 2:
		return g.openSessionStep(r)
	}
	a := g.newBaseAcquireStep(r)
	a.EndAction = random.Pick(r, EndActionAbandonGrant, EndActionCloseSession, EndActionAbandonSession, EndActionRelease, EndActionRelease)
	if g.capabilities.Has(fault.CanCrashClients) && random.OneIn(r, 6) {
		a.EndAction = EndActionCrash
	}
	return a
}

// singleAcquireStep acquires a lock once and releases it, half of the time through Do.
func (g *stepGenerator) singleAcquireStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	a.API = random.Pick(r, APIDoFunc, APILockHandle)
	a.ReentryCount, a.EndAction = 0, EndActionRelease
	return a
}

// convertStep generates a mode conversion, usually an upgrade from shared to exclusive or the reverse.
func (g *stepGenerator) convertStep(r *rand.Rand) Action {
	a := g.newBaseAcquireStep(r)
	if !random.OneIn(r, 4) {
		a.Path = g.hotPaths[0] // use a contended lock
	}
	a.Mode, a.ConvertTo = ModeShared, ModeExclusive
	if random.OneIn(r, 3) {
		a.Mode, a.ConvertTo = ModeExclusive, ModeShared
	}
	if random.OneIn(r, 4) {
		allModes := []Mode{ModeIntentShared, ModeIntentExclusive, ModeShared, ModeSharedIntentExclusive, ModeExclusive}
		a.Mode, a.ConvertTo = random.Pick(r, allModes...), random.Pick(r, allModes...)
	}
	a.MaxConvertWait = pickWeighted(r,
		[]weightedChoice[time.Duration]{{2, Forever}, {4, logUniformTime(r, 20*time.Millisecond, 4*time.Second)}, {1, 0}})
	a.HoldFor = max(a.HoldFor, logUniformTime(r, 10*time.Millisecond, 200*time.Millisecond))
	return a
}

// readOrWriteValueStep generates value reads and writes, mostly on a single lock. The worker may be the current
// holder, a former holder, or neither.
func (g *stepGenerator) readOrWriteValueStep(r *rand.Rand) Action {
	path := g.hotPaths[0]
	if random.OneIn(r, 5) {
		path = g.randomPath(r)
	}
	switch r.IntN(8) {
	case 0, 1:
		a := withDefaults(new(ReadValue))
		a.Path = path
		maybeSet(r, 4, &a.MaxStaleness, logUniformTime(r, 10*time.Millisecond, 5*time.Second))
		return a
	case 2, 3, 4:
		a := withDefaults(new(WriteValue))
		a.Path = path
		a.UseLastToken = random.OneIn(r, 2)
		a.CheckVersion = random.OneIn(r, 2)
		a.Clear = random.OneIn(r, 6)
		maybeSet(r, 4, &a.Timeout, logUniformTime(r, 5*time.Millisecond, 2*time.Second))
		return a
	}
	a := g.newBaseAcquireStep(r)
	a.Path, a.ValueKind = path, random.Pick(r, ValuePersistent, ValueEphemeral)
	maybeSet(r, 3, &a.EndAction, random.Pick(r, EndActionKeepGrant, EndActionAbandonGrant, EndActionCloseSession))
	maybeSet(r, 3, &a.HoldLimit, logUniformTime(r, 10*time.Millisecond, 2*time.Second))
	return a
}

func (g *stepGenerator) listStep(r *rand.Rand) Action {
	if random.OneIn(r, 8) {
		a := withDefaults(new(GetStatus))
		if random.OneIn(r, 2) {
			a.Node = numberedName("n", random.Between(r, 1, g.settings.Voters))
		}
		return a
	}
	a := withDefaults(new(List))
	a.Kind = random.Pick(r, ListKindLocks, ListKindLocks, ListKindSessions, ListKindWaiters)
	maybeSet(r, 3, &a.Prefix, g.randomPath(r))
	a.MaxStaleness = pickWeighted(r,
		[]weightedChoice[time.Duration]{{4, 0}, {1, Forever}, {3, logUniformTime(r, 10*time.Millisecond, 5*time.Second)}})
	maybeSet(r, 4, &a.PageSize, random.Between(r, 1, 4))
	return a
}

func (g *stepGenerator) watchStep(r *rand.Rand) Action {
	if g.watchCount > 0 && random.OneIn(r, 4) {
		a := withDefaults(new(Unwatch))
		a.WatchID = r.IntN(g.watchCount)
		return a
	}
	if g.watchCount > 0 && random.OneIn(r, 3) {
		return g.acquireStep(r)
	}
	a := withDefaults(new(Watch))
	a.WatchID = r.IntN(min(g.watchCount+1, 3))
	g.watchCount = max(g.watchCount, a.WatchID+1)
	maybeSet(r, 2, &a.Prefix, g.randomPath(r))
	a.ExactPath = a.Prefix != "/" && random.OneIn(r, 3)
	a.WithInitialState = random.OneIn(r, 3)
	a.Resume = random.OneIn(r, 2)
	maybeSet(r, 4, &a.DelayPerEvent, logUniformTime(r, time.Millisecond, 50*time.Millisecond))
	return a
}

// acquireBurstStep generates a burst of concurrent acquires. Most bursts are small, but some exceed the
// in-flight request limit.
func (g *stepGenerator) acquireBurstStep(r *rand.Rand) Action {
	if !random.OneIn(r, 3) {
		return g.newBaseAcquireStep(r)
	}
	a := withDefaults(new(AcquireBurst))
	a.Path = g.randomPath(r)
	a.RequestCount = pickWeighted(r, []weightedChoice[int]{{4, logUniformInt(r, 2, 12)}, {1, logUniformInt(r, 12, 150)}})
	a.MaxWait = pickWeighted(r, []weightedChoice[time.Duration]{{2, Forever}, {3, logUniformTime(r, 20*time.Millisecond, 3*time.Second)}})
	maybeSet(r, 4, &a.Timeout, logUniformTime(r, 5*time.Millisecond, 2*time.Second))
	maybeSet(r, 4, &a.Mode, ModeShared)
	a.DistinctLocks = random.OneIn(r, 3)
	a.CloseSession = random.OneIn(r, 4)
	maybeSet(r, 3, &a.OwnerCount, random.Between(r, 1, g.ownerCount))
	if a.DistinctLocks && a.OwnerCount > 0 {
		a.HoldFor = logUniformTime(r, time.Millisecond, time.Second) // lets other workers reuse owners that hold many locks
	}
	return a
}

// revokeStep generates either a revocation or an acquire that is likely to be revoked.
func (g *stepGenerator) revokeStep(r *rand.Rand) Action {
	if random.OneIn(r, 3) {
		a := withDefaults(new(Revoke))
		a.Path = g.randomPath(r)
		a.Immediate = random.OneIn(r, 6)
		return a
	}
	a := g.newBaseAcquireStep(r)
	a.HoldFor = max(a.HoldFor, logUniformTime(r, 20*time.Millisecond, time.Second))
	a.WriteInterval = max(a.HoldFor/8, time.Millisecond)
	maybeSet(r, 2, &a.RevokeReleaseDelay, logUniformTime(r, time.Millisecond, 500*time.Millisecond))
	maybeSet(r, 3, &a.ReentryCount, 1)
	return a
}

func (g *stepGenerator) idleStep(r *rand.Rand) Action {
	if random.OneIn(r, 2) {
		return withDefaults(new(Idle))
	}
	return g.newBaseAcquireStep(r)
}

// reopenSessionStep replaces the worker's session about as often as it acquires a lock.
func (g *stepGenerator) reopenSessionStep(r *rand.Rand) Action {
	if random.OneIn(r, 2) {
		return g.newBaseAcquireStep(r)
	}
	return random.Pick[Action](r, withDefaults(new(OpenSession)), new(EndSession))
}
