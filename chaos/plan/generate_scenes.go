package plan

import (
	"fmt"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
)

const (
	// The number of client processes, and workers per process, in the load scene.
	loadClients = 4
	loadWorkers = 8
	// The number of client processes, and workers per process, in the clock drift scenes.
	ratesClients = 4
	ratesWorkers = 12
	// ratesActs is the number of writes a worker makes while it holds a lock. With excessive drift, holders write more often so that the
	// resource observes the overlap.
	ratesActs, ratesActsBeyond = 8, 40
)

// load generates a workload that saturates a healthy cluster, using both private and contended locks.
func (d *generator) load() {
	r := random.New(d.seed, random.GenerateWorkload, streamWorkload)
	for i := range most(d.limits.MaxClients, loadClients) {
		for j := range loadWorkers {
			w := Worker{Client: named("c", i+1), Name: named("w", j+1)}
			for range 8 {
				a := withDefaults(new(Acquire))
				a.Path = fmt.Sprintf("/load/%d/%d", i, j)
				if random.OneIn(r, 4) {
					a.Path = fmt.Sprintf("/load/hot/%d", r.IntN(8))
				}
				sometimes(r, 4, &a.Mode, Shared)
				a.Wait = 5 * time.Second
				w.Steps = append(w.Steps, Step{Do: a})
			}
			d.plan.Workers = append(d.plan.Workers, w)
		}
	}
	d.plan.Settings.Duration = 30 * time.Second
}

// rates generates a scenario with fast node clocks and mostly slow client clocks. Workers keep using
// their grants until they expire, while other workers wait for the same locks.
func (d *generator) rates(rate fault.Rate) {
	s := &d.plan.Settings
	s.Duration = 2 * time.Minute
	s.Grace = GraceSmallest
	s.CoreClients = 64
	clients := most(d.limits.MaxClients, ratesClients)
	r := random.New(d.seed, random.GenerateClocks, streamClocks)
	for _, n := range s.Nodes() {
		// Fast nodes expire sessions early. Followers' clocks do not matter, but any node may
		// become leader.
		d.plan.Clocks = append(d.plan.Clocks, Clock{Name: n.Name, Rate: rate})
	}
	for i := range clients {
		// Slow clients consider their grants valid for longer. Some clients are fast, for
		// comparison.
		c := Clock{Name: named("c", i+1), Rate: -rate}
		if i > 1 && random.OneIn(r, 3) {
			c.Rate = rate
		}
		d.plan.Clocks = append(d.plan.Clocks, c)
	}
	acts := time.Duration(ratesActs)
	if rate > fault.Bound {
		acts = ratesActsBeyond
	}
	r = random.New(d.seed, random.GenerateWorkload, streamWorkload)
	for i := range clients {
		for j := range ratesWorkers {
			// Workers with the same number compete for one lock.
			w := Worker{Client: named("c", i+1), Name: named("w", j+1)}
			for range 4 {
				a := withDefaults(new(Acquire))
				a.Path = fmt.Sprintf("/rates/%d", j)
				a.Hold = logTime(r, 200*time.Millisecond, time.Second)
				a.Keep = 2 * a.Hold
				a.Act = a.Hold / acts
				a.End = EndAbandon
				w.Steps = append(w.Steps, Step{Do: a})
			}
			d.plan.Workers = append(d.plan.Workers, w)
		}
	}
	if d.limits.Calm {
		return
	}
	// Partition clients for longer than their TTL, so that sessions are also used until they expire.
	s.TTL = 4 * time.Second
	for id := 1; time.Duration(id)*10*time.Second < s.Duration; id++ {
		f := Fault{ID: id, At: time.Duration(id) * 10 * time.Second, For: 6 * time.Second, What: fault.New("client-cut-off")}
		d.plan.Faults = append(d.plan.Faults, f)
	}
}
