package report

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/packaging"
)

func TestAlertsFireWhileTheShippedRulesWould(t *testing.T) {
	type samples = []metrics.Sample
	const writes = "lockstep_log_write_duration_seconds_bucket"
	for _, c := range []struct {
		alert       string
		at          func(minute float64) samples
		first, last int
	}{
		{"LockstepNodeBehind", func(m float64) samples { return samples{{Name: "lockstep_lag_seconds", Value: 60 * m}} }, 6, 99},
		{"LockstepDiskFull", func(m float64) samples { return samples{{Name: "lockstep_disk_free_bytes", Value: 1e8 * m}} }, 1, 9},
		{"LockstepSplitBrain", func(float64) samples { return samples{{Name: "lockstep_split_brain", Value: 1}} }, 1, 99},
		{"LockstepBug", func(m float64) samples { return samples{{Name: "lockstep_bugs_total", Value: min(m, 1)}} }, 1, 60},
		{"LockstepSlowDisk", func(m float64) samples { // 2 % are slow for 20 minutes
			return samples{{Name: writes, Bound: 0.1, Value: 100*m - 2*min(m, 20)}, {Name: writes, Bound: math.Inf(1), Value: 100 * m}}
		}, 6, 22},
		{"LockstepPeerDisconnected", func(m float64) samples { // a rolling restart, whose third node stays down
			return samples{{Name: "lockstep_peer_connected", Labels: []string{"n1", "n2", "n3"}[min(int(m)/4, 2)]}}
		}, 13, 99},
	} {
		t.Run(c.alert, func(t *testing.T) {
			alerts, err := parseAlerts(packaging.AlertRules())
			require.NoError(t, err)
			var minutes []int
			for minute := range 100 {
				for _, a := range alerts {
					if a.fires(c.at(float64(minute)), time.Unix(int64(60*minute), 0)) {
						require.Equal(t, c.alert, a.name)
						minutes = append(minutes, minute)
					}
				}
			}
			require.Len(t, minutes, c.last-c.first+1)
			assert.Equal(t, c.first, minutes[0])
		})
	}
}

func TestRuleThatANodeCannotEvaluateIsAnError(t *testing.T) {
	for _, text := range []string{"", "a / b > 1", `a{kind="x"} > 1`, "a > 2 * 60", "sum by (job) (a) > 1", "a > 1\nand b > 1"} {
		_, err := parseExpression(text)
		assert.Error(t, err, text)
	}
}

func TestSecondSeriesOfAnAlertGetsAReportAfterThePause(t *testing.T) {
	start := time.Now()
	a := alert{since: map[string]time.Time{"/a": start}, reported: start}
	require.False(t, a.needsReport(start.Add(2*savePause)))
	a.since["/b"] = start.Add(time.Minute)
	require.False(t, a.needsReport(start.Add(savePause/2)))
	require.True(t, a.needsReport(start.Add(savePause)))
}
