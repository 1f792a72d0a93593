package alerttest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"
)

const packagingDir = "../../packaging/"

var promqlParser = parser.NewParser(parser.Options{})

// alertRule is an alert from alerts.yaml.
type alertRule struct {
	Alert string        `yaml:"alert"`
	Expr  string        `yaml:"expr"`
	For   time.Duration `yaml:"for"`
}

func loadAlertRules(t *testing.T) []alertRule {
	t.Helper()
	var file struct {
		Groups []struct {
			Rules []alertRule `yaml:"rules"`
		} `yaml:"groups"`
	}
	readYAML(t, packagingDir+"prometheus/alerts.yaml", &file)
	require.Len(t, file.Groups, 1)
	require.NotEmpty(t, file.Groups[0].Rules)
	return file.Groups[0].Rules
}

func readYAML(t *testing.T, path string, into any) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, yaml.Unmarshal(data, into), path)
}

// Run the promtool test cases in alerts_test.yaml.
func TestAlertsFire(t *testing.T) {
	var file struct {
		Tests []struct {
			Name   string `yaml:"name"`
			Series []struct {
				Series string `yaml:"series"`
				Values string `yaml:"values"`
			} `yaml:"input_series"`
			Checks []struct {
				At      time.Duration `yaml:"eval_time"`
				Samples []struct {
					Labels string `yaml:"labels"`
				} `yaml:"exp_samples"`
			} `yaml:"promql_expr_test"`
		} `yaml:"tests"`
	}
	readYAML(t, packagingDir+"prometheus/alerts_test.yaml", &file)
	all, fired := loadAlertRules(t), map[string]bool{}
	for _, c := range file.Tests {
		t.Run(c.Name, func(t *testing.T) {
			var given testSeriesStore
			for _, s := range c.Series {
				given.addSeries(t, s.Series+" "+s.Values)
			}
			engine := promql.NewEngine(promql.EngineOpts{MaxSamples: 1e6, Timeout: time.Minute, Parser: promqlParser})
			for _, check := range c.Checks {
				want := []string{}
				for _, s := range check.Samples {
					want = append(want, strings.Split(s.Labels, `"`)[1])
				}
				got := []string{}
				for _, r := range all {
					if doesAlertFire(t, engine, given, r, check.At) {
						got = append(got, r.Alert)
						fired[r.Alert] = true
					}
				}
				assert.ElementsMatch(t, want, got)
			}
		})
	}
	for _, r := range all {
		assert.True(t, fired[r.Alert], "no test shows that %s can fire", r.Alert)
	}
}

// doesAlertFire reports whether the rule has matched the same labels for its required duration.
func doesAlertFire(t *testing.T, engine *promql.Engine, given testSeriesStore, r alertRule, at time.Duration) bool {
	t.Helper()
	var lasting map[uint64]bool
	for when := at - r.For; when <= at; when += time.Minute {
		query, err := engine.NewInstantQuery(t.Context(), given, nil, r.Expr, time.Unix(0, 0).Add(when))
		require.NoError(t, err, r.Alert)
		vector, err := query.Exec(t.Context()).Vector()
		require.NoError(t, err, r.Alert)
		now := map[uint64]bool{}
		for _, s := range vector {
			if hash := s.Metric.Hash(); lasting == nil || lasting[hash] {
				now[hash] = true
			}
		}
		query.Close()
		lasting = now
	}
	return len(lasting) > 0
}

// documentedMetricLabels returns the labels of each metric, read from the generated table in
// docs/reference/metrics.md.
func documentedMetricLabels(t *testing.T) map[string][]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	require.NoError(t, err)
	found := map[string][]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `(lockstep_\\w+)` \\| (\\w+) \\| ([^|]*) \\|").FindAllStringSubmatch(string(page), -1) {
		names := strings.FieldsFunc(m[3], func(r rune) bool { return strings.ContainsRune("`, ", r) })
		if m[2] != "histogram" {
			found[m[1]] = names
			continue
		}
		found[m[1]+"_bucket"], found[m[1]+"_sum"], found[m[1]+"_count"] = append(names, "le"), names, names
	}
	require.Greater(t, len(found), 30, "the test looks at the wrong place")
	return found
}

// usual holds the labels added by Prometheus and the non-Lockstep metrics.
var (
	// standardLabels are added by Prometheus. externalMetricPattern matches non-Lockstep metrics.
	standardLabels        = []string{labels.MetricName, "job", "instance"}
	externalMetricPattern = regexp.MustCompile(`^(up|process_\w+|go_\w+)$`)
)

func TestExpressionsUseExistingMetricsAndLabels(t *testing.T) {
	expressions := map[string]string{}
	for _, r := range loadAlertRules(t) {
		expressions[r.Alert] = r.Expr
	}
	data, err := os.ReadFile(packagingDir + "grafana/dashboard.json")
	require.NoError(t, err)
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	require.NoError(t, json.Unmarshal(data, &dashboard))
	for _, p := range dashboard.Panels {
		for i, target := range p.Targets {
			expressions[fmt.Sprintf("panel %s %d", p.Title, i+1)] = strings.ReplaceAll(target.Expr, "$__rate_interval", "1m")
		}
	}
	require.Greater(t, len(expressions), 50, "the test looks at the wrong place")
	known := documentedMetricLabels(t)
	for _, name := range slices.Sorted(maps.Keys(expressions)) {
		t.Run(name, func(t *testing.T) {
			expr, err := promqlParser.ParseExpr(expressions[name])
			require.NoError(t, err)
			var has, grouped []string
			parser.Inspect(expr, func(node parser.Node, _ []parser.Node) error {
				switch n := node.(type) {
				case *parser.VectorSelector:
					if externalMetricPattern.MatchString(n.Name) {
						break
					}
					assert.Contains(t, known, n.Name)
					has = append(has, known[n.Name]...)
					for _, m := range n.LabelMatchers {
						assert.Contains(t, append(known[n.Name], standardLabels...), m.Name)
					}
				case *parser.AggregateExpr:
					grouped = append(grouped, n.Grouping...)
				}
				return nil
			})
			assert.Subset(t, append(has, standardLabels...), grouped)
		})
	}
}
