package regression

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/internal/probe"
	"lockstep/linearizability/history"
	"lockstep/sim/judge"
	"lockstep/sim/mutants/catalog"
)

// Plan is a regression plan with its expected result.
type Plan struct {
	// Name is the path of the plan's file.
	Name string
	Plan plan.Plan
	// Mutants lists the mutants to activate.
	Mutants []string
	// Verdict is the expected verdict. 0 stands for any verdict except OK if Oracles is not empty.
	Verdict judge.Verdict
	// Oracles lists the oracles that must each have a finding.
	Oracles []string
	// Only is set if the run must pass when Oracles are disabled, which shows that they are needed.
	Only bool
	// Marks lists the coverage marks that must each be reached.
	Marks []string
}

// ErrExpectation is wrapped by the error of Read for a plan whose expected result is missing or
// unclear.
var ErrExpectation = errors.New("regression: the plan must say what is expected")

// Extension is the file name extension of plans.
const Extension = ".plan"

// Read reads the plan in a file, or all plans in a directory, sorted by name.
func Read(path string) ([]Plan, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	names := []string{path}
	if info.IsDir() {
		names, err = filepath.Glob(filepath.Join(path, "*"+Extension)) // sorted
		if err != nil {
			return nil, err
		}
	}
	plans := make([]Plan, 0, len(names))
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, fmt.Errorf("regression: %w", err)
		}
		p, err := Parse(name, string(text))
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
//	# mutant readers-pass-writer expect liveness liveness
//	# mutant watch-skips-event expect only watches
//
// "mutant" is followed by mutants, and "expect" by a verdict, by oracles that must have a finding,
// or by both. "only" says that no other oracle notices the mutant.
// A comment that begins with "reaches" names a coverage mark that must be reached.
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
	if fails := p.Verdict != judge.OK || len(p.Oracles) > 0; fails != (len(p.Mutants) > 0) {
		return Plan{}, fmt.Errorf("%w: a plan must expect a failure if it names a mutant, and \"ok\" otherwise", ErrExpectation)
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
		case w == "only":
			p.Only = true
		case i >= 0 && p.Verdict != 0:
			return fmt.Errorf("%w: both %v and %v", ErrExpectation, p.Verdict, verdicts[i])
		case i >= 0:
			p.Verdict = verdicts[i]
		case slices.Contains(history.Oracles(), w):
			p.Oracles = append(p.Oracles, w)
		default:
			return fmt.Errorf("%w: %q is neither a verdict nor an oracle", ErrExpectation, w)
		}
	}
	return nil
}

func (p *Plan) reaches(name string) error {
	if !slices.ContainsFunc(probe.AllCoverage(), func(m probe.Mark) bool { return m.String() == name }) {
		return fmt.Errorf("%w: unknown mark %q; lockstep-sim marks lists them", ErrExpectation, name)
	}
	p.Marks = append(p.Marks, name)
	return nil
}
