package metrics_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstepd/internal/metrics"
)

const repoRoot = "../../../../"

// This check needs no extra dependencies. tools/alerttest validates the expressions with the Prometheus parser.
func TestAlertsAndDashboardUseMetricsThatExist(t *testing.T) {
	known := map[string]bool{}
	for _, d := range metrics.Descriptions() {
		known[d.Name] = true
	}
	suffix := regexp.MustCompile(`_(bucket|sum|count)$`)
	for _, file := range []string{
		"packaging/prometheus/alerts.yaml", "packaging/prometheus/alerts_test.yaml", "packaging/grafana/dashboard.json",
	} {
		text, err := os.ReadFile(repoRoot + file)
		require.NoError(t, err)
		names := regexp.MustCompile(`lockstep_\w+`).FindAllString(string(text), -1)
		require.Greater(t, len(names), 15, "the test looks at the wrong place")
		for _, name := range names {
			assert.True(t, known[name] || known[suffix.ReplaceAllString(name, "")], "%s uses %s, which no node serves", file, name)
		}
	}
}

func TestEveryAlertLinksToItsRunbook(t *testing.T) {
	const runbooks = "docs/troubleshoot/alerts.md"
	page, err := os.ReadFile(repoRoot + runbooks)
	require.NoError(t, err)
	var headings, alerts []string
	for _, m := range regexp.MustCompile(`(?m)^## (.+)\n\n[^#]`).FindAllStringSubmatch(string(page), -1) {
		headings = append(headings, m[1])
	}
	for _, file := range []string{"packaging/prometheus/alerts.yaml", "packaging/helm/lockstep/templates/monitoring.yaml"} {
		text, err := os.ReadFile(repoRoot + file)
		require.NoError(t, err)
		rules := strings.Split(string(text), "- alert: ")[1:]
		require.NotEmpty(t, rules, file)
		for _, rule := range rules {
			name, _, _ := strings.Cut(rule, "\n")
			alerts = append(alerts, name)
			assert.Contains(t, rule, "runbook: "+runbooks+"#"+strings.ToLower(name)+"\n", file)
		}
	}
	assert.Subset(t, headings, alerts, "an alert has no runbook")
	assert.Subset(t, alerts, headings, "a runbook has no alert")
}
