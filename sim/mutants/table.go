package mutants

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Report lists the results for all mutants, and the oracles without which some mutants survive.
type Report struct {
	Mutants []Trial `json:"mutants"`
	Canary  *Trial  `json:"canary,omitempty"`
	Oracles []Need  `json:"oracles,omitempty"`
}

// Alive returns the mutants that were not caught.
func (r Report) Alive() []string {
	var ids []string
	for _, m := range r.all() {
		if !m.Caught {
			ids = append(ids, m.Mutant)
		}
	}
	return ids
}

// NotNeeded returns the oracles without which no mutant was found to survive.
func (r Report) NotNeeded() []string {
	var names []string
	for _, n := range r.Oracles {
		if !n.Lives {
			names = append(names, n.Oracle)
		}
	}
	return names
}

func (r Report) all() []Trial {
	if r.Canary == nil {
		return r.Mutants
	}
	return append(slices.Clone(r.Mutants), *r.Canary)
}

// Learned updates the known seeds. Seeds that still catch their mutant stay, and the others are
// replaced.
func (r Report) Learned(before Known) Known {
	after := Known{Seeds: map[string]Reproducer{}, Needs: map[string]Reproducer{}}
	maps.Copy(after.Seeds, before.Seeds)
	maps.Copy(after.Needs, before.Needs)
	for _, m := range r.all() {
		if m.Caught {
			after.Seeds[m.Mutant] = m.Reproducer
		}
	}
	for _, n := range r.Oracles {
		if n.Lives {
			after.Needs[n.Oracle] = n.Reproducer
		}
	}
	return after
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
		return fmt.Sprintf("%s  LIVES%s after %d seeds, %v: %s", r.Mutant, note, r.Seeds, r.Took.Round(time.Millisecond), r.Does)
	}
	return fmt.Sprintf("%s  caught by %s%s in seed %s, after %d seeds, %v: %s",
		r.Mutant, strings.Join(r.By, ", "), note, r.run(), r.Seeds, r.Took.Round(time.Millisecond), shortened(r.Says))
}

// Line describes a need on one line.
func (n Need) Line() string {
	if !n.Lives {
		return fmt.Sprintf("%-6s  NOT NEEDED: without it no bug lived in %d runs", n.Oracle, n.Tried)
	}
	return fmt.Sprintf("%-6s  without it %s lives in seed %s: %s", n.Oracle, n.Mutant, n.run(), shortened(n.Says))
}

func shortened(text string) string {
	const most = 160
	text, _, _ = strings.Cut(text, "\n")
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most]) + "..."
	}
	return text
}

// WriteTable writes the report as text.
func (r Report) WriteTable(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "\nMUTANT\tCAUGHT BY\tEXPECTED\tSEED\tSEEDS\tTOOK\tDOES")
	for _, m := range r.all() {
		by, seed := "NOBODY", "-"
		if m.Caught {
			by, seed = strings.Join(m.By, " "), m.run()
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%.1fs\t%s\n", m.Mutant, by, strings.Join(m.Expected, " "), seed, m.Seeds, m.Took.Seconds(), m.Does)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	caught := len(r.all()) - len(r.Alive())
	var median, worst time.Duration
	if n := len(r.Mutants); n > 0 {
		byTime := slices.SortedFunc(slices.Values(r.Mutants), func(a, b Trial) int { return cmp.Compare(a.Took, b.Took) })
		median, worst = byTime[n/2].Took, byTime[n-1].Took
	}
	_, err := fmt.Fprintf(w, "\n%d of %d mutants caught; real time for each on one core: median %.1fs, worst %.1fs\n",
		caught, len(r.all()), median.Seconds(), worst.Seconds())
	return err
}
