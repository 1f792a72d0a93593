package repotest

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each client tests its own metrics. This checks that they all use the documented names.
func TestClientsHaveTheSameMetricNames(t *testing.T) {
	chdirToRoot(t)
	names := func(file string) []string {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		found := regexp.MustCompile("[\"`](lockstep\\.(client\\.[a-z.]+|[a-z]+))[\"`]").FindAllStringSubmatch(string(text), -1)
		var names []string
		for _, match := range found {
			names = append(names, match[1])
		}
		slices.Sort(names)
		return slices.Compact(names)
	}
	want := names("docs/clients/metrics.md")
	require.Len(t, want, 9)
	for _, file := range []string{
		"client/metrics.go", "client/python/lockstep/_metrics.py", "client/typescript/src/metrics.ts",
		"client/java/src/main/java/lockstep/client/OpenTelemetryMetrics.java",
	} {
		require.Equal(t, want, names(file), file)
	}
}
