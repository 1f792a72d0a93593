package plan

import (
	"context"
	"slices"
	"strings"
	"sync"
)

// ShrinkBudget limits the work done by Shrink.
type ShrinkBudget struct {
	// MaxRuns is the maximum number of plans to try. It must be at least 1.
	MaxRuns int
	// Parallelism is the number of plans to try at a time; 0 means one. It may change the number of
	// runs, but not the result.
	Parallelism int
	// OnProgress, if set, is called after each batch of candidates. Calls never overlap.
	OnProgress func(ShrinkProgress)
}

// ShrinkProgress is the state of a running Shrink.
type ShrinkProgress struct {
	// RunCount is the number of plans tried so far.
	RunCount int
	// SmallestPlan is the smallest plan known to fail. LineCount is its length, excluding the header.
	SmallestPlan Plan
	LineCount    int
}

// Shrink minimizes a failing plan by removing lines and simplifying values. It stops when no smaller plan
// fails, the budget is exhausted, or ctx is done. The input is assumed to fail and is returned if it cannot be
// reduced. Shrink may call fails concurrently, and never tests the same plan twice.
func Shrink(ctx context.Context, plan Plan, fails func(context.Context, Plan) bool, budget ShrinkBudget) Plan {
	s := &shrinker{ctx: ctx, smallestPlan: plan.Clone(), stillFails: fails, budget: budget, passingPlans: map[string]bool{}}
	s.budget.Parallelism = max(s.budget.Parallelism, 1)
	for s.hasBudget() {
		before := s.smallestPlan.String()
		s.dropLineGroups()
		s.dropLineChunks()
		s.resetFieldsByName()
		s.simplifyValues()
		if s.smallestPlan.String() == before {
			break
		}
	}
	return s.smallestPlan
}

type shrinker struct {
	ctx          context.Context
	smallestPlan Plan
	stillFails   func(context.Context, Plan) bool
	budget       ShrinkBudget
	runCount     int
	// passingPlans is keyed by the text of each plan.
	passingPlans map[string]bool
}

func (s *shrinker) hasBudget() bool { return s.runCount < s.budget.MaxRuns && s.ctx.Err() == nil }

// keepFirstFailingPlan tries candidates in order and keeps the first that fails. It returns -1 if none
// does.
func (s *shrinker) keepFirstFailingPlan(candidates []Plan) int {
	for start := 0; start < len(candidates) && s.hasBudget(); start += s.budget.Parallelism {
		batch := candidates[start:min(start+s.budget.Parallelism, len(candidates))]
		if i := s.runCandidateBatch(batch[:min(len(batch), s.budget.MaxRuns-s.runCount)]); i >= 0 {
			return start + i
		}
	}
	return -1
}

// runCandidateBatch runs a batch of candidates in parallel.
func (s *shrinker) runCandidateBatch(batch []Plan) int {
	failed := make([]bool, len(batch))
	var wg sync.WaitGroup
	for i, p := range batch {
		if s.passingPlans[p.String()] {
			continue
		}
		s.runCount++
		wg.Go(func() { failed[i] = s.stillFails(s.ctx, p) })
	}
	wg.Wait()
	found := slices.Index(failed, true)
	if s.ctx.Err() != nil {
		found = -1 // ignore results from interrupted runs
	}
	for i, p := range batch {
		if !failed[i] {
			s.passingPlans[p.String()] = true
		}
	}
	if found >= 0 {
		s.smallestPlan = batch[found]
	}
	if s.budget.OnProgress != nil {
		s.budget.OnProgress(ShrinkProgress{RunCount: s.runCount, SmallestPlan: s.smallestPlan, LineCount: len(s.smallestPlan.lines())})
	}
	return found
}

// dropLineGroups tries removing related lines together: all faults, settings or clocks, or an entire
// client or worker.
func (s *shrinker) dropLineGroups() {
	for s.hasBudget() {
		var candidates []Plan
		for _, g := range s.droppableLineGroups() {
			candidates = append(candidates,
				s.smallestPlan.withoutMatchingLines(func(line planLine) bool { return slices.Contains(lineGroups(line), g) }))
		}
		if s.keepFirstFailingPlan(candidates) < 0 {
			return
		}
	}
}

// lineGroups returns the groups that contain a line, largest first.
func lineGroups(line planLine) []string {
	kind, rest, _ := strings.Cut(line.prefix, " ")
	switch line.section {
	case sectionWorkers, sectionSteps:
		client, _, _ := strings.Cut(rest, "/")
		return []string{"client " + client, "worker " + rest}
	case sectionSettings, sectionClocks, sectionNamespaces, sectionFaults:
		return []string{kind}
	}
	return nil
}

// droppableLineGroups returns the groups that have more than one line but not all of them.
func (s *shrinker) droppableLineGroups() []string {
	sizes := map[string]int{}
	var names []string
	lines := s.smallestPlan.lines()
	for _, line := range lines {
		for _, g := range lineGroups(line) {
			sizes[g]++
			if sizes[g] == 2 {
				names = append(names, g)
			}
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return sizes[b] - sizes[a] })
	return slices.DeleteFunc(names, func(g string) bool { return sizes[g] == len(lines) })
}

func (p Plan) withoutMatchingLines(drop func(line planLine) bool) Plan {
	lines := p.lines()
	return p.WithoutLines(func(i int) bool { return drop(lines[i]) })
}

// dropLineChunks removes chunks of lines, then smaller chunks, down to single lines (delta
// debugging: Zeller and Hildebrandt, "Simplifying and isolating failure-inducing input").
func (s *shrinker) dropLineChunks() {
	for chunks := 2; s.hasBudget(); {
		lineCount := len(s.smallestPlan.lines())
		if lineCount == 0 {
			return
		}
		chunks = min(chunks, lineCount)
		var candidates []Plan
		for c := range chunks {
			from, to := c*lineCount/chunks, (c+1)*lineCount/chunks
			candidates = append(candidates, s.smallestPlan.WithoutLines(func(i int) bool { return i >= from && i < to }))
		}
		switch i := s.keepFirstFailingPlan(candidates); {
		case i >= 0:
			chunks = max(chunks-1, 2)
		case chunks == lineCount:
			return
		default:
			chunks *= 2
		}
	}
}

func (s *shrinker) resetFieldsByName() {
	var names []string
	for _, line := range s.smallestPlan.lines() {
		for _, f := range line.fields() {
			if !f.IsDefault() && !slices.Contains(names, f.Name) {
				names = append(names, f.Name)
			}
		}
	}
	for _, name := range names {
		p := s.smallestPlan.Clone()
		for _, line := range p.lines() {
			for _, f := range line.fields() {
				if f.Name == name && line.section != sectionSettings {
					f.Reset()
				}
			}
		}
		s.keepFirstFailingPlan(s.filterCandidates([]Plan{p}))
	}
}

// filterCandidates returns the candidates that are valid and differ from the smallest plan.
func (s *shrinker) filterCandidates(candidates []Plan) []Plan {
	current := s.smallestPlan.String()
	return slices.DeleteFunc(candidates, func(p Plan) bool { return p.Validate() != nil || p.String() == current })
}

func (s *shrinker) simplifyValues() {
	for i := 0; i < len(s.smallestPlan.lines()); i++ {
		for j := 0; ; j++ {
			lines := s.smallestPlan.lines()
			if i >= len(lines) || j >= len(lines[i].fields()) {
				break
			}
			for s.hasBudget() && s.simplifyField(i, j) {
				if after := s.smallestPlan.lines(); len(after) < len(lines) || i >= len(after) || j >= len(after[i].fields()) {
					break // the line was dropped because all of its fields are now defaults
				}
			}
		}
	}
}

// simplifyField tries simpler values for field j of line i, and reports whether the plan still fails
// with any of them.
func (s *shrinker) simplifyField(i, j int) bool {
	field := s.smallestPlan.lines()[i].fields()[j]
	if field.Name == maxGrantGapKeyword {
		return false // a lower limit would fail without the bug
	}
	var candidates []Plan
	for _, text := range field.ShrinkCandidates() {
		p := s.smallestPlan.Clone()
		if p.lines()[i].fields()[j].Set(text) == nil {
			candidates = append(candidates, p)
		}
	}
	return s.keepFirstFailingPlan(s.filterCandidates(candidates)) >= 0
}
