package plan

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/random"
)

// A plan uses custom namespace rules with probability 1/ruled.
const ruled = 3

// rules generates rules for namespaces, and moves the workload into a few of them, so that workers
// compete for ancestors and descendants. Some workers change the rules during the run.
func (d *generator) rules(r *rand.Rand) {
	if !random.OneIn(r, ruled) {
		return
	}
	d.concentrateLocks(r)
	d.count(r)
	namespaces := d.namespaces()
	if len(namespaces) == 0 {
		return
	}
	for _, namespace := range namespaces {
		t := Namespace{Path: namespace, Waiting: generateWaiting(r)}
		t.Hierarchy = generate(r, []weighted[Switch]{{3, Unchanged}, {1, Off}})
		d.plan.Namespaces = append(d.plan.Namespaces, t)
	}
	if random.OneIn(r, 5) { // apply the same rules to all namespaces
		d.plan.Namespaces = d.plan.Namespaces[:1]
		d.plan.Namespaces[0].Path = "/"
		namespaces = []string{"/"}
	}
	if random.OneIn(r, 2) {
		d.oppose(r)
	}
	changes, turns := random.OneIn(r, 2), random.OneIn(r, 4)
	for i := range d.plan.Workers {
		w := &d.plan.Workers[i]
		for _, s := range w.Steps {
			switch a := s.Do.(type) {
			case *Acquire:
				sometimes(r, 2, &a.Priority, random.Between(r, 1, 9))
			case *AcquireAll:
				sometimes(r, 2, &a.Priority, random.Between(r, 1, 9))
			}
		}
		if !changes || !random.OneIn(r, 3) {
			continue
		}
		a := withDefaults(new(SetRules))
		a.Path, a.Waiting = random.Pick(r, namespaces...), generateWaiting(r)
		if turns {
			a.Hierarchy = random.Pick(r, On, Off)
		}
		think := logTime(r, 10*time.Millisecond, 4*time.Second)
		w.Steps = slices.Insert(w.Steps, r.IntN(len(w.Steps)+1), Step{Think: think, Do: a})
	}
}

// generateWaiting generates a queue and deadlock policy.
func generateWaiting(r *rand.Rand) (w Waiting) {
	w.Queue = generate(r, []weighted[Queue]{{4, 0}, {2, 1}, {4, 2}, {2, 3}, {1, 4}, {1, 5}})
	w.Deadlocks = generate(r, []weighted[Deadlocks]{{3, 0}, {1, 1}, {4, 2}, {3, 3}, {3, 4}, {2, 5}})
	sometimes(r, 3, &w.Step, logTime(r, 10*time.Millisecond, 2*time.Second))
	sometimes(r, 3, &w.Seed, random.Between(r, 1, 1000))
	return w
}

// oppose provokes deadlocks by making workers acquire locks in different orders. It enables deadlock
// handling in the namespaces.
func (d *generator) oppose(r *rand.Rand) {
	for i := range d.plan.Namespaces {
		d.plan.Namespaces[i].Waiting.Deadlocks = generate(r, []weighted[Deadlocks]{{4, detect}, {3, waitDie}, {3, woundWait}, {2, ordered}})
	}
	namespace := random.Pick(r, d.plan.Namespaces...).Path
	if namespace == "/" {
		namespace = "/a"
	}
	locks := []string{namespace + "/b", namespace + "/bc", namespace + "/b/c", namespace + "/d"}[:random.Between(r, 2, 4)]
	for i := range d.plan.Workers {
		w := &d.plan.Workers[i]
		if random.OneIn(r, 4) {
			continue
		}
		var steps []Step
		r.Shuffle(len(locks), func(i, j int) { locks[i], locks[j] = locks[j], locks[i] })
		for _, path := range locks[:random.Between(r, 2, min(3, len(locks)))] {
			a := withDefaults(new(Acquire))
			// The server can only detect the deadlock if the same owner is holding and waiting.
			a.Path = path
			a.Owner = 100 + i
			a.End = EndKeep
			a.Keep = logTime(r, time.Millisecond, 100*time.Millisecond)
			sometimes(r, 5, &a.Mode, Shared)
			sometimes(r, 8, &a.Timeout, logTime(r, 100*time.Millisecond, 4*time.Second))
			sometimes(r, 3, &a.Priority, random.Between(r, 1, 9))
			steps = append(steps, Step{Do: a})
		}
		release := withDefaults(new(Release))
		release.All = true
		at := r.IntN(len(w.Steps) + 1)
		w.Steps = slices.Insert(w.Steps, at, append(steps, Step{Do: release})...)
	}
}

// concentrateLocks consistently remaps most locks onto a few related paths.
func (d *generator) concentrateLocks(r *rand.Rand) {
	names := random.New(d.seed, random.GenerateWorkload, streamLookalikePaths)
	sibling := lookalike(names, "/a")
	family := []string{"/a", "/a/b", "/a/b/c", lookalike(names, "/a/b"), sibling, sibling + "/c"}
	moved := map[string]string{}
	for _, at := range d.paths() {
		if _, known := moved[*at]; !known {
			moved[*at] = *at
			if !random.OneIn(r, 4) {
				moved[*at] = random.Pick(r, family...)
			}
		}
		*at = moved[*at]
	}
	for _, a := range Actions[*AcquireAll](d.plan) {
		a.dedupe()
	}
}

// count turns some locks into semaphores.
func (d *generator) count(r *rand.Rand) {
	of := map[string]int{}
	some := func(path string, permits, all *int) {
		if _, known := of[path]; !known {
			n := 0
			sometimes(r, 4, &n, random.Between(r, 2, 6))
			of[path] = n
		}
		if n := of[path]; n > 0 {
			*permits, *all = random.Between(r, 1, n), n
		}
	}
	for _, a := range Actions[Action](d.plan) {
		switch a := a.(type) {
		case *Acquire:
			some(a.Path, &a.Permits, &a.Of)
		case *AcquireAll:
			for i := range a.Locks {
				l := &a.Locks[i]
				some(l.Path, &l.Permits, &l.Of)
				if l.Permits > 0 {
					l.Mode = Exclusive
				}
			}
		}
	}
}

// namespaces returns up to three of the most heavily used namespaces.
func (d *generator) namespaces() []string {
	steps := map[string]int{}
	for _, at := range d.paths() {
		steps[NamespaceOf(*at)]++
	}
	all := slices.SortedFunc(maps.Keys(steps), func(a, b string) int {
		return cmp.Or(cmp.Compare(steps[b], steps[a]), cmp.Compare(a, b))
	})
	all = all[:min(len(all), 3)]
	slices.Sort(all)
	return all
}

// paths returns pointers to all lock paths in the workload.
func (d *generator) paths() (all []*string) {
	for _, a := range Actions[Action](d.plan) {
		switch a := a.(type) {
		case *Acquire:
			all = append(all, &a.Path)
		case *AcquireAll:
			for i := range a.Locks {
				all = append(all, &a.Locks[i].Path)
			}
		case *Burst:
			all = append(all, &a.Path)
		case *Write:
			all = append(all, &a.Path)
		case *Read:
			all = append(all, &a.Path)
		case *Revoke:
			all = append(all, &a.Path)
		}
	}
	return all
}
