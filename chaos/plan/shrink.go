package plan

import (
	"context"
	"slices"
	"strings"
	"sync"
)

// Budget limits the work done by Shrink.
type Budget struct {
	// Runs is the maximum number of plans to try. It must be at least 1.
	Runs int
	// Parallel is the number of plans to try at a time; 0 means one. It may change the number of
	// runs, but not the result.
	Parallel int
	// Progress, if set, is called after each batch of candidates. Calls never overlap.
	Progress func(Progress)
}

// Progress is the state of a running Shrink.
type Progress struct {
	// Runs is the number of plans tried so far.
	Runs int
	// Plan is the smallest plan known to fail. Decisions is its length in lines, excluding the header.
	Plan      Plan
	Decisions int
}

// Shrink minimizes a failing plan by removing decisions and simplifying values. It stops when no smaller plan
// fails, the budget is exhausted, or ctx is done. The input is assumed to fail and is returned if it cannot be
// reduced. Shrink may call fails concurrently, and never tests the same plan twice.
func Shrink(ctx context.Context, plan Plan, fails func(context.Context, Plan) bool, budget Budget) Plan {
	s := &shrinker{ctx: ctx, best: plan.Clone(), fails: fails, budget: budget, tried: map[string]bool{}}
	s.budget.Parallel = max(s.budget.Parallel, 1)
	for s.more() {
		before := s.best.String()
		s.groups()
		s.decisions()
		s.everywhere()
		s.values()
		if s.best.String() == before {
			break
		}
	}
	return s.best
}

type shrinker struct {
	ctx    context.Context
	best   Plan
	fails  func(context.Context, Plan) bool
	budget Budget
	runs   int
	// tried is the set of plans known to pass, keyed by the text of each plan.
	tried map[string]bool
}

func (s *shrinker) more() bool { return s.runs < s.budget.Runs && s.ctx.Err() == nil }

// first tries candidates in order and keeps the first that fails as the new best. It returns -1 if
// none fails.
func (s *shrinker) first(candidates []Plan) int {
	for begin := 0; begin < len(candidates) && s.more(); begin += s.budget.Parallel {
		batch := candidates[begin:min(begin+s.budget.Parallel, len(candidates))]
		if i := s.try(batch[:min(len(batch), s.budget.Runs-s.runs)]); i >= 0 {
			return begin + i
		}
	}
	return -1
}

// try runs a batch of candidates in parallel.
func (s *shrinker) try(batch []Plan) int {
	failed := make([]bool, len(batch))
	var trying sync.WaitGroup
	for i, p := range batch {
		if s.tried[p.String()] {
			continue
		}
		s.runs++
		trying.Go(func() { failed[i] = s.fails(s.ctx, p) })
	}
	trying.Wait()
	found := slices.Index(failed, true)
	if s.ctx.Err() != nil {
		found = -1 // ignore results from interrupted runs
	}
	for i, p := range batch {
		if !failed[i] {
			s.tried[p.String()] = true
		}
	}
	if found >= 0 {
		s.best = batch[found]
	}
	if s.budget.Progress != nil {
		s.budget.Progress(Progress{Runs: s.runs, Plan: s.best, Decisions: len(s.best.decisions())})
	}
	return found
}

// groups tries removing related decisions together: all faults, settings or clocks, or an entire
// client or worker.
func (s *shrinker) groups() {
	for s.more() {
		var candidates []Plan
		for _, g := range s.groupNames() {
			candidates = append(candidates, s.best.without(func(d decision) bool { return slices.Contains(groupsOf(d), g) }))
		}
		if s.first(candidates) < 0 {
			return
		}
	}
}

// groupsOf returns the groups that contain a decision, largest first.
func groupsOf(d decision) []string {
	kind, rest, _ := strings.Cut(d.head, " ")
	switch d.of {
	case inWorkers, inSteps:
		client, _, _ := strings.Cut(rest, "/")
		return []string{"client " + client, "worker " + rest}
	case inSettings, inClocks, inNamespaces, inFaults:
		return []string{kind}
	}
	return nil
}

// groupNames returns the groups that have more than one decision but not all of them.
func (s *shrinker) groupNames() []string {
	sizes := map[string]int{}
	var names []string
	all := s.best.decisions()
	for _, d := range all {
		for _, g := range groupsOf(d) {
			sizes[g]++
			if sizes[g] == 2 {
				names = append(names, g)
			}
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return sizes[b] - sizes[a] })
	return slices.DeleteFunc(names, func(g string) bool { return sizes[g] == len(all) })
}

// without is Without with a predicate on decisions.
func (p Plan) without(drop func(d decision) bool) Plan {
	all := p.decisions()
	return p.Without(func(i int) bool { return drop(all[i]) })
}

// decisions removes chunks of decisions, then smaller chunks, down to single decisions (delta
// debugging: Zeller and Hildebrandt, "Simplifying and isolating failure-inducing input").
func (s *shrinker) decisions() {
	for chunks := 2; s.more(); {
		all := len(s.best.decisions())
		if all == 0 {
			return
		}
		chunks = min(chunks, all)
		var candidates []Plan
		for c := range chunks {
			from, to := c*all/chunks, (c+1)*all/chunks
			candidates = append(candidates, s.best.Without(func(i int) bool { return i >= from && i < to }))
		}
		switch i := s.first(candidates); {
		case i >= 0:
			chunks = max(chunks-1, 2)
		case chunks == all:
			return
		default:
			chunks *= 2
		}
	}
}

// everywhere tries resetting each field to its default across all decisions.
func (s *shrinker) everywhere() {
	var names []string
	for _, d := range s.best.decisions() {
		for _, f := range d.fields() {
			if !f.IsDefault() && !slices.Contains(names, f.Name) {
				names = append(names, f.Name)
			}
		}
	}
	for _, name := range names {
		p := s.best.Clone()
		for _, d := range p.decisions() {
			for _, f := range d.fields() {
				if f.Name == name && d.of != inSettings {
					f.Reset()
				}
			}
		}
		s.first(s.valid([]Plan{p}))
	}
}

// valid returns the candidates that are valid and differ from the best plan.
func (s *shrinker) valid(candidates []Plan) []Plan {
	now := s.best.String()
	return slices.DeleteFunc(candidates, func(p Plan) bool { return p.Validate() != nil || p.String() == now })
}

// values simplifies each value as far as possible.
func (s *shrinker) values() {
	for i := 0; i < len(s.best.decisions()); i++ {
		for j := 0; ; j++ {
			all := s.best.decisions()
			if i >= len(all) || j >= len(all[i].fields()) {
				break
			}
			for s.more() && s.simplify(i, j) {
				if after := s.best.decisions(); len(after) < len(all) || i >= len(after) || j >= len(after[i].fields()) {
					break // the line was dropped because all of its fields are now defaults
				}
			}
		}
	}
}

// simplify tries simpler values for field j of decision i, and reports whether the plan still fails
// with any of them.
func (s *shrinker) simplify(i, j int) bool {
	field := s.best.decisions()[i].fields()[j]
	if field.Name == grantWithin {
		return false // a lower limit would fail without the bug
	}
	var candidates []Plan
	for _, text := range field.Simpler() {
		p := s.best.Clone()
		if p.decisions()[i].fields()[j].Set(text) == nil {
			candidates = append(candidates, p)
		}
	}
	return s.first(s.valid(candidates)) >= 0
}
