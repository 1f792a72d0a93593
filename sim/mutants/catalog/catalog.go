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
	// TriggerConditions describes the conditions that expose the bug.
	TriggerConditions string `json:"conditions"`
	// CaughtBy is the rule or oracle that must catch the mutant.
	CaughtBy string `json:"caught_by"`

	funcPatches []funcPatch
	newFiles    []newFile
}

type funcPatch struct {
	file, function string
	hunks          []hunk
}

type hunk struct{ oldLines, newLines string }

type newFile struct{ path, text string }

//go:embed *.patch operator/*.patch
var patchFiles embed.FS

// All returns the simulator's mutants, sorted by name.
func All() []Mutant { return loadPatches("*.patch") }

// OperatorMutants returns the mutants that the careless-operator test must catch.
func OperatorMutants() []Mutant { return loadPatches("operator/*.patch") }

func loadPatches(pattern string) []Mutant {
	names, _ := fs.Glob(patchFiles, pattern) // the pattern is valid
	all := make([]Mutant, len(names))
	for i, name := range names {
		text, err := patchFiles.ReadFile(name)
		if err == nil {
			all[i], err = parsePatch(strings.TrimSuffix(path.Base(name), ".patch"), string(text))
		}
		if err != nil {
			panic(err) // TestEachRuleAndOracleHasAMutant catches invalid patches
		}
	}
	return all
}

func parsePatch(name, text string) (Mutant, error) {
	m := Mutant{Name: name}
	fail := func(format string, args ...any) (Mutant, error) {
		return m, fmt.Errorf("%s.patch: "+format, append([]any{name}, args...)...)
	}
	header, changes, found := strings.Cut(text, "\n\n")
	if !found {
		return fail("an empty line must separate the description from the changes")
	}
	for i, line := range strings.Split(header, "\n") {
		key, value, _ := strings.Cut(line, ": ")
		switch {
		case i == 0:
			m.Description = line
		case key == "Needs":
			m.TriggerConditions = value
		case key == "Caught by":
			m.CaughtBy = value
		default:
			return fail("line %d is neither Needs nor Caught by: %q", i+1, line)
		}
	}
	if m.Description == "" || m.TriggerConditions == "" || m.CaughtBy == "" {
		return fail("the header needs a description, a Needs line, and a Caught by line")
	}
	for line := range strings.Lines(changes) {
		if err := m.parseDiffLine(line); err != nil {
			return fail("%w", err)
		}
	}
	if len(m.funcPatches) == 0 {
		return fail("it changes nothing")
	}
	return m, nil
}

func (m *Mutant) parseDiffLine(line string) error {
	fields := strings.Fields(strings.TrimSuffix(line, "\n"))
	switch {
	case strings.HasPrefix(line, "--- ") && len(fields) == 3:
		m.funcPatches = append(m.funcPatches, funcPatch{file: fields[1], function: fields[2], hunks: []hunk{{}}})
		return nil
	case strings.HasPrefix(line, "+++ ") && len(fields) == 2:
		m.newFiles = append(m.newFiles, newFile{path: fields[1]})
		return nil
	case len(fields) == 0:
		return nil
	}
	if n := len(m.newFiles); n > 0 {
		added, ok := strings.CutPrefix(line, "+")
		m.newFiles[n-1].text += added
		if !ok {
			return fmt.Errorf("a line of %s does not begin with +: %q", m.newFiles[n-1].path, line)
		}
		return nil
	}
	if len(m.funcPatches) == 0 {
		return fmt.Errorf("%q comes before the first function", line)
	}
	last := &m.funcPatches[len(m.funcPatches)-1]
	h := &last.hunks[len(last.hunks)-1]
	switch line[0] {
	case '@':
		last.hunks = append(last.hunks, hunk{})
	case ' ':
		h.oldLines += line[1:]
		h.newLines += line[1:]
	case '-':
		h.oldLines += line[1:]
	case '+':
		h.newLines += line[1:]
	default:
		return fmt.Errorf("a line must begin with a space, -, + or @: %q", line)
	}
	return nil
}
