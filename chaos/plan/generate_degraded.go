package plan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

// buildDegradedScene generates a cluster with slow disks, distant nodes or both, in which a minority fails
// later. The degradation lasts through the recovery, and MaxGrantGap limits the outage. Timeouts and
// limits keep their production values, because other values may legitimately slow the recovery.
func (g *generator) buildDegradedScene() {
	const ms = time.Millisecond
	s, r := &g.plan.Settings, random.New(g.seed, random.StreamGenCluster, rngCluster)
	s.Voters = random.Pick(r, 3, 3, 3, 5)
	s.CloseConnsOnExit = random.OneIn(r, 2)
	s.SyncLatency = logUniformTime(r, 20*time.Microsecond, 2*ms)
	s.LogSegmentBytes = 4 << 20 // rotating a segment takes several syncs, and is rare in production
	slowDisks := random.Pick(r, 0, 1, 1, s.Voters/2, s.Voters-1, s.Voters, s.Voters)
	var slowSync time.Duration
	if slowDisks > 0 {
		slowSync = random.Pick(r, logUniformTime(r, 100*ms, time.Second), random.Pick(r, 200*ms, 400*ms, time.Second))
	}
	if slowDisks == 0 || random.OneIn(r, 2) {
		s.Latency = random.Pick(r, logUniformTime(r, ms, 150*ms), random.Pick(r, 15*ms, 40*ms, 150*ms))
	}
	g.addSteadyLoad(random.New(g.seed, random.StreamGenWorkload, rngWorkload))
	g.addClockSkew(random.New(g.seed, random.StreamGenClocks, rngClocks))

	failure := random.Pick(r, "crash-leader", "pause-leader", crashFastFollowerFaultText, crashFastFollowerFaultText)
	s.MaxGrantGap = s.maxDegradedOutage(slowSync, failure)
	s.TTL = max(s.TTL, s.MaxGrantGap) // so that no session may expire
	slowAt := minFaultStartTime + g.estimateSetupTime()
	failAt := slowAt + random.Between(r, 5*time.Second, 15*time.Second).Round(ms)
	s.Duration = cmp.Or(g.opts.Duration, (failAt + s.MaxGrantGap + 2*time.Second).Round(time.Second))
	if g.opts.NoFaults {
		return
	}
	for i := range slowDisks {
		who := "fast-follower"
		if i == s.Voters-1 {
			who = "leader" // last, because a leader steps down in favor of a faster majority
		}
		g.addFault(slowAt, s.Duration, fmt.Sprintf("slow-disk who=%s by=%v", who, slowSync))
	}
	length := s.Duration
	if failure == "pause-leader" {
		length = 2 * time.Second
	}
	g.addFault(failAt, length, failure)
	if s.Voters == 5 {
		g.addFault(failAt, s.Duration, crashFastFollowerFaultText)
	}
}

// crashFastFollowerFaultText makes commits depend on a slow follower, if there is one.
const crashFastFollowerFaultText = "crash who=fast-follower"

// maxDegradedOutage returns how long clients may go without a grant after the given fault, if syncs take
// up to slowSync. With 200 ms syncs, it allows less than 2 s for a slow follower to take over from a fast one.
//
// In an election, the candidate and then the voters each finish a log write (one sync) and store their
// vote (two syncs). Raft's timer is paused meanwhile, so every round adds those syncs to its timeout.
// maxFailover allows for two rounds, because the first may split the vote. A paused leader can spoil one
// more: it resumes while the candidate is storing its vote, and adds an entry that the candidate lacks.
func (s Settings) maxDegradedOutage(slowSync time.Duration, failure string) time.Duration {
	const syncsPerRound, syncsUntilGrant = 6, 7
	round, untilGrant := syncsPerRound*slowSync, syncsUntilGrant*slowSync
	if failure == crashFastFollowerFaultText {
		const minOutage = 1900 * time.Millisecond // a client of the failed follower may have to reconnect
		return (max(500*time.Millisecond+untilGrant, minOutage) + 2*s.MaxWriteLatency()).Round(time.Millisecond)
	}
	outage := s.maxFailover() + 2*round + untilGrant
	if failure == "pause-leader" {
		outage += 2*s.ElectionTimeout() + round
	}
	return outage.Round(time.Millisecond)
}

// addSteadyLoad adds workers that acquire and release private locks, at up to 240 writes per second. That
// is far more entries than a slow disk can sync one by one.
func (g *generator) addSteadyLoad(r *rand.Rand) {
	const clients, workers = 3, 4
	period := logUniformTime(r, 100*time.Millisecond, 400*time.Millisecond)
	for i := range cappedLimit(g.opts.MaxClients, clients) {
		for j := range workers {
			a := withDefaults(new(Acquire))
			a.Path = fmt.Sprintf("/steady/%d/%d", i, j)
			a.HoldFor = random.Between(r, period/4, period*3/4).Round(time.Millisecond)
			step := Step{ThinkTime: period - a.HoldFor, Action: a}
			g.plan.Workers = append(g.plan.Workers, Worker{Client: numberedName("c", i+1), Name: numberedName("w", j+1), Steps: []Step{step}})
		}
	}
}
