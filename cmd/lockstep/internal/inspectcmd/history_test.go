package inspectcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/nodes/audit"
)

func TestSinceFlagParsing(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.Local)
	for text, want := range map[string]time.Time{
		"7d": now.AddDate(0, 0, -7), "1w": now.AddDate(0, 0, -7), "90m": now.Add(-90 * time.Minute), "1.5d": now.Add(-36 * time.Hour),
		"2026-03-01": time.Date(2026, 3, 1, 0, 0, 0, 0, time.Local), "2026-03-01 08:30:00": time.Date(2026, 3, 1, 8, 30, 0, 0, time.Local),
	} {
		m := sinceFlag{now: func() time.Time { return now }}
		require.NoError(t, m.Set(text), text)
		assert.True(t, want.Equal(m.cutoffTime), "%s: %v", text, m.cutoffTime)
	}
	for _, text := range []string{"", "7", "d", "-3h", "0s", "yesterday", "1e400d", "2026-13-01"} {
		m := sinceFlag{now: func() time.Time { return now }}
		require.ErrorContains(t, m.Set(text), "expected a duration", text)
	}
}

func TestHistoryHelpListsAllActions(t *testing.T) {
	help := historyCommand(nil, cli.Output{}).Annotations["footer"]
	for _, action := range auditActionNames() {
		assert.Regexp(t, `[\s]`+action+`[\s,.]`, help)
	}
}

func TestHistoryActionsMatchTheAuditLog(t *testing.T) {
	var want []string
	for _, action := range audit.AllActions() {
		want = append(want, string(action))
	}
	assert.ElementsMatch(t, want, auditActionNames())
}
