package plan

import (
	"fmt"
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

const recipeParticipants = 3

// recipeGenerator generates the workers that use recipes, and the faults that target them.
type recipeGenerator struct {
	*generator
	rng *rand.Rand
	// prefix is prepended to all paths.
	prefix string
	// clients lists the clients that existed before, and workerCount counts the added workers.
	clients     []string
	workerCount int
	// hasObserverClient is set once the observers' client has been added.
	hasObserverClient bool
}

// addRecipeWorkers adds recipes to half of the simulated plans. Those plans use each one with probability 1/2.
func (g *generator) addRecipeWorkers(r *rand.Rand, opts GenerateOptions) {
	rg := &recipeGenerator{generator: g, rng: r, clients: g.plan.Clients()}
	if opts.Scene == SceneFederation {
		rg.prefix, opts.Scene = "/a", SceneMixed // /a is moved between clusters during the run
	}
	if !opts.allowsExtraWorkers() || random.OneIn(r, 2) {
		return
	}
	for _, add := range []func(){rg.addElection, rg.addGroup, rg.addLockRecipes, rg.addBarriers} {
		if random.OneIn(r, 2) {
			add()
		}
	}
}

func (g *recipeGenerator) upTo(longest time.Duration) time.Duration {
	return logUniformTime(g.rng, longest/20, longest)
}

// addWorker adds a looping worker to the next client in turn. It pauses for up to think before each action.
func (g *recipeGenerator) addWorker(think time.Duration, actions ...Action) {
	w := Worker{Client: g.clients[g.workerCount%len(g.clients)], Name: numberedName("w", 400+g.workerCount)}
	for _, a := range actions {
		w.Steps = append(w.Steps, Step{ThinkTime: g.upTo(think), Action: a})
	}
	g.plan.Workers = append(g.plan.Workers, w)
	g.workerCount++
}

func (g *recipeGenerator) addElection() {
	path := g.prefix + "/election"
	for range recipeParticipants {
		g.addWorker(time.Second, &Campaign{Path: path, HoldFor: g.upTo(10 * time.Second)})
	}
	g.addWorker(time.Minute, &Revoke{Path: path})
	g.addObservers(Observe{Path: path})
}

func (g *recipeGenerator) addBarriers() {
	size := random.Between(g.rng, 2, recipeParticipants)
	enter := func(longestHold time.Duration) Action {
		return &EnterBarrier{Path: g.prefix + "/barrier", Participants: size, HoldFor: logUniformTime(g.rng, longestHold/4, longestHold)}
	}
	for range recipeParticipants { // uneven holds make participants wait for each other when they leave
		g.addWorker(500*time.Millisecond, enter(400*time.Millisecond), enter(400*time.Millisecond), enter(2*time.Second))
	}
	g.addWorker(2*time.Second, &UseGate{Path: g.prefix + "/gate", CloseFor: g.upTo(4 * time.Second)})
	g.addWorker(2*time.Second, &UseGate{Path: g.prefix + "/gate"})
	g.addWorker(time.Second, // for the phase with lagging reads
		&List{Kind: ListKindLocks, Prefix: g.prefix + "/barrier", MaxStaleness: g.upTo(2 * time.Second)},
		&List{Kind: ListKindWaiters, Prefix: "/", MaxStaleness: g.upTo(2 * time.Second), PageSize: 4},
		&List{Kind: ListKindSessions, Prefix: "/", MaxStaleness: random.Pick(g.rng, Forever, time.Second), PageSize: 8})
}

// addLaggingReadsPhase adds a phase to the plans with barriers, which rarely open among other faults. Followers
// fall behind while clients keep reconnecting, so that watches and stale reads switch between current and
// lagging nodes. The phase comes first, unless a directed plan depends on its fault times.
func (g *generator) addLaggingReadsPhase(r *rand.Rand, isDirected bool) {
	const length = 10 * time.Second
	s := &g.plan.Settings
	nodes := s.Voters + s.Nonvoters
	if !g.opts.allowsExtraFaults() || g.opts.Duration > 0 || nodes == 1 || len(ActionsOfType[*EnterBarrier](g.plan)) == 0 {
		return
	}
	s.ReadFromNearestNode = true
	start := minFaultStartTime
	if isDirected {
		start = s.Duration
		s.Duration += length
	} else {
		g.postponeFaults(length)
	}
	for at := start; at < start+length; at += length / 4 {
		g.addFault(at, length/4, fmt.Sprintf("slow-disk who=follower by=%v", logUniformTime(r, 400*time.Millisecond, 900*time.Millisecond)))
	}
	connLifetime := max(250*time.Millisecond, 30*s.Latency) // on average
	interval := max(connLifetime/time.Duration(nodes*len(g.plan.Clients())), 5*time.Millisecond)
	g.addFault(start, length, fmt.Sprintf("drop-connections clients-only=yes every=%v", interval.Round(time.Millisecond)))
}

func (g *recipeGenerator) addGroup() {
	r, group := g.rng, g.prefix+"/group"
	for i := range recipeParticipants {
		a := &JoinGroup{
			Path: numberedName(group+"/m", i), HoldFor: g.upTo(time.Minute), StrictMembership: random.OneIn(r, 4), UpdateData: random.OneIn(r, 2),
		}
		if !g.plan.Settings.Federated() { // the oracle can only check name reuse within one cluster
			maybeSet(r, 2, &a.Path, group+"/m0")
		}
		maybeSet(r, 2, &a.DrainFor, g.upTo(2*time.Second))
		g.addWorker(time.Second, a)
	}
	for i := range 2 { // short-lived members change the group while an observer is disconnected
		g.addWorker(4*time.Second, &JoinGroup{Path: numberedName(group+"/s", i), HoldFor: g.upTo(4 * time.Second)})
	}
	g.addWorker(10*time.Second, &UseLockRecipe{Recipe: RecipeFreeze, Path: group, HoldFor: g.upTo(4 * time.Second)})
	g.addWorker(time.Minute, &Revoke{Path: group + "/m0", Immediate: random.OneIn(r, 3)})
	g.addObservers(Observe{Path: group, IsGroup: true})
}

// addObservers adds an observer that restarts often, and one that never does. The latter has its own
// client, which is repeatedly partitioned until the nodes have discarded the events that it needs.
func (g *recipeGenerator) addObservers(steady Observe) {
	const interval, outage = 9 * time.Second, 6 * time.Second
	restarting := steady
	restarting.StopAfter, restarting.DelayPerView = g.upTo(10*time.Second), g.upTo(time.Second)
	g.addWorker(time.Second, &restarting)
	steady.StopAfter = maxDurationFieldValue
	g.addWorker(100*time.Millisecond, &steady)
	if g.opts.MaxClients > 0 || g.plan.Settings.Federated() { // in a federation, moves cause the gaps
		return
	}
	client := numberedName("c", len(g.clients)+1)
	g.plan.Workers[len(g.plan.Workers)-1].Client = client
	if g.hasObserverClient {
		return
	}
	g.hasObserverClient = true
	s := &g.plan.Settings
	s.HealedClients++
	s.MaxWatchEvents = min(s.MaxWatchEvents, 32)
	if len(g.plan.Faults) == 0 || len(g.opts.FaultKinds) > 0 {
		return
	}
	for at := minFaultStartTime; at < s.Duration; at += interval {
		g.addFault(at, outage, "client-cut-off client="+client)
	}
}

// addLockRecipes adds workers that compete for a read-write lock and a semaphore.
func (g *recipeGenerator) addLockRecipes() {
	use := func(recipe LockRecipe, path string, permits int) Action {
		return &UseLockRecipe{Recipe: recipe, Path: g.prefix + path, Permits: permits, HoldFor: g.upTo(time.Second)}
	}
	for range recipeParticipants {
		g.addWorker(500*time.Millisecond, use(RecipeUpdate, "/rwlock", 0), use(random.Pick(g.rng, RecipeRead, RecipeWrite), "/rwlock", 0),
			use(RecipeUpdate, "/rwlock", 0), use(RecipeSemaphore, "/semaphore", random.Between(g.rng, 1, RecipeSemaphoreSize)))
	}
}

// raiseLimitsForRecipes raises the limits to cover resources that recipes hold until the run ends: each
// client's default session, a closed gate, and the names of members waiting for that gate.
func (g *generator) raiseLimitsForRecipes() {
	const locks = 16
	p := &g.plan
	s, defaults := &p.Settings, DefaultSettings()
	if p.UsesDefaultSessions() {
		s.MaxSessions = min(s.MaxSessions+len(p.Clients()), defaults.MaxSessions)
	}
	if p.usesRecipes() {
		s.MaxLocks = min(s.MaxLocks+locks, defaults.MaxLocks)
	}
}
