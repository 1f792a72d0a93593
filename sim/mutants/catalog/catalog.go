// Package catalog holds the mutants: one deliberate bug for each protocol rule and oracle. Each is
// a file NAME.patch, whose header describes the bug, what a run needs to expose it, and the check
// that must catch it. The code change follows:
//
//	--- engine/grant.go Engine.endGrant
//	 	context
//	-	a line that the mutant removes
//	+	a line that it adds
//	@@
//	 	context of the next place in the same function
//	+++ engine/mutant_some_name.go
//	+package engine
//
// The context and "-" lines must match exactly once in the function. Patches can only modify function
// bodies, so put any new declarations in a new file. Weave compiles all mutants into one binary, each
// behind a testprobe switch.
package catalog

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"strings"
)

// Mutant is a bug that can be switched on in a test build.
type Mutant struct {
	Name string `json:"name"`
	// Description describes the bug.
	Description string `json:"description"`
	// Conditions describes the conditions that expose the bug.
	Conditions string `json:"conditions"`
	// CaughtBy is the rule or oracle that must catch the mutant.
	CaughtBy string `json:"caught_by"`

	bodies []body
	files  []newFile
}

// body holds the hunks that apply to one function body.
type body struct {
	file, function string
	hunks          []hunk
}

// hunk replaces the lines in old with the lines in new.
type hunk struct{ old, new string }

type newFile struct{ path, text string }

//go:embed *.patch operator/*.patch
var patches embed.FS

// All returns the simulator's mutants, sorted by name.
func All() []Mutant { return load("*.patch") }

// Operator returns the mutants that the careless-operator test must catch.
func Operator() []Mutant { return load("operator/*.patch") }

func load(pattern string) []Mutant {
	names, _ := fs.Glob(patches, pattern) // the pattern is valid
	all := make([]Mutant, len(names))
	for i, name := range names {
		text, err := patches.ReadFile(name)
		if err == nil {
			all[i], err = parse(strings.TrimSuffix(path.Base(name), ".patch"), string(text))
		}
		if err != nil {
			panic(err) // TestEachRuleAndOracleHasAMutant catches invalid patches
		}
	}
	return all
}

// parse reads a patch file.
func parse(name, text string) (Mutant, error) {
	m := Mutant{Name: name}
	wrong := func(format string, args ...any) (Mutant, error) {
		return m, fmt.Errorf("%s.patch: "+format, append([]any{name}, args...)...)
	}
	head, changes, found := strings.Cut(text, "\n\n")
	if !found {
		return wrong("an empty line must separate the description from the changes")
	}
	for i, line := range strings.Split(head, "\n") {
		key, value, _ := strings.Cut(line, ": ")
		switch {
		case i == 0:
			m.Description = line
		case key == "Needs":
			m.Conditions = value
		case key == "Caught by":
			m.CaughtBy = value
		default:
			return wrong("line %d is neither Needs nor Caught by: %q", i+1, line)
		}
	}
	if m.Description == "" || m.Conditions == "" || m.CaughtBy == "" {
		return wrong("the header needs a description, a Needs line, and a Caught by line")
	}
	for line := range strings.Lines(changes) {
		if err := m.add(line); err != nil {
			return wrong("%w", err)
		}
	}
	if len(m.bodies) == 0 {
		return wrong("it changes nothing")
	}
	return m, nil
}

// add parses one line of the diff.
func (m *Mutant) add(line string) error {
	title := strings.Fields(strings.TrimSuffix(line, "\n"))
	switch {
	case strings.HasPrefix(line, "--- ") && len(title) == 3:
		m.bodies = append(m.bodies, body{file: title[1], function: title[2], hunks: []hunk{{}}})
		return nil
	case strings.HasPrefix(line, "+++ ") && len(title) == 2:
		m.files = append(m.files, newFile{path: title[1]})
		return nil
	case len(title) == 0:
		return nil
	}
	if n := len(m.files); n > 0 {
		added, is := strings.CutPrefix(line, "+")
		m.files[n-1].text += added
		if !is {
			return fmt.Errorf("a line of %s does not begin with +: %q", m.files[n-1].path, line)
		}
		return nil
	}
	if len(m.bodies) == 0 {
		return fmt.Errorf("%q comes before the first function", line)
	}
	last := &m.bodies[len(m.bodies)-1]
	h := &last.hunks[len(last.hunks)-1]
	switch line[0] {
	case '@':
		last.hunks = append(last.hunks, hunk{})
	case ' ':
		h.old += line[1:]
		h.new += line[1:]
	case '-':
		h.old += line[1:]
	case '+':
		h.new += line[1:]
	default:
		return fmt.Errorf("a line must begin with a space, -, + or @: %q", line)
	}
	return nil
}
