package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

const (
	// A plan includes leases with probability 1/leasedOneIn.
	leasedOneIn = 3
	// lessee is the name of the worker that acquires leases. At most maxLessees processes run this worker.
	lessee     = "w90"
	maxLessees = 3
)

// leases adds lease workers that compete with the sessions. Half of them use HTTP.
func (d *generator) leases(r *rand.Rand) {
	if !d.limits.AllAPIs && !random.OneIn(r, leasedOneIn) {
		return
	}
	locks := []LockRequest{{Path: "/leased", Mode: Exclusive}}
	for _, a := range Actions[*Acquire](d.plan) {
		l := LockRequest{Path: a.Path, Mode: a.Mode}
		if a.Permits > 0 {
			l.Mode = Exclusive
			l.Permits = a.Permits
			l.Of = a.Of
		}
		locks = append(locks, l)
	}
	clients := d.plan.Clients()
	clients = clients[:min(len(clients), maxLessees)]
	for i, client := range clients {
		w, http := Worker{Client: client, Name: lessee}, i%2 == 0
		add := func(a Action) {
			w.Steps = append(w.Steps, Step{Think: logTime(r, time.Millisecond, time.Second), Do: a})
		}
		// An uncontended lock guarantees some grants. The long TTL keeps request latency from masking a
		// missing clock drift margin.
		const long = 20 * time.Second
		add(&Lease{Locks: []LockRequest{{Path: "/leased-" + client, Mode: Exclusive}}, TTL: long, Extend: long, HTTP: http})
		for range random.Between(r, 3, 8) {
			a := d.lease(r, locks)
			a.HTTP = http
			a.IdempotencyKeys, a.Repeats = http && random.OneIn(r, 3), random.OneIn(r, 3)
			sometimes(r, 5, &a.To, random.Pick(r, clients...)+"/"+lessee)
			add(a)
			if random.OneIn(r, 2) {
				add(&Reuse{Acquire: random.OneIn(r, 3), Extend: !random.OneIn(r, 3), Release: random.OneIn(r, 2), HTTP: http})
			}
			if random.OneIn(r, 2) {
				// The TTL is usually shorter than the sender's, and sometimes expires during Keep.
				add(&Inherit{TTL: a.Extend / 4, Keep: logTime(r, time.Millisecond, 200*time.Millisecond), HTTP: http})
			}
		}
		d.plan.Workers = append(d.plan.Workers, w)
	}
}

// lease generates a lease step. It only uses values or multiple locks if the plan already does, so
// that the other runs can be replayed against the specification.
func (d *generator) lease(r *rand.Rand, locks []LockRequest) *Lease {
	some := AcquireAll{Locks: []LockRequest{random.Pick(r, locks...)}}
	sometimes(r, 3, &some.Locks[0], locks[0]) // this lock is only used by leases
	for d.plan.AtOnce() && len(some.Locks) < maxAtOnce && random.OneIn(r, 2) {
		some.Locks = append(some.Locks, random.Pick(r, locks...))
	}
	some.dedupe()
	a := &Lease{Locks: some.Locks, TTL: logTime(r, 50*time.Millisecond, 3*time.Second)}
	a.Wait = generate(r, []weighted[time.Duration]{{3, Forever}, {5, logTime(r, 20*time.Millisecond, 6*time.Second)}, {1, 0}})
	a.Keep = a.TTL * time.Duration(random.Pick(r, 0, 0, 1, 1, 4, 8, 16)) / 8
	a.Act = a.Keep / 4
	sometimes(r, 2, &a.Extend, a.TTL*time.Duration(random.Between(r, 1, 6))/4)
	sometimes(r, 4, &a.Timeout, logTime(r, 2*time.Millisecond, 4*time.Second))
	sometimes(r, 8, &a.Delay, logTime(r, 20*time.Millisecond, time.Second))
	sometimes(r, 3, &a.Priority, random.Between(r, 1, 9))
	values := len(Actions[*Write](d.plan)) > 0
	sometimes(r, 2, &a.Value, values && a.Locks[0].Mode == Exclusive && a.Locks[0].Permits == 0)
	a.Checked, a.Abandons = values && random.OneIn(r, 4), random.OneIn(r, 4)
	if d.limits.Can.Has(fault.CanCrashClients) {
		sometimes(r, 24, &a.Dies, logTime(r, 200*time.Millisecond, 2*time.Second))
	}
	return a
}
