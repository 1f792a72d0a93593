package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// allowedSkips maps the tests that may be skipped to their reasons. A reason starting with "if " marks a
// conditional skip.
type allowedSkips map[testID]string

// parseSkips parses skips.txt: each line has a package, a test and a reason.
func parseSkips(text string) (allowedSkips, error) {
	s := allowedSkips{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		words := strings.Fields(line)
		if len(words) < 3 {
			return nil, fmt.Errorf("skips.txt: %q needs a package, a test and a reason", line)
		}
		s[testID{words[0], words[1]}] = strings.Join(words[2:], " ")
	}
	return s, nil
}

const shortModeSkipPrefix = "not with -short: "

// missingDepPattern matches a skip caused by a missing dependency and captures the dependency name.
var missingDepPattern = regexp.MustCompile(`\.go:\d+: needs ([^:\n]+)`)

// printSkipSummary prints one line per missing dependency.
func printSkipSummary(out io.Writer, skipped map[testID]string) {
	byRemedy := map[string][]string{}
	for t, reason := range skipped {
		remedy := "more time: make unit e2e"
		if match := missingDepPattern.FindStringSubmatch(reason); match != nil {
			remedy = match[1]
		} else if !strings.Contains(reason, shortModeSkipPrefix) {
			continue
		}
		name, _, _ := strings.Cut(t.Test, "/")
		byRemedy[remedy] = append(byRemedy[remedy], name)
	}
	if len(byRemedy) == 0 {
		return
	}
	const row = "%7v  %-28s  %s\n"
	fmt.Fprintf(out, "\n"+row, "SKIPPED", "NEEDS", "FOR EXAMPLE")
	for _, remedy := range slices.Sorted(maps.Keys(byRemedy)) {
		fmt.Fprintf(out, row, len(byRemedy[remedy]), remedy, slices.Min(byRemedy[remedy]))
	}
}

// findMismatches reports unexpected skips and stale entries in s. Skips for missing dependencies are allowed
// unless strict is set.
func (s allowedSkips) findMismatches(skipped map[testID]string, passed []testID, strict bool) []string {
	var problems []string
	for t, reason := range skipped {
		allowed := strings.Contains(reason, shortModeSkipPrefix) || !strict && missingDepPattern.MatchString(reason)
		if s[t] == "" && !allowed {
			problems = append(problems, fmt.Sprintf("skipped: %v: %s", t, reason))
		}
	}
	for _, t := range passed {
		if s[t] != "" && !strings.HasPrefix(s[t], "if ") {
			problems = append(problems, fmt.Sprintf("no longer skipped: %v: remove it from skips.txt", t))
		}
	}
	slices.Sort(problems)
	return problems
}
