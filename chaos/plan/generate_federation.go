package plan

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

// spreadNamespace is sharded by slot. No step locks its root.
const spreadNamespace = "/s"

// neighbourhoods groups paths that always belong to the same cluster. The last group only moves with "/".
var neighbourhoods = [][]string{{"/a", "/a/b"}, {"/s/1", "/s/x{1}", "/s/1/y"}, {"/s/2", "/s/{2}x"}, {"/ab", "/c/1"}}

// federation generates a federation with continuous range moves.
func (d *generator) federation() {
	s, usual := &d.plan.Settings, DefaultSettings()
	d.settings(random.New(d.seed, random.GenerateSettings, streamSettings))
	d.catchUp(random.New(d.seed, random.GenerateCluster, streamCatchUp))
	d.bounds(random.New(d.seed, random.GenerateSettings, streamTinyLimits))
	r := random.New(d.seed, random.GenerateCluster, streamCluster)
	s.Clusters = random.Pick(r, 2, 2, 3)
	s.Voters = random.Pick(r, 1, 3)
	s.Duration = cmp.Or(d.limits.Duration, s.Duration)
	s.HangUp = random.OneIn(r, 2)
	s.Impatient = random.OneIn(r, 2)
	s.NearestReads = random.OneIn(r, 5)
	// A move needs dozens of round trips, extra sessions, and capacity for the copied values.
	s.Latency = min(s.Latency, 5*time.Millisecond)
	s.Jitter = min(s.Jitter, 5*time.Millisecond)
	s.Sessions = usual.Sessions
	s.Locks = usual.Locks

	m := &moves{generator: d, owners: map[string]int{}, loses: random.OneIn(r, 2)}
	if len(d.limits.Kinds) > 0 {
		m.loses = m.allows("old-backup") || m.allows("wiped-cluster")
	}
	if m.loses { // after data loss, tokens are derived from the wall clock
		d.limits.Can &^= fault.CanJump
	}
	s.Principals = random.Between(r, 1, 3)
	if s.Voters > 1 && !m.loses && d.limits.Can.Has(fault.CanChangeMembers) {
		s.Spares = 1
	}
	d.routedWorkload(random.New(d.seed, random.GenerateWorkload, streamWorkload))
	d.routedHTTP(random.New(d.seed, random.GenerateWorkload, streamHTTPSessions))
	d.rogues(random.New(d.seed, random.GenerateWorkload, streamRogueClients), "/s/rogue{1}")
	d.records(random.New(d.seed, random.GenerateWorkload, streamRecords))
	d.clocks(random.New(d.seed, random.GenerateClocks, streamClocks))
	m.generate(random.New(d.seed, random.GenerateFaults, streamFaults))
	m.administer(random.New(d.seed, random.GenerateFaults, streamAdminChanges))
}

// routedWorkload generates three workers per client: one with explicit sessions, one that uses
// automatic routing, and one with a long-lived watch.
func (d *generator) routedWorkload(r *rand.Rand) {
	const steps, interval = 10, 200 * time.Millisecond
	for i := range most(d.limits.MaxClients, random.Between(r, 2, 4)) {
		c := &burst{settings: &d.plan.Settings, can: d.limits.Can, namedOneIn: 12, owners: 2}
		c.hot, c.cold = random.Pick(r, neighbourhoods...), slices.Concat(neighbourhoods...)
		own, routed := Worker{Client: named("c", i+1), Name: "w1"}, Worker{Client: named("c", i+1), Name: "w2"}
		for range steps {
			step := random.Pick(r, c.work, c.read, c.cancel, c.holdTimed, c.reenter, c.convert, c.write, c.write, c.several, c.useLibrary, c.watch)
			own.Steps = append(own.Steps, Step{Think: c.think(r, interval), Do: step(r)})
			routed.Steps = append(routed.Steps, Step{Think: c.think(r, interval), Do: c.routed(r)})
		}
		watch := &Watch{Prefix: random.Pick(r, "/", spreadNamespace, c.hot[0], c.hot[0]), Listing: random.OneIn(r, 2)}
		d.plan.Workers = append(d.plan.Workers, own, routed, Worker{Client: own.Client, Name: "w3", Rounds: 1, Steps: []Step{{Do: watch}}})
	}
	d.anchor()
}

// routed generates a call for which the client library selects the cluster.
func (c *burst) routed(r *rand.Rand) Action {
	a := c.acquire(r)
	a.Through, a.Owner = Client, 0
	sometimes(r, 3, &a.Writes, WritesToStay)
	lease := &Lease{
		Locks: []LockRequest{{Path: a.Path, Mode: Exclusive}}, TTL: logTime(r, 100*time.Millisecond, 2*time.Second),
		Wait: a.Wait, Timeout: a.Timeout, Keep: a.Keep, Act: a.Act, Value: random.OneIn(r, 4), Abandons: random.OneIn(r, 3),
	}
	sometimes(r, 2, &lease.Delay, logTime(r, 100*time.Millisecond, 2*time.Second))
	sometimes(r, 3, &lease.Extend, lease.TTL)
	read := &Read{Path: a.Path}
	sometimes(r, 3, &read.Cache, time.Second)
	list := &List{What: Locks, Prefix: random.Pick(r, "/", spreadNamespace, a.Path), Page: r.IntN(3)}
	write := &Write{Path: a.Path, Routed: true, Checked: random.OneIn(r, 3), Clear: random.OneIn(r, 6)}
	return generate(r, []weighted[Action]{{3, a}, {3, lease}, {3, read}, {3, write}, {1, list}, {1, new(Reuse)}})
}

// routedHTTP adds HTTP sessions and leases to half of the federations.
func (d *generator) routedHTTP(r *rand.Rand) {
	if random.OneIn(r, 2) {
		return
	}
	for _, name := range []string{"w101", "w102"} {
		path := random.Pick(r, slices.Concat(neighbourhoods...)...)
		wait, keep := logTime(r, 100*time.Millisecond, 4*time.Second), logTime(r, 10*time.Millisecond, 300*time.Millisecond)
		lease := &Lease{
			Locks: []LockRequest{{Path: path, Mode: Exclusive}}, TTL: time.Second, Extend: time.Second, Wait: wait, Keep: keep,
			HTTP: true, Repeats: random.OneIn(r, 3), IdempotencyKeys: random.OneIn(r, 3), Abandons: random.OneIn(r, 4),
		}
		session := &HTTPSession{Path: path, Mode: Exclusive, Wait: wait, Keep: keep, Times: 2, Follows: true, Repeats: lease.Repeats}
		d.addLoop(r, name, 500*time.Millisecond, lease, session, &Reuse{Extend: true, Release: true, HTTP: true})
	}
}
