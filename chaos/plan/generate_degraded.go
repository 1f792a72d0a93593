package plan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

// degraded generates a cluster with slow disks, distant nodes or both, in which a minority fails
// later. The degradation lasts through the recovery, and GrantWithin limits the outage. Timeouts and
// limits keep their production values, because other values may legitimately slow the recovery.
func (d *generator) degraded() {
	const ms = time.Millisecond
	s, r := &d.plan.Settings, random.New(d.seed, random.GenerateCluster, streamCluster)
	s.Voters = random.Pick(r, 3, 3, 3, 5)
	s.HangUp = random.OneIn(r, 2)
	s.SyncTime = logTime(r, 20*time.Microsecond, 2*ms)
	s.Segment = 4 << 20 // rotating a segment takes several syncs, and is rare in production
	slowDisks := random.Pick(r, 0, 1, 1, s.Voters/2, s.Voters-1, s.Voters, s.Voters)
	var slowSync time.Duration
	if slowDisks > 0 {
		slowSync = random.Pick(r, logTime(r, 100*ms, time.Second), random.Pick(r, 200*ms, 400*ms, time.Second))
	}
	if slowDisks == 0 || random.OneIn(r, 2) {
		s.Latency = random.Pick(r, logTime(r, ms, 150*ms), random.Pick(r, 15*ms, 40*ms, 150*ms))
	}
	d.steadyLoad(random.New(d.seed, random.GenerateWorkload, streamWorkload))
	d.clocks(random.New(d.seed, random.GenerateClocks, streamClocks))

	failure := random.Pick(r, "crash-leader", "pause-leader", crashFastFollower, crashFastFollower)
	s.GrantWithin = s.degradedOutage(slowSync, failure != crashFastFollower)
	s.TTL = max(s.TTL, s.GrantWithin) // so that no session may expire
	slowAt := firstFault + d.setUpTime()
	failAt := slowAt + random.Between(r, 5*time.Second, 15*time.Second).Round(ms)
	s.Duration = cmp.Or(d.limits.Duration, (failAt + s.GrantWithin + 2*time.Second).Round(time.Second))
	if d.limits.Calm {
		return
	}
	for i := range slowDisks {
		who := "fast-follower"
		if i == s.Voters-1 {
			who = "leader" // last, because a leader steps down in favor of a faster majority
		}
		d.addFault(slowAt, s.Duration, fmt.Sprintf("slow-disk who=%s by=%v", who, slowSync))
	}
	length := s.Duration
	if failure == "pause-leader" {
		length = 2 * time.Second
	}
	d.addFault(failAt, length, failure)
	if s.Voters == 5 {
		d.addFault(failAt, s.Duration, crashFastFollower)
	}
}

// crashFastFollower makes commits depend on a slow follower, if there is one.
const crashFastFollower = "crash who=fast-follower"

// degradedOutage returns how long clients may go without a grant after a minority fails, if syncs
// take up to slowSync. With 400 ms syncs, it allows less than 10 s to replace the leader. With 200 ms
// syncs, it allows less than 2 s for a slow follower to take over from a fast one.
func (s Settings) degradedOutage(slowSync time.Duration, needsElection bool) time.Duration {
	if needsElection {
		return (s.MaxOutage() + 13*slowSync).Round(time.Millisecond)
	}
	const least = 1900 * time.Millisecond // a client of the failed follower may have to reconnect
	return (max(500*time.Millisecond+7*slowSync, least) + 2*s.WriteTime()).Round(time.Millisecond)
}

// steadyLoad adds workers that acquire and release private locks, at up to 240 writes per second. That
// is far more entries than a slow disk can sync one by one.
func (d *generator) steadyLoad(r *rand.Rand) {
	const clients, workers = 3, 4
	period := logTime(r, 100*time.Millisecond, 400*time.Millisecond)
	for i := range most(d.limits.MaxClients, clients) {
		for j := range workers {
			a := withDefaults(new(Acquire))
			a.Path = fmt.Sprintf("/steady/%d/%d", i, j)
			a.Keep = random.Between(r, period/4, period*3/4).Round(time.Millisecond)
			step := Step{Think: period - a.Keep, Do: a}
			d.plan.Workers = append(d.plan.Workers, Worker{Client: named("c", i+1), Name: named("w", j+1), Steps: []Step{step}})
		}
	}
}
