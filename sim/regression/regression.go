package regression

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/internal/probe"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/swarm"
)

// Plan is a regression plan with its expected result.
type Plan struct {
	// Name is the file name without its extension.
	Name string
	Plan plan.Plan
	// Mutants lists the mutants to activate.
	Mutants []string
	// Verdict is the expected verdict. 0 stands for any verdict except OK if Oracles is not empty.
	Verdict judge.Verdict
	// Oracles lists the oracles that must each have a finding.
	Oracles []string
	// Marks lists the coverage marks that must each be reached.
	Marks []string
}

// ErrExpectation is wrapped by the error of Read for a plan whose expected result is missing or
// unclear.
var ErrExpectation = errors.New("regression: the plan must say what is expected")

// Ending is the file name extension of plans.
const Ending = ".plan"

// Read reads all plans in a folder, sorted by name.
func Read(folder fs.FS) ([]Plan, error) {
	names, err := fs.Glob(folder, "*"+Ending) // sorted
	if err != nil {
		return nil, err
	}
	plans := make([]Plan, 0, len(names))
	for _, name := range names {
		text, err := fs.ReadFile(folder, name)
		if err != nil {
			return nil, fmt.Errorf("regression: %w", err)
		}
		p, err := Parse(strings.TrimSuffix(path.Base(name), Ending), string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		plans = append(plans, p)
	}
	return plans, nil
}

// Parse reads a plan and its comments. A comment that begins with "mutant" or "expect" has one of
// these forms:
//
//	# mutant readers-pass-writer dead-waiters-stay
//	# expect ok
//	# mutant readers-pass-writer expect liveness LIVE
//
// "mutant" is followed by mutants, and "expect" by a verdict, by oracles that must have a finding,
// or by both. A comment that begins with "reaches" names a coverage mark that must be reached.
func Parse(name, text string) (Plan, error) {
	parsed, err := plan.Parse(text)
	if err := cmp.Or(err, parsed.Validate()); err != nil {
		return Plan{}, err
	}
	p := Plan{Name: name, Plan: parsed}
	for line := range strings.Lines(text) {
		_, comment, found := strings.Cut(line, "#")
		words := strings.Fields(comment)
		if !found || len(words) == 0 {
			continue
		}
		switch words[0] {
		case "mutant", "expect":
			err = p.read(words)
		case "reaches":
			err = p.reaches(strings.Join(words[1:], " "))
		}
		if err != nil {
			return Plan{}, err
		}
	}
	if p.Verdict == 0 && len(p.Oracles) == 0 {
		return Plan{}, fmt.Errorf("%w: write \"# expect ok\", or what must be found", ErrExpectation)
	}
	return p, nil
}

func (p *Plan) read(words []string) error {
	planting, verdicts := false, judge.Verdicts()
	for _, w := range words {
		i := slices.IndexFunc(verdicts, func(v judge.Verdict) bool { return v.String() == w })
		switch {
		case w == "mutant":
			planting = true
		case w == "expect":
			planting = false
		case planting:
			if _, err := catalog.Find(w); err != nil {
				return fmt.Errorf("%w: %w", ErrExpectation, err)
			}
			p.Mutants = append(p.Mutants, w)
		case i >= 0 && p.Verdict != 0:
			return fmt.Errorf("%w: both %v and %v", ErrExpectation, p.Verdict, verdicts[i])
		case i >= 0:
			p.Verdict = verdicts[i]
		case slices.Contains(catalog.Oracles(), w):
			p.Oracles = append(p.Oracles, w)
		default:
			return fmt.Errorf("%w: %q is neither a verdict nor an oracle", ErrExpectation, w)
		}
	}
	return nil
}

func (p *Plan) reaches(name string) error {
	if !slices.ContainsFunc(probe.AllCoverage(), func(m probe.Mark) bool { return m.String() == name }) {
		return fmt.Errorf("%w: there is no mark %q; lockstep-sim marks lists them", ErrExpectation, name)
	}
	p.Marks = append(p.Marks, name)
	return nil
}

// Expects describes the expected result.
func (p Plan) Expects() string {
	words := slices.Clone(p.Oracles)
	if p.Verdict != 0 {
		words = append([]string{p.Verdict.String()}, words...)
	}
	return strings.Join(words, " ")
}

// Wrong describes how a run differs from the expected result, or returns "".
func (p Plan) Wrong(j *judge.Judged) string {
	found := swarm.Oracles(j.Findings)
	switch {
	case p.Verdict != 0 && j.Verdict != p.Verdict:
		return fmt.Sprintf("the verdict is %v instead of %v", j.Verdict, p.Verdict)
	case p.Verdict == 0 && !j.Verdict.Proven():
		return fmt.Sprintf("nothing was found: the verdict is %v", j.Verdict)
	}
	for _, o := range p.Oracles {
		if !slices.Contains(found, o) {
			return fmt.Sprintf("%s found nothing, but %s did", o, strings.Join(found, " "))
		}
	}
	for _, m := range p.Marks {
		if !slices.ContainsFunc(j.Result.Marks, func(c probe.Count) bool { return c.Mark == m && c.Times > 0 }) {
			return fmt.Sprintf("%q was not reached", m)
		}
	}
	return ""
}

// Play plays the plan with its mutants.
func (p Plan) Play(ctx context.Context, play swarm.Play, opts judge.Options) (*judge.Judged, error) {
	opts.Mutants, opts.SmallIsFine = p.Mutants, true
	return play(ctx, p.Plan, opts)
}
