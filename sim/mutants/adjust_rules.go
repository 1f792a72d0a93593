package mutants

import (
	"slices"
	"time"

	"lockstep/chaos/plan"
)

// withPolicy gives the namespace of contended locks a fixed policy, written as in a plan.
func withPolicy(rules string) func(*plan.Plan) {
	return func(p *plan.Plan) {
		for i, w := range p.Workers {
			p.Workers[i].Steps = slices.DeleteFunc(slices.Clone(w.Steps), func(s plan.Step) bool {
				_, is := s.Do.(*plan.SetRules)
				return is
			})
		}
		p.Namespaces = nil
		addLines(p, "namespace /hot "+rules+"\n")
	}
}

// nested makes all workers request locks that are ancestors, descendants and siblings of each
// other.
var nested = all(acquires(func(n int, a *plan.Acquire) {
	paths := []string{"/hot/a", "/hot/a/b/c", "/hot/a/bc", "/hot", "/hot/a/b"}
	a.Path = paths[n%len(paths)]
	a.Permits = 0
	a.Of = 0
	a.Mode = plan.Exclusive
	a.Wait = time.Second
	a.Keep = max(a.Keep, 50*time.Millisecond)
	a.Act = a.Keep / 4
}), withPolicy("queue=fifo"))

// counted makes all workers request permits of the same two locks.
var counted = acquires(func(n int, a *plan.Acquire) {
	a.Path = []string{"/hot/1", "/hot/2"}[n%2]
	a.Permits = 1 + n%3
	a.Of = 5
	a.Wait = plan.Forever
	a.Become = plan.NoMode
	a.Keep = max(a.Keep, 100*time.Millisecond)
})

// ranked gives requests different priorities.
var ranked = acquires(func(n int, a *plan.Acquire) { a.Priority = n * 7 % 10 })

// changing makes one worker switch the policy back and forth.
func changing(p *plan.Plan) {
	w := &p.Workers[0]
	w.Steps = nil
	for _, queue := range []plan.Queue{2, 1} {
		w.Steps = append(w.Steps, plan.Step{
			Think: 300 * time.Millisecond, Do: &plan.SetRules{Path: "/hot", Waiting: plan.Waiting{Queue: queue}},
		})
	}
}

// opposed makes every worker hold one lock and request another, each worker in its own order.
func opposed(p *plan.Plan) {
	paths := []string{"/hot/a", "/hot/b", "/hot/c"}
	for i := range p.Workers {
		w := &p.Workers[i]
		w.Steps, w.Shares = nil, ""
		for j := range 2 + i%2 {
			way := (i + j) % len(paths)
			if i%2 == 1 {
				way = (i + 2*j) % len(paths)
			}
			w.Steps = append(w.Steps, plan.Step{Think: 3 * time.Millisecond, Do: &plan.Acquire{
				Path: paths[way], Mode: plan.Exclusive, Wait: plan.Forever, Through: plan.Handle, Owner: 1 + i,
				Keep: time.Duration(5+i) * time.Millisecond, End: plan.EndKeep,
			}})
		}
		w.Steps = append(w.Steps, plan.Step{Do: &plan.Release{All: true}})
	}
}

// countingSessions makes clients of two principals list the sessions after each of their other steps.
func countingSessions(p *plan.Plan) {
	p.Settings.Principals = 2
	listing(p, plan.List{What: plan.Sessions, Prefix: "/"})
}

// tryingBelow makes workers hold a lock for a while, or try to get the one below it.
var tryingBelow = acquires(func(n int, a *plan.Acquire) {
	a.Path, a.Keep = "/hot", time.Second
	if n%2 == 1 {
		a.Path, a.Keep = "/hot/1", 20*time.Millisecond
	}
	a.Mode = plan.Exclusive
	a.Wait = 0
	a.End = plan.EndRelease
})

// revoked makes all workers hold the same two locks for a long time and revoke them in between.
// Holders release a revoked lock after yield.
func revoked(yield time.Duration) func(*plan.Plan) {
	hot := []string{"/hot/1", "/hot/2"}
	return func(p *plan.Plan) {
		acquires(func(n int, a *plan.Acquire) {
			a.Path = hot[n%2]
			a.Mode = plan.Exclusive
			a.Wait = plan.Forever
			a.Timeout = 0
			a.Keep = time.Second
			a.Hold = 0
			a.Yield = yield
			a.End = plan.EndRelease
			a.Act = a.Keep / 16
		})(p)
		for i := range p.Workers {
			for j, s := range p.Workers[i].Steps {
				if r, is := s.Do.(*plan.Revoke); is {
					r.Path, r.Now = hot[j%2], false
				}
			}
		}
	}
}

// oneOwner makes all workers of a session acquire locks as the same owner, which reenters them
// again and again.
var oneOwner = acquires(func(_ int, a *plan.Acquire) { a.Owner = 1 })

// overlapping makes all workers acquire one or two of the same three locks and keep them for a
// while.
func overlapping(p *plan.Plan) {
	hot := []string{"/hot/1", "/hot/2", "/hot/3"}
	acquires(func(n int, a *plan.Acquire) {
		a.Path = hot[n%3]
		a.Mode = plan.Exclusive
		a.Wait = plan.Forever
		a.Keep = 50 * time.Millisecond
		a.Permits, a.Of = 0, 0
	})(p)
	for n, a := range plan.Actions[*plan.AcquireAll](*p) {
		a.Locks = []plan.LockRequest{{Path: hot[n%3], Mode: plan.Exclusive}, {Path: hot[(n+1)%3], Mode: plan.Exclusive}}
		a.Wait = plan.Forever
		a.Keep = 100 * time.Millisecond
		a.Act = 25 * time.Millisecond
		a.End = plan.EndRelease
		a.Timeout = 0
	}
}
