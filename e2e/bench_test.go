//go:build unix

package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

func testBenchCommand(t *testing.T, c *harness.Cluster) {
	code, out := c.RunCLI(t, "bench", "--clients", "1,4", "--runs", "1", "--duration", "300ms", "--warmup", "100ms", "-o", "json")
	require.Equal(t, 0, code, out)
	var got struct {
		Rows []struct {
			CyclesPerSecond float64 `json:"cycles_per_second"`
			AcquireP50      int64   `json:"acquire_p50_ns"`
		}
	}
	_, document, _ := strings.Cut(out, "{") // progress messages come before the document
	require.NoError(t, json.Unmarshal([]byte("{"+document), &got), out)
	require.Len(t, got.Rows, 2)
	for _, r := range got.Rows {
		assert.Positive(t, r.CyclesPerSecond)
		assert.Positive(t, r.AcquireP50)
	}
}
