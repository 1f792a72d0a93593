package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

// addEdgeCaseWorkers adds workers for rarely exercised node and client behavior. Most are included in a third of the seeds.
func (d *generator) addEdgeCaseWorkers(r *rand.Rand) {
	if !d.opts.allowExtraWorkers() {
		return
	}
	for _, add := range []func(*rand.Rand){d.addFollowerReads, d.addRevocationWorkers, d.addTimedHoldWorkers, d.addSessionHijacker, d.addCacheInvalidationRace} {
		if random.OneIn(r, 3) {
			add(r)
		}
	}
	if !random.OneIn(r, 3) {
		d.addAbandoningWorker(r)
	}
	d.plan.Settings.ShortTimeouts = random.OneIn(r, 2)
}

func (l GenerateOptions) allowExtraWorkers() bool {
	return l.MaxOpsPerSecond == 0 && l.Scene == SceneMixed && l.Capabilities.Has(simCapabilities)
}

// addReadOnlyClient adds a read-only client and partitions it twice. In a busy client, unrelated calls can
// mask recovery bugs.
func (d *generator) addReadOnlyClient(r *rand.Rand) {
	const path, outage = "/seldom", 6 * time.Second
	if !d.opts.allowExtraWorkers() || d.opts.MaxClients > 0 || !random.OneIn(r, 3) {
		return
	}
	s, clients := &d.plan.Settings, len(d.plan.Clients())+1
	read := &ReadValue{Path: path}
	if random.OneIn(r, 2) {
		s.ShortTimeouts = true
		s.HealedClients = clients
	} else {
		read.CacheStaleness = 300 * time.Millisecond
		s.MaxWatchEvents = min(s.MaxWatchEvents, 16)
		write := withDefaults(new(Acquire))
		write.Path, write.ValueKind = path, ValuePersistent
		d.plan.Workers = append(d.plan.Workers, Worker{Client: "c1", Name: "w57", Steps: []Step{{ThinkTime: outage, Action: write}}})
	}
	client := numberedName("c", clients)
	d.plan.Workers = append(d.plan.Workers, Worker{Client: client, Name: "w1", Steps: []Step{{ThinkTime: 200 * time.Millisecond, Action: read}}})
	if len(d.plan.Faults) == 0 || len(d.opts.FaultKinds) > 0 || s.Duration <= minFaultStart+2*outage {
		return
	}
	for _, at := range []time.Duration{minFaultStart, s.Duration - outage} {
		d.addFault(at, outage, "client-cut-off client="+client)
	}
}

// addLoopingWorker adds a looping worker to a random client. It pauses for up to think before each action.
func (d *generator) addLoopingWorker(r *rand.Rand, name string, think time.Duration, actions ...Action) {
	w := Worker{Client: random.Pick(r, d.plan.Clients()...), Name: name}
	for _, a := range actions {
		w.Steps = append(w.Steps, Step{ThinkTime: logUniformTime(r, think/10, think), Action: a})
	}
	d.plan.Workers = append(d.plan.Workers, w)
}

// addFollowerReads adds continuous stale reads and watches, which followers must serve even while lagging.
func (d *generator) addFollowerReads(r *rand.Rand) {
	d.plan.Settings.ReadFromNearestNode = true
	read := func(maxStale time.Duration) Action {
		return &ReadValue{Path: guardedLockPath, MaxStaleness: logUniformTime(r, maxStale/10, maxStale)}
	}
	d.addLoopingWorker(r, "w60", 400*time.Millisecond, read(50*time.Millisecond), read(200*time.Millisecond), read(3*time.Second))
	d.addLoopingWorker(r, "w56", 500*time.Millisecond, &ReadValue{Path: guardedLockPath, MaxStaleness: Forever})
	acquires := ActionsOfType[*Acquire](d.plan)
	for _, client := range d.plan.Clients() {
		if len(acquires) > 0 {
			steps := []Step{{Action: &Watch{Prefix: random.Pick(r, acquires...).Path, Resume: true}}, {ThinkTime: 10 * time.Second, Action: new(Idle)}}
			d.plan.Workers = append(d.plan.Workers, Worker{Client: client, Name: "w67", Steps: steps})
		}
	}
}

// addCacheInvalidationRace updates a value while a cache is loading it. It then stops writing, so that a later
// invalidation cannot hide a stale entry.
func (d *generator) addCacheInvalidationRace(r *rand.Rand) {
	const path = "/cached"
	write := withDefaults(new(Acquire))
	write.Path, write.ValueKind = path, ValuePersistent
	steps := []Step{{ThinkTime: 700 * time.Millisecond, Action: write}, {ThinkTime: logUniformTime(r, 30*time.Millisecond, 100*time.Millisecond), Action: write}}
	d.plan.Workers = append(d.plan.Workers, Worker{Client: random.Pick(r, d.plan.Clients()...), Name: "w68", Steps: steps})
	for i, name := range []string{"w58", "w59"} {
		d.addLoopingWorker(r, name, 200*time.Millisecond, &ReadValue{Path: path, CacheStaleness: 200 * time.Millisecond, ViaCacheList: i > 0})
	}
}

// addAbandoningWorker continuously abandons sessions, so that an expiry is always pending.
func (d *generator) addAbandoningWorker(r *rand.Rand) {
	if d.plan.Settings.MaxSessions < DefaultSettings().MaxSessions {
		return // it would exhaust the session limit
	}
	open := withDefaults(new(OpenSession))
	open.TTL = 3 * time.Second
	d.addLoopingWorker(r, "w69", 800*time.Millisecond, open, new(AbandonSession))
}

// addRevocationWorkers revokes grants while their holder is checking them and sending concurrent requests in
// the same session.
func (d *generator) addRevocationWorkers(r *rand.Rand) {
	const path = "/broken"
	hold := withDefaults(new(Acquire))
	hold.Path = path
	hold.HoldFor = d.plan.Settings.TTL
	hold.WriteInterval = 150 * time.Millisecond
	hold.RevokeReleaseDelay = 20 * time.Millisecond
	d.addLoopingWorker(r, "w61", 100*time.Millisecond, hold)
	holder := d.plan.Workers[len(d.plan.Workers)-1]
	burst := withDefaults(new(AcquireBurst))
	burst.Path = "/beside"
	burst.RequestCount = 3
	burst.DistinctLocks = true
	steps := []Step{{ThinkTime: 400 * time.Millisecond, Action: burst}}
	d.plan.Workers = append(d.plan.Workers, Worker{Client: holder.Client, Name: "w66", SessionOwner: holder.Name, Steps: steps})
	d.addLoopingWorker(r, "w62", 3*time.Second, &Revoke{Path: path, Immediate: true}, &Revoke{Path: path}, &Revoke{Path: path, Immediate: true})
}

// addTimedHoldWorkers adds two workers that compete for a lock with a hold limit, and extend or downgrade their grants.
func (d *generator) addTimedHoldWorkers(r *rand.Rand) {
	for _, name := range []string{"w64", "w65"} {
		extends := withDefaults(new(Acquire))
		extends.Path = "/timed"
		extends.HoldLimit = logUniformTime(r, 300*time.Millisecond, 2*time.Second)
		extends.HoldFor = extends.HoldLimit
		downgrades := *extends
		downgrades.ConvertTo = ModeShared
		extends.ExtendTo = extends.HoldLimit
		d.addLoopingWorker(r, name, 500*time.Millisecond, extends, &downgrades)
	}
}

// addSessionHijacker adds a worker that tries to hijack other workers' sessions and divert their events. It makes
// two attempts of each type against every voter.
func (d *generator) addSessionHijacker(r *rand.Rand) {
	var attempts []Action
	for i := range 2 * d.plan.Settings.Voters {
		victim, node := random.Pick(r, d.plan.Clients()...)+"/w1", numberedName("n", 1+i/2)
		attempts = append(attempts, &HijackSession{VictimWorker: victim, Node: node}, &HijackSession{VictimWorker: victim, Node: node, RebindOnly: true})
	}
	d.addLoopingWorker(r, "w63", 3*time.Second, attempts...)
}
