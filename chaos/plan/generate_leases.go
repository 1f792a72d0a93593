package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

const (
	// A plan includes leases with probability 1/leasesOneIn.
	leasesOneIn = 3
	// At most maxLeaseWorkers processes run a worker that acquires leases.
	leaseWorkerName = "w90"
	maxLeaseWorkers = 3
	longLeaseTTL    = 20 * time.Second
)

// addLeaseWorkers adds lease workers that compete with the sessions. Half of them use HTTP.
func (g *generator) addLeaseWorkers(r *rand.Rand) {
	if !g.opts.UseAllAPIs && !random.OneIn(r, leasesOneIn) {
		return
	}
	locks := []LockRequest{{Path: "/leased", Mode: ModeExclusive}}
	for _, a := range ActionsOfType[*Acquire](g.plan) {
		l := LockRequest{Path: a.Path, Mode: a.Mode}
		if a.Permits > 0 {
			l.Mode = ModeExclusive
			l.Permits = a.Permits
			l.TotalPermits = a.TotalPermits
		}
		locks = append(locks, l)
	}
	clients := g.plan.Clients()
	clients = clients[:min(len(clients), maxLeaseWorkers)]
	for i, client := range clients {
		w, http := Worker{Client: client, Name: leaseWorkerName}, i%2 == 0
		add := func(a Action) {
			w.Steps = append(w.Steps, Step{ThinkTime: logUniformTime(r, time.Millisecond, time.Second), Action: a})
		}
		// An uncontended lock guarantees some grants. The long TTL keeps request latency from masking a
		// missing clock drift margin.
		own := []LockRequest{{Path: "/leased-" + client, Mode: ModeExclusive}}
		add(&AcquireLease{Locks: own, TTL: longLeaseTTL, ExtendTo: longLeaseTTL, UseHTTP: http})
		for range random.Between(r, 3, 8) {
			a := g.randomLeaseStep(r, locks)
			a.UseHTTP = http
			a.UseIdempotencyKey, a.ResendRequests = http && random.OneIn(r, 3), random.OneIn(r, 3)
			maybeSet(r, 5, &a.HandOffTo, random.Pick(r, clients...)+"/"+leaseWorkerName)
			add(a)
			if random.OneIn(r, 2) {
				add(&ReuseLeaseSecret{SendAcquire: random.OneIn(r, 3), SendExtend: !random.OneIn(r, 3), SendRelease: random.OneIn(r, 2), UseHTTP: http})
			}
			if random.OneIn(r, 2) {
				// The TTL is usually shorter than the sender's, and sometimes expires during HoldFor.
				add(&AdoptLease{
					TTL: a.ExtendTo / 4, ExtendTo: a.HoldFor / 2, HoldFor: logUniformTime(r, time.Millisecond, 200*time.Millisecond), UseHTTP: http,
				})
			}
		}
		g.plan.Workers = append(g.plan.Workers, w)
	}
}

// randomLeaseStep generates a lease step. It only uses values or multiple locks if the plan already does, so
// that the other runs can be replayed against the specification.
func (g *generator) randomLeaseStep(r *rand.Rand, locks []LockRequest) *AcquireLease {
	request := AcquireAll{Locks: []LockRequest{random.Pick(r, locks...)}}
	maybeSet(r, 3, &request.Locks[0], locks[0]) // this lock is only used by leases
	for g.plan.HasMultiLockRequests() && len(request.Locks) < maxLocksPerRequest && random.OneIn(r, 2) {
		request.Locks = append(request.Locks, random.Pick(r, locks...))
	}
	request.dedupeLocks()
	a := &AcquireLease{Locks: request.Locks, TTL: logUniformTime(r, 50*time.Millisecond, 3*time.Second)}
	a.MaxWait = pickWeighted(r, []weightedChoice[time.Duration]{
		{3, Forever}, {5, logUniformTime(r, 20*time.Millisecond, 6*time.Second)}, {1, 0},
	})
	a.HoldFor = a.TTL * time.Duration(random.Pick(r, 0, 0, 1, 1, 4, 8, 16)) / 8
	a.WriteInterval = a.HoldFor / 4
	maybeSet(r, 2, &a.ExtendTo, a.TTL*time.Duration(random.Between(r, 1, 6))/4)
	maybeSet(r, 4, &a.Timeout, logUniformTime(r, 2*time.Millisecond, 4*time.Second))
	maybeSet(r, 8, &a.LockDelay, logUniformTime(r, 20*time.Millisecond, time.Second))
	maybeSet(r, 3, &a.Priority, random.Between(r, 1, 9))
	usesValues := len(ActionsOfType[*WriteValue](g.plan)) > 0
	maybeSet(r, 2, &a.SetValue, usesValues && a.Locks[0].Mode == ModeExclusive && a.Locks[0].Permits == 0)
	a.CheckVersion, a.LetExpire = usesValues && random.OneIn(r, 4), random.OneIn(r, 4)
	if g.opts.Capabilities.Has(fault.CanCrashClients) {
		maybeSet(r, 24, &a.CrashWhilePendingAfter, logUniformTime(r, 200*time.Millisecond, 2*time.Second))
	}
	return a
}

// addLeaseOptions varies the options of the plan's leases. In half of the plans with leases, it also
// adds a steady series of handoffs, because most others find the lease expired.
func (g *generator) addLeaseOptions(r *rand.Rand) {
	leases := ActionsOfType[*AcquireLease](g.plan)
	for _, a := range leases {
		a.Poll = a.UseHTTP && random.OneIn(r, 3)
		if a.TTL == longLeaseTTL && random.OneIn(r, 2) {
			a.TTL, a.ExtendTo = DefaultHTTPLeaseTTL, DefaultHTTPLeaseTTL
		}
	}
	if len(leases) == 0 || !g.opts.allowsExtraWorkers() || random.OneIn(r, 2) {
		return
	}
	const ttl = time.Second
	g.addRandomWorker(r, Worker{Client: random.Pick(r, g.plan.Clients()...), Name: "w311"}, ttl, func() Action {
		return &AdoptLease{
			TTL: random.Pick(r, 0, ttl/4, 2*ttl), HoldFor: random.Pick(r, 0, ttl/8, ttl), UseHTTP: random.OneIn(r, 2),
			SendLaterRequests: !random.OneIn(r, 4), ExtendTo: random.Pick(r, 0, ttl/8, ttl/2, 3*ttl),
		}
	})
	handoff := &AcquireLease{
		Locks: []LockRequest{{Path: "/handoff/a", Mode: ModeExclusive}, {Path: "/handoff/b", Mode: ModeShared}}[:random.Between(r, 1, 2)],
		TTL:   ttl, MaxWait: 2 * ttl, UseHTTP: random.OneIn(r, 2), HandOffTo: g.plan.Workers[len(g.plan.Workers)-1].FullName(),
	}
	g.addLoopingWorker(r, "w312", ttl, handoff)
}
