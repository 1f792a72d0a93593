package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

// addRecipeWorkers adds an election, barriers or a group to a third of the simulated plans.
func (g *generator) addRecipeWorkers(r *rand.Rand, opts GenerateOptions) {
	prefix := ""
	if opts.Scene == SceneFederation {
		prefix, opts.Scene = "/a", SceneMixed // /a is moved between clusters during the run
	}
	if !opts.allowsExtraWorkers() || !random.OneIn(r, 3) {
		return
	}
	const participants = 3
	clients, added := g.plan.Clients(), 0
	upTo := func(longest time.Duration) time.Duration { return logUniformTime(r, longest/20, longest) }
	add := func(think time.Duration, a Action) {
		g.plan.Workers = append(g.plan.Workers, Worker{
			Client: clients[added%len(clients)], Name: numberedName("w", 170+added), Steps: []Step{{ThinkTime: upTo(think), Action: a}},
		})
		added++
	}
	switch r.IntN(3) {
	case 0:
		for range participants {
			add(time.Second, &Campaign{Path: prefix + "/election", HoldFor: upTo(10 * time.Second)})
		}
		add(time.Minute, &Revoke{Path: prefix + "/election"})
	case 1:
		size := random.Between(r, 2, participants)
		for range participants {
			add(2*time.Second, &EnterBarrier{Path: prefix + "/barrier", Participants: size, HoldFor: upTo(2 * time.Second)})
		}
		add(2*time.Second, &UseGate{Path: prefix + "/gate", CloseFor: upTo(4 * time.Second)})
		add(2*time.Second, &UseGate{Path: prefix + "/gate"})
	default:
		for i := range participants {
			a := &JoinGroup{Path: prefix + numberedName("/group/m", i), HoldFor: upTo(time.Minute), StrictMembership: random.OneIn(r, 4)}
			if !g.plan.Settings.Federated() { // the oracle can only check name reuse within one cluster
				maybeSet(r, 2, &a.Path, prefix+"/group/m0")
			}
			maybeSet(r, 2, &a.DrainFor, upTo(2*time.Second))
			add(time.Second, a)
		}
		closeGate := withDefaults(new(Acquire))
		closeGate.Path, closeGate.HoldFor = prefix+"/group/.gate", upTo(4*time.Second)
		add(10*time.Second, closeGate)
		add(time.Minute, &Revoke{Path: prefix + "/group/m0", Immediate: random.OneIn(r, 3)})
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
