package plan

import (
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/random"
)

const (
	transactionWorkerCount = 4
	// TransactionOwner holds all of a worker's locks, so that the server sees them as one transaction.
	TransactionOwner         = 1
	transactionSemaphoreSize = 3
	// minLocksForTransactions is the lowest lock limit that leaves capacity for the rest of the workload.
	minLocksForTransactions = 128
)

// transactionGenerator generates transactions: sequences of requests in which one owner acquires several
// locks of a small tree, converts them, and releases them. Each seed enables a subset of the features.
type transactionGenerator struct {
	*generator
	rng                                                   *rand.Rand
	root                                                  string
	usesMultiLock, usesSemaphore, usesValues, losesGrants bool
}

// addTransactionWorkers adds transactions to every federation and half of the mixed plans.
func (g *generator) addTransactionWorkers(r *rand.Rand) {
	t := &transactionGenerator{generator: g, rng: r, root: "/tree"}
	t.losesGrants = random.OneIn(r, 2)
	switch {
	case g.plan.Settings.Federated():
		// The tree moves between clusters. A drain may cover only some of the locks of a request.
		t.root, t.usesMultiLock, t.usesSemaphore = "/a/tree", true, random.OneIn(r, 2)
	case !g.opts.allowsExtraWorkers() || g.plan.Settings.MaxLocks < minLocksForTransactions || random.OneIn(r, 2):
		return
	case !random.OneIn(r, 4): // the other plans use only what tla/LockEngine models, so that their traces are validated
		t.usesMultiLock, t.usesSemaphore, t.usesValues = !random.OneIn(r, 4), random.OneIn(r, 2), random.OneIn(r, 2)
		t.addRules()
	}
	for i := range transactionWorkerCount {
		var actions []Action
		for range 4 {
			actions = append(actions, t.newTransaction()...)
		}
		g.addLoopingWorker(r, numberedName("w", 301+i), 150*time.Millisecond, actions...)
	}
	if random.OneIn(r, 2) {
		t.addNestedSessionWorker(g.plan.Workers[len(g.plan.Workers)-1])
	}
	if t.usesMultiLock {
		t.addManyLocksWorker()
		g.addLoopingWorker(r, "w307", time.Second, t.newLease(), t.newLease(), t.newLease())
	}
	if t.losesGrants {
		g.addLoopingWorker(r, "w308", 2*time.Second,
			&Revoke{Path: t.root + "/a"}, &Revoke{Path: t.randomLock().Path}, &Revoke{Path: t.randomLock().Path, Immediate: true})
	}
	maybeSet(r, 4, &g.plan.Settings.DeferDeadlockSearch, true)
	t.addPrincipalRevocation()
}

// addRules sets the tree's rules and keeps changing them. Without hierarchy, single locks can have their own rules.
func (t *transactionGenerator) addRules() {
	r := t.rng
	rules := NamespaceRules{Path: t.root, Hierarchy: random.Pick(r, ToggleOn, ToggleOff), WaitPolicy: randomWaitPolicy(r)}
	t.plan.Namespaces = append(t.plan.Namespaces, rules)
	perLock := &SetNamespaceRules{Path: t.root + "/a", WaitPolicy: randomWaitPolicy(r)}
	perLock.WaitPolicy.DeadlockPolicy = 0 // only a namespace has one
	t.addLoopingWorker(r, "w309", time.Second, perLock,
		&SetNamespaceRules{Path: t.root, WaitPolicy: randomWaitPolicy(r)},
		&SetNamespaceRules{Path: perLock.Path, Hierarchy: ToggleRemoveRules}, &SetNamespaceRules{Path: t.root, Hierarchy: ToggleRemoveRules},
		&SetNamespaceRules{Path: t.root, Hierarchy: rules.Hierarchy, WaitPolicy: rules.WaitPolicy})
}

// randomLock favors the compatible modes, so that several owners get far enough to block each other.
func (t *transactionGenerator) randomLock() LockRequest {
	r := t.rng
	if t.usesSemaphore && random.OneIn(r, 3) {
		size := transactionSemaphoreSize
		maybeSet(r, 16, &size, size+1) // rejected while the semaphore is in use
		return LockRequest{Path: t.root + "/a/permits", Mode: ModeExclusive, Permits: random.Pick(r, 1, 1, 2, size), TotalPermits: size}
	}
	return LockRequest{
		Path: t.root + random.Pick(r, "", "/a", "/a", "/a", "/a/b", "/a/b", "/a/b/c", "/a/z1", "/b", "/b"),
		Mode: random.Pick(r, ModeShared, ModeShared, ModeIntentShared, t.randomMode(), t.randomMode()),
	}
}

func (t *transactionGenerator) randomMode() Mode {
	return random.Pick(t.rng, ModeIntentShared, ModeIntentExclusive, ModeShared, ModeSharedIntentExclusive, ModeExclusive, ModeExclusive)
}

func (t *transactionGenerator) randomLockSet() []LockRequest {
	set := AcquireAll{Locks: []LockRequest{t.randomLock(), t.randomLock()}}
	if random.OneIn(t.rng, 2) { // add a lock from a namespace that sorts before or after the tree
		set.Locks = append(set.Locks, LockRequest{Path: random.Pick(t.rng, "/0/a", "/zz/a"), Mode: t.randomMode()})
	}
	set.dedupeLocks()
	return set.Locks
}

// randomWait is never Forever, because the rules may leave deadlocks to time out.
func (t *transactionGenerator) randomWait() time.Duration {
	return pickWeighted(t.rng, []weightedChoice[time.Duration]{{1, 0}, {9, logUniformTime(t.rng, 200*time.Millisecond, 3*time.Second)}})
}

func (t *transactionGenerator) newTransaction() (actions []Action) {
	r := t.rng
	for held := range random.Between(r, 1, 3) {
		actions = append(actions, t.newAcquire())
		for range r.IntN(held + 2) {
			update := &UpdateGrant{GrantIndex: r.IntN(held + 1), ConvertTo: t.randomMode(), MaxConvertWait: t.randomWait()}
			maybeSet(r, 8, &update.Timeout, logUniformTime(r, time.Millisecond, 300*time.Millisecond))
			maybeSet(r, 4, &update.ExtendTo, logUniformTime(r, 100*time.Millisecond, 2*time.Second))
			update.WriteValue = t.usesValues && random.OneIn(r, 2)
			actions = append(actions, update)
		}
	}
	return append(actions, &Release{All: true})
}

func (t *transactionGenerator) newAcquire() Action {
	r, lock := t.rng, t.randomLock()
	a := withDefaults(new(Acquire))
	a.Path, a.Mode, a.Permits, a.TotalPermits = lock.Path, lock.Mode, lock.Permits, lock.TotalPermits
	a.Owner, a.EndAction = TransactionOwner, EndActionKeepGrant
	a.MaxWait, a.Priority = t.randomWait(), random.Pick(r, 0, 0, 1, 2, maxPriority)
	maybeSet(r, 8, &a.Timeout, logUniformTime(r, time.Millisecond, 300*time.Millisecond))
	if t.losesGrants { // the owner may lose this grant while it is waiting for the next one
		maybeSet(r, 3, &a.HoldLimit, logUniformTime(r, 50*time.Millisecond, time.Second))
		maybeSet(r, 3, &a.LockDelay, logUniformTime(r, 20*time.Millisecond, 500*time.Millisecond))
		maybeSet(r, 3, &a.RevokeReleaseDelay, logUniformTime(r, 20*time.Millisecond, 500*time.Millisecond))
	}
	if !t.usesMultiLock || random.OneIn(r, 2) {
		return a
	}
	return &AcquireAll{
		Locks: t.randomLockSet(), Owner: a.Owner, EndAction: a.EndAction, MaxWait: a.MaxWait, Priority: a.Priority, Timeout: a.Timeout,
		HoldLimit: a.HoldLimit, LockDelay: a.LockDelay, RevokeReleaseDelay: a.RevokeReleaseDelay,
	}
}

func (t *transactionGenerator) newLease() Action {
	ttl := logUniformTime(t.rng, 100*time.Millisecond, time.Second)
	return &AcquireLease{
		Locks: t.randomLockSet(), TTL: ttl, ExtendTo: ttl, HoldFor: ttl / 4, MaxWait: t.randomWait(),
		UseHTTP: random.OneIn(t.rng, 2), LetExpire: random.OneIn(t.rng, 4),
	}
}

// addNestedSessionWorker adds a worker whose session is nested in outer's transactions, like an inner `lockstep lock`.
func (t *transactionGenerator) addNestedSessionWorker(outer Worker) {
	open := withDefaults(new(OpenSession))
	open.EnclosingWorker = outer.FullName()
	t.addLoopingWorker(t.rng, "w305", 150*time.Millisecond, slices.Concat([]Action{open}, t.newTransaction(), t.newTransaction())...)
	t.plan.Workers[len(t.plan.Workers)-1].Client = outer.Client // the principals must match
}

// addManyLocksWorker adds an owner that runs transactions while it holds up to 72 more locks, which is
// more than the deadlock detector examines. The other workers only compete for one that sorts last.
func (t *transactionGenerator) addManyLocksWorker() {
	w := Worker{Client: random.Pick(t.rng, t.plan.Clients()...), Name: "w306"}
	add := func(think time.Duration, actions ...Action) {
		for _, a := range actions {
			w.Steps = append(w.Steps, Step{ThinkTime: think, Action: a})
		}
	}
	keepLocks := func(prefix string, mode Mode) {
		set := &AcquireAll{Owner: TransactionOwner, EndAction: EndActionAbandonGrant, MaxWait: time.Second}
		for i := range maxLocksPerRequest {
			set.Locks = append(set.Locks, LockRequest{Path: numberedName(prefix, i), Mode: mode})
		}
		add(0, set)
	}
	for i := range random.Pick(t.rng, 1, 8, 8) {
		keepLocks(numberedName("/0/bulk", i)+"/", ModeShared)
	}
	keepLocks(t.root+"/a/z", random.Pick(t.rng, ModeShared, ModeExclusive))
	for range 4 {
		add(50*time.Millisecond, t.newTransaction()...)
	}
	add(0, new(EndSession))
	add(2*time.Second, new(Idle)) // let the others use the tree
	t.plan.Workers = append(t.plan.Workers, w)
}

// addPrincipalRevocation revokes the clients' older credentials while requests are queued. The clients keep
// their permissions, so that only the revocation can end a wait.
func (t *transactionGenerator) addPrincipalRevocation() {
	if t.plan.Settings.Federated() || len(t.plan.Faults) == 0 || len(t.opts.FaultKinds) > 0 || random.OneIn(t.rng, 2) {
		return
	}
	at := minFaultStartTime + logUniformTime(t.rng, 100*time.Millisecond, 10*time.Second)
	t.addFault(at, time.Second, "permissions may=nothing all=force revoke=client*")
}
