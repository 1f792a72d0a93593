package mutants

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Report holds one result per mutant, in the order of Config.Mutants.
type Report struct {
	Mutants []Result `json:"mutants"`
	// BaselineFailures maps runs that failed without any mutant to their first finding. These are real bugs.
	BaselineFailures map[string]string `json:"baseline_failures,omitempty"`
}

// Result is the outcome for one mutant. The fields after Caught are set only if it is true.
type Result struct {
	Mutant string `json:"mutant"`
	// ExpectedCheck is the rule or oracle that must catch the mutant.
	ExpectedCheck string `json:"expected_check"`
	Caught        bool   `json:"caught"`
	// SeedsUntilCaught is the number of seeds that it took to catch the mutant.
	SeedsUntilCaught int `json:"seeds_until_caught,omitzero"`
	// ReplayFlags holds the `lockstep-sim run` flags that select the failing plan.
	ReplayFlags string `json:"replay_flags,omitempty"`
	Finding     string `json:"finding,omitempty"`
}

// String formats the result on one line.
func (r Result) String() string {
	if !r.Caught {
		return fmt.Sprintf("SURVIVED  %s: %s did not catch it", r.Mutant, r.ExpectedCheck)
	}
	return fmt.Sprintf("caught  %s by %s in round %d (%s)", r.Mutant, r.ExpectedCheck, r.SeedsUntilCaught, r.ReplayFlags)
}

// Survivors returns the names of the mutants that were not caught.
func (r Report) Survivors() []string {
	var names []string
	for _, m := range r.Mutants {
		if !m.Caught {
			names = append(names, m.Mutant)
		}
	}
	return names
}

// WriteSummary writes the survivors and the number of catches.
func (r Report) WriteSummary(w io.Writer) error {
	var b strings.Builder
	for _, m := range r.Mutants {
		if !m.Caught {
			fmt.Fprintln(&b, m)
		}
	}
	for _, run := range slices.Sorted(maps.Keys(r.BaselineFailures)) {
		fmt.Fprintf(&b, "FAILED without mutants (%s): %s\n", run, r.BaselineFailures[run])
	}
	_, err := fmt.Fprintf(w, "%s\n%d of %d mutants caught\n", &b, len(r.Mutants)-len(r.Survivors()), len(r.Mutants))
	return err
}
