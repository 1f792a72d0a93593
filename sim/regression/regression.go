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
	"lockstep/internal/testprobe"
)

// Plan is a stored plan.
type Plan struct {
	// Name is the path of the plan's file.
	Name string
	Plan plan.Plan
	// RequiredMarks lists the coverage marks that must each be reached.
	RequiredMarks []string
}

// ErrUnknownMark is returned by Read and Parse if a plan claims a coverage mark that does not exist.
var ErrUnknownMark = errors.New("unknown coverage mark")

// PlanFileExtension is the file name extension of plans.
const PlanFileExtension = ".plan"

// Read reads the plan in a file, or all plans in a directory, sorted by name.
func Read(path string) ([]Plan, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	names := []string{path}
	if info.IsDir() {
		names, err = filepath.Glob(filepath.Join(path, "*"+PlanFileExtension)) // sorted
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

// Parse reads a plan. A comment of the form "# reaches MARK" claims that it reaches a coverage mark.
func Parse(name, text string) (Plan, error) {
	parsed, err := plan.Parse(text)
	if err := cmp.Or(err, parsed.Validate()); err != nil {
		return Plan{}, err
	}
	p := Plan{Name: name, Plan: parsed}
	for line := range strings.Lines(text) {
		_, comment, found := strings.Cut(line, "#")
		words := strings.Fields(comment)
		if !found || len(words) == 0 || words[0] != "reaches" {
			continue
		}
		if err := p.addRequiredMark(strings.Join(words[1:], " ")); err != nil {
			return Plan{}, err
		}
	}
	return p, nil
}

func (p *Plan) addRequiredMark(name string) error {
	if !slices.ContainsFunc(testprobe.AllMarks(), func(m testprobe.Mark) bool { return m.String() == name }) {
		return fmt.Errorf("%w %q; run `lockstep-sim marks` for a list", ErrUnknownMark, name)
	}
	p.RequiredMarks = append(p.RequiredMarks, name)
	return nil
}
