package main

import (
	"fmt"
	"slices"
	"strings"
)

// skips has the tests that CI skips, with the reason for each. A reason that begins with "if " is a
// condition: without it, the test runs.
type skips map[test]string

// parseSkips parses skips.txt: each line has a package, a test and a reason.
func parseSkips(text string) (skips, error) {
	s := skips{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		words := strings.Fields(line)
		if len(words) < 3 {
			return nil, fmt.Errorf("skips.txt: %q needs a package, a test and a reason", line)
		}
		s[test{words[0], words[1]}] = strings.Join(words[2:], " ")
	}
	return s, nil
}

// short begins the reason of a test that -short leaves out. Whoever passes that flag has run the test elsewhere, as make race has.
const short = "not with -short: "

// compare lists skipped tests without an explanation, and explanations of tests that were not
// skipped.
func (s skips) compare(skipped map[test]string, passed []test) []string {
	var wrong []string
	for t, why := range skipped {
		if s[t] == "" && !strings.Contains(why, short) {
			wrong = append(wrong, fmt.Sprintf("skipped: %v: %s", t, why))
		}
	}
	for _, t := range passed {
		if s[t] != "" && !strings.HasPrefix(s[t], "if ") {
			wrong = append(wrong, fmt.Sprintf("no longer skipped: %v: remove it from skips.txt", t))
		}
	}
	slices.Sort(wrong)
	return wrong
}
