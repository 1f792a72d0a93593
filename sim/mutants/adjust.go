package mutants

import (
	"cmp"
	"embed"
	"fmt"
	"time"

	"lockstep/chaos/plan"
)

// all combines several adjustments.
func all(adjust ...func(*plan.Plan)) func(*plan.Plan) {
	return func(p *plan.Plan) {
		for _, f := range adjust {
			f(p)
		}
	}
}

// acquires calls do for each acquire of a plan. n counts them.
func acquires(do func(n int, a *plan.Acquire)) func(*plan.Plan) {
	return func(p *plan.Plan) {
		for n, a := range plan.Actions[*plan.Acquire](*p) {
			do(n, a)
		}
	}
}

// hot makes all workers acquire the same two locks exclusively and keep them.
var hot = acquires(func(n int, a *plan.Acquire) {
	a.Path = []string{"/hot/1", "/hot/2"}[n%2]
	a.Mode, a.Wait = plan.Exclusive, plan.Forever
	a.Keep = max(a.Keep, 200*time.Millisecond)
	a.Act = a.Keep / 8
})

// readersAndWriters makes all workers acquire the same two locks for a short time, some shared and
// some exclusive.
var readersAndWriters = acquires(func(n int, a *plan.Acquire) {
	a.Path = []string{"/hot/1", "/hot/2"}[n%2]
	a.Mode = []plan.Mode{plan.Shared, plan.Shared, plan.Exclusive}[n%3]
	a.Wait = []time.Duration{plan.Forever, 100 * time.Millisecond, 400 * time.Millisecond, plan.Forever, time.Second}[n%5]
	a.Keep = max(a.Keep, 100*time.Millisecond)
})

// upgraders makes all workers acquire the same two locks shared, and then upgrade.
var upgraders = acquires(func(n int, a *plan.Acquire) {
	a.Path = []string{"/hot/1", "/hot/2"}[n%2]
	a.Mode = plan.Shared
	a.Wait = plan.Forever
	a.Hold = 0
	a.End = plan.EndRelease
	a.Owner = 0
	a.Become = plan.Exclusive
	a.BecomeWait = plan.Forever
	a.Timeout = 0
	a.Keep = max(a.Keep, 200*time.Millisecond)
})

// held gives every acquire a maximum hold time, and keeps the lock until it ends.
var held = acquires(func(n int, a *plan.Acquire) {
	a.Hold = time.Duration(1+n%4) * 300 * time.Millisecond
	a.Keep, a.Act = 2*a.Hold, a.Hold/8
	a.End = plan.EndAbandon
})

// extended extends every hold early, in turn to less and to more than remains of it. Others get the lock at the new end.
var extended = acquires(func(n int, a *plan.Acquire) { a.Keep, a.Extend = a.Hold, a.Hold*time.Duration(1+n%3)/3 })

// delayed gives every acquire a lock delay.
var delayed = acquires(func(n int, a *plan.Acquire) { a.Delay = time.Duration(1+n%4) * time.Second })

// trying makes all workers try to acquire the same two locks without waiting, and keep them for a
// moment.
var trying = acquires(func(n int, a *plan.Acquire) {
	a.Path = []string{"/hot/1", "/hot/2"}[n%2]
	a.Mode = plan.Exclusive
	a.Wait = 0
	a.Keep = 50 * time.Millisecond
	a.End = plan.EndRelease
})

// listing makes every worker ask for a list after each of its other steps.
func listing(p *plan.Plan, list plan.List) {
	for i := range p.Workers {
		var steps []plan.Step
		for _, s := range p.Workers[i].Steps {
			steps = append(steps, s, plan.Step{Do: new(list)})
		}
		p.Workers[i].Steps = steps
	}
}

// reading makes every worker list the locks after each of its other steps.
func reading(p *plan.Plan) { listing(p, plan.List{What: plan.Locks, Prefix: "/"}) }

// littleWork limits each log entry to one expired deadline and one freed object.
func littleWork(p *plan.Plan) { p.Settings.DuePerEntry, p.Settings.FreedPerEntry = 1, 1 }

// rareSnapshots lets three voters take a snapshot every few seconds.
func rareSnapshots(p *plan.Plan) {
	p.Settings.Voters = 3
	p.Settings.SnapshotThreshold = 4
	p.Settings.SnapshotInterval = 6 * time.Second
}

// mustParse returns the plan in a string.
func mustParse(text string) plan.Plan {
	p, err := plan.Parse(text)
	if err != nil {
		panic(fmt.Sprintf("mutants: invalid plan: %v", err))
	}
	return p
}

// addLines adds decisions, written as in a plan.
func addLines(p *plan.Plan, lines string) { *p = mustParse(p.String() + lines) }

// with adds faults, written as in a plan but without their numbers.
func with(faults ...string) func(*plan.Plan) {
	return func(p *plan.Plan) {
		lines := ""
		for i, f := range faults {
			lines += fmt.Sprintf("fault %d %s\n", 1000+i, f)
		}
		addLines(p, lines)
	}
}

// shortLeaderships makes leaders change before sessions expire, while clients stay dead for much
// longer.
func shortLeaderships(p *plan.Plan) {
	p.Settings.TTL, p.Settings.Duration = 4*time.Second, 40*time.Second
	with("at=2s for=1m transfers every=3500ms", "at=4s for=30s client-crash", "at=5s for=30s client-crash")(p)
}

// busy makes every worker request its own lock again and again.
func busy(p *plan.Plan) {
	for i := range p.Workers {
		w := &p.Workers[i]
		for j := range w.Steps {
			w.Steps[j].Think = 25 * time.Millisecond
			if a, is := w.Steps[j].Do.(*plan.Acquire); is {
				a.Path = "/busy/" + w.Client + "/" + w.Name
				a.Keep = 0
				a.Act = 0
			}
		}
	}
	p.Settings.BatchLinger = 5 * time.Millisecond
}

// longHolds gives every acquire a hold time that outlasts a broken connection.
var longHolds = acquires(func(_ int, a *plan.Acquire) {
	a.Hold = 3 * time.Second
	a.Keep = 6 * time.Second
	a.Act = 100 * time.Millisecond
	a.End = plan.EndAbandon
})

// shared makes all workers of a process use one session.
func shared(p *plan.Plan) {
	first := map[string]string{}
	for i := range p.Workers {
		w := &p.Workers[i]
		w.Shares = first[w.Client]
		first[w.Client] = cmp.Or(w.Shares, w.Name)
	}
}

// flapping breaks the clients' connections again and again.
var flapping = with(
	"at=1s for=1m client-flap every=600ms", "at=1s for=1m client-flap every=750ms", "at=1s for=1m drop-connections every=300ms",
)

// rereading makes every worker write one value and read it, twice, before its other steps.
func rereading(p *plan.Plan) {
	const path = "/values/1"
	for i := range p.Workers {
		w := &p.Workers[i]
		for range 2 {
			w.Steps = append([]plan.Step{{Do: &plan.Write{Path: path}}, {Do: &plan.Read{Path: path}}}, w.Steps...)
		}
	}
}

// directed replaces the drawn plan by a directed plan, except for the seed.
func directed(name string) func(*plan.Plan) { return replaced(plan.Directed(name)) }

// plans has a file NAME.plan for each mutant that random plans seldom reveal.
//
//go:embed plans/*.plan
var plans embed.FS

// writtenPlan returns the plan that was written for a mutant, if there is one.
func writtenPlan(mutant string) (plan.Plan, bool) {
	text, err := plans.ReadFile("plans/" + mutant + ".plan")
	if err != nil {
		return plan.Plan{}, false
	}
	return mustParse(string(text)), true
}

// replaced replaces the drawn plan by another one, except for the seed.
func replaced(by plan.Plan) func(*plan.Plan) {
	return func(p *plan.Plan) {
		own := by.Clone()
		own.Seed = p.Seed
		*p = own
	}
}

// stallingAt freezes the movers that stall at one step, for longer than a drain lasts.
func stallingAt(step string) func(*plan.Plan) {
	return func(p *plan.Plan) {
		for i, f := range p.Faults {
			for _, value := range f.What.Fields() {
				if f.What.Kind() == "stalled-move" && value.Name == "step" {
					_ = value.Set(step) // the hints name valid steps
					p.Faults[i].For = 8 * time.Second
				}
			}
		}
	}
}
