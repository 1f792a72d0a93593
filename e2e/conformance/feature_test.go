//go:build unix

package conformance

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDocListsSkippedScenariosByFeature(t *testing.T) {
	files, err := filepath.Glob("*_test.go")
	require.NoError(t, err)
	// Both maps are keyed by the feature's name, in lowercase and without spaces.
	skipped, listed := map[string][]string{}, map[string][]string{}
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, test := range regexp.MustCompile(`(?s)\nfunc (Test\w+)\(.*?\n}`).FindAllStringSubmatch(string(source), -1) {
			required := requiredFeaturesPattern.FindString(test[0])
			for _, match := range regexp.MustCompile(`Feature(\w+)`).FindAllStringSubmatch(required, -1) {
				name := strings.ToLower(match[1])
				skipped[name] = append(skipped[name], test[1])
			}
		}
	}
	require.NotEmpty(t, skipped)

	page, err := os.ReadFile("../../docs/internals/client-cases.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "## Features that Java lacks\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, row := range regexp.MustCompile(`(?m)^\| \*\*(.+?)\*\* .*`).FindAllStringSubmatch(section, -1) {
		listed[strings.ToLower(strings.ReplaceAll(row[1], " ", ""))] = regexp.MustCompile(`Test\w+`).FindAllString(row[0], -1)
	}
	assert.Len(t, listed, len(Java.missingFeatures))
	for _, f := range Java.missingFeatures {
		name := strings.ReplaceAll(string(f), " ", "")
		assert.Contains(t, listed, name)
		assert.ElementsMatch(t, skipped[name], listed[name], "the scenarios that need the feature %q", f)
	}
}

// requiredFeaturesPattern matches the arguments that follow a scenario's body.
var requiredFeaturesPattern = regexp.MustCompile(`(?m)}, Feature.*\)$`)
