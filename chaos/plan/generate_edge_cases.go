package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

// addEdgeCaseWorkers adds workers for rarely exercised node and client behavior. Most are included
// in a third of the seeds.
func (g *generator) addEdgeCaseWorkers(r *rand.Rand) {
	if !g.opts.allowsExtraWorkers() {
		return
	}
	for _, add := range []func(*rand.Rand){
		g.addFollowerReads, g.addRevocationWorkers, g.addHoldLimitWorkers, g.addSessionHijacker, g.addCacheInvalidationRace,
	} {
		if random.OneIn(r, 3) {
			add(r)
		}
	}
	if !random.OneIn(r, 3) {
		g.addAbandoningWorker(r)
	}
	g.plan.Settings.ShortTimeouts = random.OneIn(r, 2)
}

func (o GenerateOptions) allowsExtraWorkers() bool {
	return o.MaxOpsPerSecond == 0 && o.Scene == SceneMixed && o.Capabilities.Has(simCapabilities)
}

// addReadOnlyClient adds a read-only client and partitions it twice. In a busy client, unrelated calls can
// mask recovery bugs.
func (g *generator) addReadOnlyClient(r *rand.Rand) {
	const path, outage = "/seldom", 6 * time.Second
	if !g.opts.allowsExtraWorkers() || g.opts.MaxClients > 0 || !random.OneIn(r, 3) {
		return
	}
	s, clients := &g.plan.Settings, len(g.plan.Clients())+1
	read := &ReadValue{Path: path}
	if random.OneIn(r, 2) {
		s.ShortTimeouts = true
		s.HealedClients = clients
	} else {
		read.CacheStaleness = 300 * time.Millisecond
		s.MaxWatchEvents = min(s.MaxWatchEvents, 16)
		write := withDefaults(new(Acquire))
		write.Path, write.ValueKind = path, ValuePersistent
		g.plan.Workers = append(g.plan.Workers, Worker{Client: "c1", Name: "w57", Steps: []Step{{ThinkTime: outage, Action: write}}})
	}
	client := numberedName("c", clients)
	g.plan.Workers = append(g.plan.Workers,
		Worker{Client: client, Name: "w1", Steps: []Step{{ThinkTime: 200 * time.Millisecond, Action: read}}})
	if len(g.plan.Faults) == 0 || len(g.opts.FaultKinds) > 0 || s.Duration <= minFaultStartTime+2*outage {
		return
	}
	for _, at := range []time.Duration{minFaultStartTime, s.Duration - outage} {
		g.addFault(at, outage, "client-cut-off client="+client)
	}
}

// addPartitionedHolder partitions a client that holds a lock until its session has expired. Most other
// holders release their locks long before that.
func (g *generator) addPartitionedHolder(r *rand.Rand) {
	if !g.opts.allowsExtraWorkers() || g.plan.Settings.MaxLocks < minLocksForTransactions || !random.OneIn(r, 4) {
		return
	}
	ttl := g.plan.Settings.TTL
	hold := withDefaults(new(Acquire))
	hold.Path, hold.HoldFor, hold.WriteInterval = "/partitioned", 4*ttl, ttl/8
	g.addLoopingWorker(r, "w313", 100*time.Millisecond, hold)
	if len(g.plan.Faults) > 0 && len(g.opts.FaultKinds) == 0 {
		g.addFault(minFaultStartTime, 2*ttl, "client-cut-off client="+g.plan.Workers[len(g.plan.Workers)-1].Client)
	}
}

// addResumingWatcher adds a worker that keeps resuming a watch behind another watch on the same
// stream, and an ACL that lets clients read only one subtree. The node must then filter the events
// that the resumed watch missed. The worker's session events are among those that the ACL hides.
func (g *generator) addResumingWatcher(r *rand.Rand) {
	const readablePath, aclDuration = "/a", 2 * time.Second
	if !g.opts.allowsExtraWorkers() || !random.OneIn(r, 4) {
		return
	}
	steps := []Step{
		{ThinkTime: 50 * time.Millisecond, Action: &Watch{Prefix: readablePath, ExactPath: true}},
		{ThinkTime: 50 * time.Millisecond, Action: &Watch{WatchID: 1, Prefix: "/", Resume: true}},
		{ThinkTime: 200 * time.Millisecond, Action: &Unwatch{WatchID: 1}},
		{Action: withDefaults(new(OpenSession))},
		{ThinkTime: 200 * time.Millisecond, Action: new(EndSession)},
	}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: random.Pick(r, g.plan.Clients()...), Name: "w314", Steps: steps})
	if len(g.plan.Faults) > 0 && len(g.opts.FaultKinds) == 0 {
		g.addFault(minFaultStartTime, aclDuration, "permissions who=client* may=force all=nothing at="+readablePath)
	}
}

// addRevokedHolder keeps revoking a lock from a holder that has no yield callback, so that some
// revocations happen while its client is reconnecting.
func (g *generator) addRevokedHolder(r *rand.Rand) {
	const path = "/revoked"
	if !g.opts.allowsExtraWorkers() || g.plan.Settings.MaxLocks < minLocksForTransactions || !random.OneIn(r, 4) {
		return
	}
	hold := withDefaults(new(Acquire))
	hold.Path, hold.HoldFor, hold.WriteInterval = path, g.plan.Settings.TTL, 150*time.Millisecond
	g.addLoopingWorker(r, "w315", 100*time.Millisecond, hold)
	g.addLoopingWorker(r, "w316", 2*time.Second, &Revoke{Path: path})
}

// addStuckBlocks adds holders that ignore cancellation, usually for longer than the stop margin. A Do function
// and a bare grant use the default session, where a loss is permanent. Another Do function runs in a session
// that another worker keeps closing. Their client is stopped, and a clock jump makes it lose its grants while
// its sessions survive.
func (g *generator) addStuckBlocks(r *rand.Rand) {
	const defaultSessionPath, explicitSessionPath = "/stuck-default", "/stuck-explicit"
	s := g.plan.Settings
	if !g.opts.allowsExtraWorkers() || s.MaxLocks < minLocksForTransactions || !random.OneIn(r, 3) {
		return
	}
	client := random.Pick(r, g.plan.Clients()...)
	addHolder := func(name, path string, api ClientAPI) {
		g.addRandomWorker(r, Worker{Client: client, Name: name}, 100*time.Millisecond, func() Action {
			a := withDefaults(new(Acquire))
			a.Path, a.API, a.HoldFor = path, api, logUniformTime(r, time.Second, 10*time.Second)
			a.WriteInterval = logUniformTime(r, 100*time.Millisecond, 500*time.Millisecond) // only a validity check notices a clock jump
			a.IgnoreCancelFor = logUniformTime(r, 3*time.Second, 15*time.Second)
			maybeSet(r, 6, &a.LockDelay, logUniformTime(r, 50*time.Millisecond, time.Second))
			maybeSet(r, 6, &a.HoldLimit, logUniformTime(r, time.Second, 10*time.Second))
			maybeSet(r, 6, &a.Timeout, logUniformTime(r, time.Second, 10*time.Second))
			maybeSet(r, 6, &a.RevokeReleaseDelay, logUniformTime(r, time.Millisecond, 500*time.Millisecond))
			return a
		})
	}
	addHolder("w317", defaultSessionPath, APIClientDo)
	addHolder("w318", explicitSessionPath, APIDoFunc)
	addHolder("w321", defaultSessionPath, APIClientAcquire)
	closeSession := Step{ThinkTime: logUniformTime(r, 2*time.Second, 15*time.Second), Action: new(EndSession)}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: client, Name: "w319", SessionOwner: "w318", Steps: []Step{closeSession}})
	if random.OneIn(r, 2) {
		g.addLoopingWorker(r, "w320", 15*time.Second, &Revoke{Path: defaultSessionPath}, &Revoke{Path: explicitSessionPath})
	}
	if len(g.plan.Faults) == 0 || len(g.opts.FaultKinds) > 0 {
		return
	}
	for _, kind := range []string{"client-wall-forward by=1m", "client-stop"} {
		at := minFaultStartTime + random.Between(r, 0, s.Duration/2).Truncate(time.Millisecond)
		g.addFault(at, time.Second, kind+" client="+client)
	}
}

// addLoopingWorker adds a looping worker to a random client. It pauses for up to think before each action.
func (g *generator) addLoopingWorker(r *rand.Rand, name string, think time.Duration, actions ...Action) {
	w := Worker{Client: random.Pick(r, g.plan.Clients()...), Name: name}
	for _, a := range actions {
		w.Steps = append(w.Steps, Step{ThinkTime: logUniformTime(r, think/10, think), Action: a})
	}
	g.plan.Workers = append(g.plan.Workers, w)
}

// addFollowerReads adds continuous stale reads and watches, which followers must serve even while lagging.
func (g *generator) addFollowerReads(r *rand.Rand) {
	g.plan.Settings.ReadFromNearestNode = true
	read := func(maxStale time.Duration) Action {
		return &ReadValue{Path: guardedCacheLockPath, MaxStaleness: logUniformTime(r, maxStale/10, maxStale)}
	}
	g.addLoopingWorker(r, "w60", 400*time.Millisecond, read(50*time.Millisecond), read(200*time.Millisecond), read(3*time.Second))
	g.addLoopingWorker(r, "w56", 500*time.Millisecond, &ReadValue{Path: guardedCacheLockPath, MaxStaleness: Forever})
	acquires := ActionsOfType[*Acquire](g.plan)
	for _, client := range g.plan.Clients() {
		if len(acquires) > 0 {
			steps := []Step{
				{Action: &Watch{Prefix: random.Pick(r, acquires...).Path, Resume: true}}, {ThinkTime: 10 * time.Second, Action: new(Idle)},
			}
			g.plan.Workers = append(g.plan.Workers, Worker{Client: client, Name: "w67", Steps: steps})
		}
	}
}

// addCacheInvalidationRace updates a value while a cache is loading it. It then stops writing, so that a later
// invalidation cannot hide a stale entry. It does not acquire the lock, because the release would be such an invalidation.
func (g *generator) addCacheInvalidationRace(r *rand.Rand) {
	const path = "/cached/value"
	write := withDefaults(new(WriteValue))
	write.Path = path
	steps := []Step{{ThinkTime: 700 * time.Millisecond, Action: write}, {
		ThinkTime: logUniformTime(r, 5*time.Millisecond, 50*time.Millisecond), Action: write,
	}}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: random.Pick(r, g.plan.Clients()...), Name: "w68", Steps: steps})
	for i, name := range []string{"w58", "w59"} {
		g.addLoopingWorker(r, name, 200*time.Millisecond, &ReadValue{Path: path, CacheStaleness: 200 * time.Millisecond, ViaCacheList: i > 0})
	}
}

// addAbandoningWorker continuously abandons sessions, so that an expiry is always pending.
func (g *generator) addAbandoningWorker(r *rand.Rand) {
	if g.plan.Settings.MaxSessions < DefaultSettings().MaxSessions {
		return // it would exhaust the session limit
	}
	open := withDefaults(new(OpenSession))
	open.TTL = 3 * time.Second
	g.addLoopingWorker(r, "w69", 800*time.Millisecond, open, new(AbandonSession))
}

// addRevocationWorkers revokes grants while their holder is checking them and sending concurrent requests in
// the same session.
func (g *generator) addRevocationWorkers(r *rand.Rand) {
	const path = "/broken"
	hold := withDefaults(new(Acquire))
	hold.Path = path
	hold.HoldFor = g.plan.Settings.TTL
	hold.WriteInterval = 150 * time.Millisecond
	hold.RevokeReleaseDelay = 20 * time.Millisecond
	g.addLoopingWorker(r, "w61", 100*time.Millisecond, hold)
	holder := g.plan.Workers[len(g.plan.Workers)-1]
	burst := withDefaults(new(AcquireBurst))
	burst.Path = "/beside"
	burst.RequestCount = 3
	burst.DistinctLocks = true
	steps := []Step{{ThinkTime: 400 * time.Millisecond, Action: burst}}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: holder.Client, Name: "w66", SessionOwner: holder.Name, Steps: steps})
	g.addLoopingWorker(r, "w62", 3*time.Second, &Revoke{Path: path, Immediate: true}, &Revoke{Path: path},
		&Revoke{Path: path, Immediate: true})
}

// addHoldLimitWorkers adds two workers that compete for a lock with a hold limit, and extend or
// downgrade their grants.
func (g *generator) addHoldLimitWorkers(r *rand.Rand) {
	for _, name := range []string{"w64", "w65"} {
		extends := withDefaults(new(Acquire))
		extends.Path = "/timed"
		extends.HoldLimit = logUniformTime(r, 300*time.Millisecond, 2*time.Second)
		extends.HoldFor = extends.HoldLimit
		downgrades := *extends
		downgrades.ConvertTo = ModeShared
		extends.ExtendTo = extends.HoldLimit
		g.addLoopingWorker(r, name, 500*time.Millisecond, extends, &downgrades)
	}
}

// addSessionHijacker adds a worker that tries to hijack other workers' sessions and divert their events. It makes
// two attempts of each type against every voter.
func (g *generator) addSessionHijacker(r *rand.Rand) {
	var attempts []Action
	for i := range 2 * g.plan.Settings.Voters {
		victim, node := random.Pick(r, g.plan.Clients()...)+"/w1", numberedName("n", 1+i/2)
		attempts = append(attempts, &HijackSession{VictimWorker: victim, Node: node},
			&HijackSession{VictimWorker: victim, Node: node, RebindOnly: true})
	}
	g.addLoopingWorker(r, "w63", 3*time.Second, attempts...)
}
