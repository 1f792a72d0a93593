package mutants

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Report lists the results for all mutants.
type Report struct {
	Mutants []Trial `json:"mutants"`
	Canary  *Trial  `json:"canary,omitempty"`
}

// Survivors returns the mutants that were not caught.
func (r Report) Survivors() []string {
	var ids []string
	for _, m := range r.all() {
		if !m.Caught {
			ids = append(ids, m.Mutant)
		}
	}
	return ids
}

func (r Report) all() []Trial {
	if r.Canary == nil {
		return r.Mutants
	}
	return append(slices.Clone(r.Mutants), *r.Canary)
}

// Line describes a result on one line.
func (r Trial) Line() string {
	note := ""
	if len(r.Faulty) > 0 {
		note = fmt.Sprintf(" (these fail without it, too: %v)", r.Faulty)
	}
	if len(r.Others) > 0 {
		note += fmt.Sprintf(" (expected: %s, but found by %s)", strings.Join(r.Expected, ", "), strings.Join(r.Others, "; "))
	}
	if !r.Caught {
		return fmt.Sprintf("%s  SURVIVED%s after %d seeds, %v: %s", r.Mutant, note, r.Seeds, r.Took.Round(time.Millisecond), r.Does)
	}
	return fmt.Sprintf("%s  caught by %s%s in seed %s, after %d seeds, %v: %s",
		r.Mutant, strings.Join(r.By, ", "), note, r.run(), r.Seeds, r.Took.Round(time.Millisecond), shortened(r.Says))
}

func shortened(text string) string {
	const limit = 160
	text, _, _ = strings.Cut(text, "\n")
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit]) + "..."
	}
	return text
}

// WriteTable writes the report as text.
func (r Report) WriteTable(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "\nMUTANT\tCAUGHT BY\tEXPECTED\tSEED\tSEEDS\tTOOK\tDOES")
	for _, m := range r.all() {
		by, seed := "NONE", "-"
		if m.Caught {
			by, seed = strings.Join(m.By, " "), m.run()
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%.1fs\t%s\n", m.Mutant, by, strings.Join(m.Expected, " "), seed, m.Seeds, m.Took.Seconds(), m.Does)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	caught := len(r.all()) - len(r.Survivors())
	var median, worst time.Duration
	if n := len(r.Mutants); n > 0 {
		byTime := slices.SortedFunc(slices.Values(r.Mutants), func(a, b Trial) int { return cmp.Compare(a.Took, b.Took) })
		median, worst = byTime[n/2].Took, byTime[n-1].Took
	}
	_, err := fmt.Fprintf(w, "\n%d of %d mutants caught; real time for each on one core: median %.1fs, worst %.1fs\n",
		caught, len(r.all()), median.Seconds(), worst.Seconds())
	return err
}
