package monitors

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEachRuleIsDescribedOnce(t *testing.T) {
	text, err := os.ReadFile("rules.txt")
	require.NoError(t, err)
	var listed []string
	for _, row := range regexp.MustCompile(`(?m)^(\w+) +\S`).FindAllStringSubmatch(string(text), -1) {
		listed = append(listed, row[1])
	}
	assert.ElementsMatch(t, RuleNames(), listed)
}

func TestNoisyRuleDoesNotHideOthers(t *testing.T) {
	checker := New()
	for range 100 {
		checker.require("Noisy", false, "violated")
	}
	checker.require("Quiet", false, "violated")
	findings := checker.Report().Findings
	require.Len(t, findings, maxFindingsPerRule+1)
	assert.Equal(t, "Quiet", findings[maxFindingsPerRule].Rule)
}
