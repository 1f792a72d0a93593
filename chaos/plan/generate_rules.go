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
const namespaceRulesOneIn = 3

// addNamespaceRules generates rules for namespaces, and moves the workload into a few of them, so that workers
// compete for ancestors and descendants. Some workers change the rules during the run.
func (g *generator) addNamespaceRules(r *rand.Rand) {
	if !random.OneIn(r, namespaceRulesOneIn) {
		return
	}
	g.remapToRelatedPaths(r)
	g.convertToSemaphores(r)
	namespaces := g.busiestNamespaces()
	if len(namespaces) == 0 {
		return
	}
	for _, namespace := range namespaces {
		ns := NamespaceRules{Path: namespace, WaitPolicy: randomWaitPolicy(r)}
		ns.Hierarchy = pickWeighted(r, []weightedChoice[Toggle]{{3, ToggleUnchanged}, {1, ToggleOff}})
		g.plan.Namespaces = append(g.plan.Namespaces, ns)
	}
	if random.OneIn(r, 5) { // apply the same rules to all namespaces
		g.plan.Namespaces = g.plan.Namespaces[:1]
		g.plan.Namespaces[0].Path = "/"
		namespaces = []string{"/"}
	}
	if random.OneIn(r, 2) {
		g.provokeDeadlocks(r)
	}
	changesRules, togglesHierarchy := random.OneIn(r, 2), random.OneIn(r, 4)
	for i := range g.plan.Workers {
		w := &g.plan.Workers[i]
		for _, s := range w.Steps {
			switch a := s.Action.(type) {
			case *Acquire:
				maybeSet(r, 2, &a.Priority, random.Between(r, 1, 9))
			case *AcquireAll:
				maybeSet(r, 2, &a.Priority, random.Between(r, 1, 9))
			}
		}
		if !changesRules || !random.OneIn(r, 3) {
			continue
		}
		a := withDefaults(new(SetNamespaceRules))
		a.Path, a.WaitPolicy = random.Pick(r, namespaces...), randomWaitPolicy(r)
		if togglesHierarchy {
			a.Hierarchy = random.Pick(r, ToggleOn, ToggleOff)
		}
		think := logUniformTime(r, 10*time.Millisecond, 4*time.Second)
		w.Steps = slices.Insert(w.Steps, r.IntN(len(w.Steps)+1), Step{ThinkTime: think, Action: a})
	}
}

func randomWaitPolicy(r *rand.Rand) (w WaitPolicy) {
	w.QueuePolicy = pickWeighted(r, []weightedChoice[QueuePolicy]{{4, 0}, {2, 1}, {4, 2}, {2, 3}, {1, 4}, {1, 5}})
	w.DeadlockPolicy = pickWeighted(r, []weightedChoice[DeadlockPolicy]{{3, 0}, {1, 1}, {4, 2}, {3, 3}, {3, 4}, {2, 5}})
	maybeSet(r, 3, &w.AgingInterval, logUniformTime(r, 10*time.Millisecond, 2*time.Second))
	maybeSet(r, 3, &w.QueueSeed, random.Between(r, 1, 1000))
	return w
}

// provokeDeadlocks makes workers acquire locks in different orders. It enables deadlock handling in the
// namespaces.
func (g *generator) provokeDeadlocks(r *rand.Rand) {
	for i := range g.plan.Namespaces {
		g.plan.Namespaces[i].WaitPolicy.DeadlockPolicy = pickWeighted(r,
			[]weightedChoice[DeadlockPolicy]{
				{4, deadlockPolicyDetect}, {3, deadlockPolicyWaitDie}, {3, deadlockPolicyWoundWait}, {2, deadlockPolicyOrdered},
			})
	}
	namespace := random.Pick(r, g.plan.Namespaces...).Path
	if namespace == "/" {
		namespace = "/a"
	}
	locks := []string{namespace + "/b", namespace + "/bc", namespace + "/b/c", namespace + "/d"}[:random.Between(r, 2, 4)]
	for i := range g.plan.Workers {
		w := &g.plan.Workers[i]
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
			a.EndAction = EndActionKeepGrant
			a.HoldFor = logUniformTime(r, time.Millisecond, 100*time.Millisecond)
			maybeSet(r, 5, &a.Mode, ModeShared)
			maybeSet(r, 8, &a.Timeout, logUniformTime(r, 100*time.Millisecond, 4*time.Second))
			maybeSet(r, 3, &a.Priority, random.Between(r, 1, 9))
			steps = append(steps, Step{Action: a})
		}
		release := withDefaults(new(Release))
		release.All = true
		index := r.IntN(len(w.Steps) + 1)
		w.Steps = slices.Insert(w.Steps, index, append(steps, Step{Action: release})...)
	}
}

// remapToRelatedPaths consistently remaps most locks onto a few related paths.
func (g *generator) remapToRelatedPaths(r *rand.Rand) {
	nameRNG := random.New(g.seed, random.StreamGenWorkload, rngLookalikePaths)
	sibling := lookalikePath(nameRNG, "/a")
	related := []string{"/a", "/a/b", "/a/b/c", lookalikePath(nameRNG, "/a/b"), sibling, sibling + "/c"}
	remapped := map[string]string{}
	for _, path := range g.lockPathPointers() {
		if _, ok := remapped[*path]; !ok {
			remapped[*path] = *path
			if !random.OneIn(r, 4) {
				remapped[*path] = random.Pick(r, related...)
			}
		}
		*path = remapped[*path]
	}
	for _, a := range ActionsOfType[*AcquireAll](g.plan) {
		a.dedupeLocks()
	}
}

// convertToSemaphores applies to a random subset of the locks.
func (g *generator) convertToSemaphores(r *rand.Rand) {
	sizeByPath := map[string]int{}
	convert := func(path string, permits, total *int) {
		if _, ok := sizeByPath[path]; !ok {
			n := 0
			maybeSet(r, 4, &n, random.Between(r, 2, 6))
			sizeByPath[path] = n
		}
		if n := sizeByPath[path]; n > 0 {
			*permits, *total = random.Between(r, 1, n), n
		}
	}
	for _, a := range ActionsOfType[Action](g.plan) {
		switch a := a.(type) {
		case *Acquire:
			convert(a.Path, &a.Permits, &a.TotalPermits)
		case *AcquireAll:
			for i := range a.Locks {
				l := &a.Locks[i]
				convert(l.Path, &l.Permits, &l.TotalPermits)
				if l.Permits > 0 {
					l.Mode = ModeExclusive
				}
			}
		}
	}
}

// busiestNamespaces returns up to three of the most heavily used namespaces.
func (g *generator) busiestNamespaces() []string {
	stepCounts := map[string]int{}
	for _, path := range g.lockPathPointers() {
		stepCounts[NamespaceOf(*path)]++
	}
	names := slices.SortedFunc(maps.Keys(stepCounts), func(a, b string) int {
		return cmp.Or(cmp.Compare(stepCounts[b], stepCounts[a]), cmp.Compare(a, b))
	})
	names = names[:min(len(names), 3)]
	slices.Sort(names)
	return names
}

func (g *generator) lockPathPointers() (all []*string) {
	for _, a := range ActionsOfType[Action](g.plan) {
		switch a := a.(type) {
		case *Acquire:
			all = append(all, &a.Path)
		case *AcquireAll:
			for i := range a.Locks {
				all = append(all, &a.Locks[i].Path)
			}
		case *AcquireBurst:
			all = append(all, &a.Path)
		case *WriteValue:
			all = append(all, &a.Path)
		case *ReadValue:
			all = append(all, &a.Path)
		case *Revoke:
			all = append(all, &a.Path)
		}
	}
	return all
}
