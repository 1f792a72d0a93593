package metrics

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
)

func TestStuckAlertUsesTheServerThreshold(t *testing.T) {
	rules, err := os.ReadFile("../../../../packaging/prometheus/alerts.yaml")
	require.NoError(t, err)
	require.Contains(t, string(rules), fmt.Sprintf("(lockstep_oldest_blocking_grant_seconds) > %.0f\n", engine.StuckLockThreshold.Seconds()))
}
