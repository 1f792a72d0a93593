package report

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"lockstep/cmd/lockstepd/internal/metrics"
)

// A node reads its alerts from the rules that are shipped for Prometheus, so the two cannot differ. It evaluates the rules with the
// annotation "report", and understands only the forms of PromQL that they need.
var (
	gaugeForm    = regexp.MustCompile(`^(?:max by \([\w, ]+\) \()?(\w+)\)? (>|<|==) (\S+)$`)
	increaseForm = regexp.MustCompile(`^sum by \(job, instance\) \(increase\((\w+)\[(\w+)\]\)\) > (\S+)$`)
	p99Form      = regexp.MustCompile(`^histogram_quantile\(0\.99, sum by \([\w, ]+\) \(rate\((\w+)\[(\w+)\]\)\)\) > (\S+)$`)
	// clusterForm adds up a gauge over all nodes, which one node cannot do.
	clusterForm = regexp.MustCompile(`sum by \(job\) \(\w+\)`)
)

// alert is a rule with its state.
type alert struct {
	name  string
	after time.Duration
	// conditions are the parts of the rule's expression that "or" joins.
	conditions []condition
	// since says for each set of labels since when a condition has held.
	since map[string]time.Time
	// reported is when the last report that names the alert was due.
	reported time.Time
}

// condition returns the labels of the series for which it holds. It must see the samples of each evaluation.
type condition func(samples []metrics.Sample, now time.Time) (labels []string)

// fires evaluates the alert.
func (a *alert) fires(samples []metrics.Sample, now time.Time) (firing bool) {
	before := a.since
	a.since = map[string]time.Time{}
	for _, holds := range a.conditions {
		for _, labels := range holds(samples, now) {
			since, pending := before[labels]
			if !pending {
				since = now
			}
			a.since[labels] = since
			firing = firing || now.Sub(since) >= a.after
		}
	}
	return firing
}

// needsReport reports whether a series has begun to fire since the last report, and savePause has passed.
func (a *alert) needsReport(now time.Time) bool {
	for _, since := range a.since {
		if began := since.Add(a.after); began.After(a.reported) && !began.After(now) {
			return now.Sub(a.reported) >= savePause
		}
	}
	return false
}

// parseAlerts returns the alerts of a rule file that a node evaluates.
func parseAlerts(rules string) (alerts []*alert, err error) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr string
				For         time.Duration
				Annotations struct{ Report string }
			}
		}
	}
	if err := yaml.Unmarshal([]byte(rules), &file); err != nil {
		return nil, fmt.Errorf("alert rules: %w", err)
	}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			if rule.Annotations.Report == "" {
				continue
			}
			conditions, err := parseExpression(rule.Expr)
			if err != nil {
				return nil, fmt.Errorf("alert %s: %w", rule.Alert, err)
			}
			alerts = append(alerts, &alert{name: rule.Alert, after: rule.For, conditions: conditions})
		}
	}
	return alerts, nil
}

func parseExpression(text string) (conditions []condition, err error) {
	for i, part := range strings.Split(strings.TrimSpace(text), "\nor ") {
		if i > 0 && clusterForm.MatchString(part) {
			continue
		}
		c, err := parseCondition(part)
		if err != nil {
			return nil, err
		}
		conditions = append(conditions, c)
	}
	return conditions, nil
}

func parseCondition(text string) (condition, error) {
	limit, err := strconv.ParseFloat(text[strings.LastIndexByte(text, ' ')+1:], 64)
	if err != nil {
		return nil, fmt.Errorf("%q does not end in a number", text)
	}
	if m := gaugeForm.FindStringSubmatch(text); m != nil {
		return compareGauge(m[1], m[2], limit), nil
	}
	if m := increaseForm.FindStringSubmatch(text); m != nil {
		window, err := time.ParseDuration(m[2])
		return increaseAbove(m[1], window, limit), err
	}
	if m := p99Form.FindStringSubmatch(text); m != nil {
		window, err := time.ParseDuration(m[2])
		return p99Above(m[1], window, limit), err
	}
	return nil, fmt.Errorf("a node cannot evaluate %q", text)
}

func compareGauge(name, operator string, limit float64) condition {
	order := map[string]int{"<": -1, "==": 0, ">": 1}[operator]
	return func(samples []metrics.Sample, _ time.Time) (labels []string) {
		for _, s := range samples {
			if s.Name == name && cmp.Compare(s.Value, limit) == order {
				labels = append(labels, s.Labels)
			}
		}
		return labels
	}
}

func increaseAbove(name string, window time.Duration, limit float64) condition {
	total := counter{name: name, window: window}
	return func(samples []metrics.Sample, now time.Time) []string {
		return withoutLabels(total.increase(samples, now) > limit)
	}
}

// p99Above needs a limit that is the bound of a bucket.
func p99Above(name string, window time.Duration, limit float64) condition {
	quick, all := counter{name: name, bound: limit, window: window}, counter{name: name, bound: math.Inf(1), window: window}
	return func(samples []metrics.Sample, now time.Time) []string {
		return withoutLabels(quick.increase(samples, now) < 0.99*all.increase(samples, now))
	}
}

func withoutLabels(holds bool) []string {
	if holds {
		return []string{""}
	}
	return nil
}

// counter remembers the recent sums of the series with a name and a bound.
type counter struct {
	name   string
	bound  float64
	window time.Duration
	recent []timed[float64]
	// base is the last sum before the window.
	base float64
}

// increase returns by how much the sum has risen during the window.
func (c *counter) increase(samples []metrics.Sample, now time.Time) float64 {
	var sum float64
	for _, s := range samples {
		if s.Name == c.name && s.Bound == c.bound {
			sum += s.Value
		}
	}
	for len(c.recent) > 0 && now.Sub(c.recent[0].at) >= c.window {
		c.base, c.recent = c.recent[0].value, c.recent[1:]
	}
	c.recent = append(c.recent, timed[float64]{now, sum})
	return sum - c.base
}
