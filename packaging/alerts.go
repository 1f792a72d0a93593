package packaging

import _ "embed" // for alertRules

//go:embed prometheus/alerts.yaml
var alertRules string

// AlertRules returns the alert rules for Prometheus, in YAML.
func AlertRules() string { return alertRules }
