package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

const (
	contentionProfileOneIn = 3
	contentionWorkerCount  = 4
	// Profiles have their own namespace, so the rest of the workload cannot dilute their pattern.
	hotNamespace = "/hot"
	hotLockPath  = hotNamespace + "/a"
)

// A contentionProfile generates a specific contention pattern that random workers would rarely
// sustain. It returns the actions for one iteration of a worker's loop. The argument a is a
// template that acquires hotLockPath exclusively.
type contentionProfile func(r *rand.Rand, a *Acquire) []Action

var contentionProfiles = []contentionProfile{
	readWriteContentionActions, upgradeContentionActions, expiringHoldActions, oppositeLockOrderActions,
	nestedLockActions, overlappingLockSetActions, revocationActions,
}

// addContentionProfile adds workers that all follow one profile, under a random queue and deadlock policy.
func (g *generator) addContentionProfile(r *rand.Rand) {
	if !g.opts.allowsExtraWorkers() || !random.OneIn(r, contentionProfileOneIn) {
		return
	}
	profile := random.Pick(r, contentionProfiles...)
	policy := randomWaitPolicy(r)
	policy.DeadlockPolicy = random.Pick(r, deadlockPolicyDetect, deadlockPolicyDetect, deadlockPolicyWaitDie, deadlockPolicyWoundWait)
	g.plan.Namespaces = append(g.plan.Namespaces, NamespaceRules{Path: hotNamespace, WaitPolicy: policy, Hierarchy: ToggleOn})
	for i := range contentionWorkerCount {
		var actions []Action
		for range 3 {
			a := withDefaults(new(Acquire))
			a.Path, a.Priority = hotLockPath, r.IntN(3)
			a.MaxWait = logUniformTime(r, 200*time.Millisecond, 4*time.Second)
			a.HoldFor = logUniformTime(r, 40*time.Millisecond, 400*time.Millisecond)
			actions = append(actions, profile(r, a)...)
		}
		g.addLoopingWorker(r, numberedName("w", 201+i), 300*time.Millisecond, actions...)
	}
	g.raiseLockLimit()
}

func readWriteContentionActions(r *rand.Rand, a *Acquire) []Action {
	a.Mode = random.Pick(r, ModeShared, ModeShared, ModeExclusive)
	return []Action{a}
}

// upgradeContentionActions makes several workers upgrade a shared lock concurrently while writers wait for it.
func upgradeContentionActions(r *rand.Rand, a *Acquire) []Action {
	if !random.OneIn(r, 4) {
		a.Mode = ModeShared
		a.ConvertTo, a.MaxConvertWait = ModeExclusive, a.MaxWait
	}
	return []Action{a}
}

// expiringHoldActions makes workers abandon their grants, so the next waiter must wait for both the hold
// limit and the lock delay to expire.
func expiringHoldActions(r *rand.Rand, a *Acquire) []Action {
	a.HoldLimit, a.EndAction = 2*a.HoldFor, EndActionAbandonGrant
	a.LockDelay = logUniformTime(r, 200*time.Millisecond, 2*time.Second)
	maybeSet(r, 2, &a.ExtendTo, random.Pick(r, a.HoldLimit/2, 2*a.HoldLimit))
	return readWriteContentionActions(r, a)
}

// oppositeLockOrderActions makes each worker hold one lock while waiting for another, which causes deadlocks
// between two or three workers.
func oppositeLockOrderActions(r *rand.Rand, a *Acquire) []Action {
	a.Owner, a.EndAction = 1, EndActionKeepGrant
	next, order := *a, r.Perm(3)
	a.Path, next.Path = numberedName(hotLockPath, order[0]), numberedName(hotLockPath, order[1])
	return []Action{a, &next, &Release{All: true}}
}

// nestedLockActions makes workers compete for parent and child locks, and for siblings with a common prefix.
func nestedLockActions(r *rand.Rand, a *Acquire) []Action {
	a.Path = random.Pick(r, hotNamespace, hotLockPath, hotLockPath+"/b", hotLockPath+"/bc", hotLockPath+"/b-c", hotLockPath+"/b/c")
	maybeSet(r, 3, &a.MaxWait, 0)
	return []Action{a}
}

// overlappingLockSetActions mixes multi-lock and single-lock requests for the same locks.
func overlappingLockSetActions(r *rand.Rand, a *Acquire) []Action {
	order := r.Perm(3)
	a.Path = numberedName(hotLockPath, order[0])
	multi := withDefaults(new(AcquireAll))
	multi.MaxWait, multi.HoldFor = a.MaxWait, a.HoldFor
	multi.Locks = []LockRequest{
		{Path: numberedName(hotLockPath, order[1]), Mode: ModeExclusive}, {Path: numberedName(hotLockPath, order[2]), Mode: ModeExclusive},
	}
	return []Action{a, multi}
}

// revocationActions makes workers revoke each other's grants and respond slowly to revocation.
func revocationActions(r *rand.Rand, a *Acquire) []Action {
	a.RevokeReleaseDelay, a.WriteInterval = a.HoldFor, a.HoldFor/4
	a.ReentryCount = r.IntN(2)
	return []Action{a, &Revoke{Path: hotLockPath}}
}
