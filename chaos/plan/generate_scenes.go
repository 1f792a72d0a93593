package plan

import (
	"fmt"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

const (
	// The number of client processes, and workers per process, in the load scene.
	loadSceneClientCount      = 4
	loadSceneWorkersPerClient = 8
	// The number of client processes, and workers per process, in the clock drift scenes.
	driftSceneClientCount      = 4
	driftSceneWorkersPerClient = 12
	// With excessive drift, holders write more often so that the resource observes the overlap.
	driftWritesPerHold, excessDriftWritesPerHold = 8, 40
)

// buildLoadScene generates a workload that saturates a healthy cluster, using both private and contended locks.
func (g *generator) buildLoadScene() {
	r := random.New(g.seed, random.StreamGenWorkload, rngWorkload)
	for i := range cappedLimit(g.opts.MaxClients, loadSceneClientCount) {
		for j := range loadSceneWorkersPerClient {
			w := Worker{Client: numberedName("c", i+1), Name: numberedName("w", j+1)}
			for range 8 {
				a := withDefaults(new(Acquire))
				a.Path = fmt.Sprintf("/load/%d/%d", i, j)
				if random.OneIn(r, 4) {
					a.Path = fmt.Sprintf("/load/hot/%d", r.IntN(8))
				}
				maybeSet(r, 4, &a.Mode, ModeShared)
				a.MaxWait = 5 * time.Second
				w.Steps = append(w.Steps, Step{Action: a})
			}
			g.plan.Workers = append(g.plan.Workers, w)
		}
	}
	g.plan.Settings.Duration = 30 * time.Second
}

// buildDriftScene generates a scenario with fast node clocks and mostly slow client clocks. Workers keep using
// their grants until they expire, while other workers wait for the same locks.
func (g *generator) buildDriftScene(rate fault.ClockRate) {
	s := &g.plan.Settings
	s.Duration = 2 * time.Minute
	s.Grace = GraceMinimum
	s.HealedClients = 64
	clients := cappedLimit(g.opts.MaxClients, driftSceneClientCount)
	r := random.New(g.seed, random.StreamGenClocks, rngClocks)
	for _, n := range s.Nodes() {
		// Fast nodes expire sessions early. Followers' clocks do not matter, but any node may
		// become leader.
		g.plan.ClockSkews = append(g.plan.ClockSkews, ClockSkew{Process: n.Name, Rate: rate})
	}
	for i := range clients {
		// Slow clients consider their grants valid for longer. Some clients are fast, for
		// comparison.
		c := ClockSkew{Process: numberedName("c", i+1), Rate: -rate}
		if i > 1 && random.OneIn(r, 3) {
			c.Rate = rate
		}
		g.plan.ClockSkews = append(g.plan.ClockSkews, c)
	}
	writesPerHold := time.Duration(driftWritesPerHold)
	if rate > fault.MaxDrift {
		writesPerHold = excessDriftWritesPerHold
	}
	r = random.New(g.seed, random.StreamGenWorkload, rngWorkload)
	for i := range clients {
		for j := range driftSceneWorkersPerClient {
			// Workers with the same number compete for one lock.
			w := Worker{Client: numberedName("c", i+1), Name: numberedName("w", j+1)}
			for range 4 {
				a := withDefaults(new(Acquire))
				a.Path = fmt.Sprintf("/rates/%d", j)
				a.HoldLimit = logUniformTime(r, 200*time.Millisecond, time.Second)
				a.HoldFor = 2 * a.HoldLimit
				a.WriteInterval = a.HoldLimit / writesPerHold
				a.EndAction = EndActionAbandonGrant
				w.Steps = append(w.Steps, Step{Action: a})
			}
			g.plan.Workers = append(g.plan.Workers, w)
		}
	}
	if g.opts.NoFaults {
		return
	}
	// Partition clients for longer than their TTL, so that sessions are also used until they expire.
	s.TTL = 4 * time.Second
	for id := 1; time.Duration(id)*10*time.Second < s.Duration; id++ {
		f := Fault{ID: id, StartAt: time.Duration(id) * 10 * time.Second, Duration: 6 * time.Second, Effect: fault.NewEffect("client-cut-off")}
		g.plan.Faults = append(g.plan.Faults, f)
	}
}
