//go:build !probes

package testprobe

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// probeBuildSentinel is a string that only builds with probes contain; see on.go.
const probeBuildSentinel = "lockstep: this build has probes"

// probeSymbolPattern matches the symbols of this package and of mutants.
var probeSymbolPattern = regexp.MustCompile(`lockstep/internal/testprobe\.|lockstep/.*[.)][mM]utant\w*\b`)

func TestProductionHasNoProbes(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: builds binaries")
	}
	for _, command := range []string{"lockstepd", "lockstep"} {
		t.Run(command, func(t *testing.T) {
			binary := buildBinary(t, "../../cmd/"+command)
			assert.Empty(t, probeSymbolPattern.FindAllString(listSymbols(t, binary), -1), "symbols")
			content, err := os.ReadFile(binary)
			require.NoError(t, err)
			descriptions := []string{probeBuildSentinel}
			for m := range markCount {
				descriptions = append(descriptions, m.String())
			}
			for _, description := range descriptions {
				assert.False(t, bytes.Contains(content, []byte(description)), "%q is in the binary", description)
			}
		})
	}
}

// TestProbesAreDetected verifies that the check above detects probes in an instrumented build.
func TestProbesAreDetected(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: builds binaries")
	}
	binary := buildBinary(t, "-tags", "probes", "../../cmd/lockstepd")
	found := probeSymbolPattern.FindAllString(listSymbols(t, binary), -1)
	assert.Contains(t, found, "lockstep/internal/testprobe.")
}

func buildBinary(t *testing.T, arguments ...string) (binary string) {
	t.Helper()
	binary = filepath.Join(t.TempDir(), "binary")
	out, err := exec.Command("go", append([]string{"build", "-o", binary}, arguments...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return binary
}

func listSymbols(t *testing.T, binary string) string {
	t.Helper()
	out, err := exec.Command("go", "tool", "nm", binary).Output()
	require.NoError(t, err)
	return string(out)
}
