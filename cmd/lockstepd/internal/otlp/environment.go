package otlp

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// envLookup looks up an environment variable. Its methods handle the variables that the SDK does not
// read or silently ignores.
type envLookup func(name string) string

func (e envLookup) normalizedValue(name string) string {
	return strings.ToLower(strings.TrimSpace(e(name)))
}

// exporterVariableName returns the variable that sets an exporter option, preferring the trace-specific form.
func (e envLookup) exporterVariableName(option string) string {
	if name := "OTEL_EXPORTER_OTLP_TRACES_" + option; e.normalizedValue(name) != "" {
		return name
	}
	return "OTEL_EXPORTER_OTLP_" + option
}

func (e envLookup) isSDKDisabled() bool { return e.normalizedValue("OTEL_SDK_DISABLED") == "true" }

// exporterProtocol returns the exporter protocol, or "" if tracing is disabled.
func (e envLookup) exporterProtocol() (string, error) {
	exporter, endpoint := e.normalizedValue("OTEL_TRACES_EXPORTER"), e.normalizedValue(e.exporterVariableName("ENDPOINT"))
	protocol := cmp.Or(e.normalizedValue(e.exporterVariableName("PROTOCOL")), "http/protobuf")
	switch {
	case e.isSDKDisabled() || exporter == "none" || exporter == "" && endpoint == "":
		return "", nil
	case exporter != "" && exporter != "otlp":
		return "", fmt.Errorf("OTEL_TRACES_EXPORTER is %q: use otlp or none", exporter)
	case !slices.Contains([]string{"http/protobuf", "http/json", "grpc"}, protocol):
		return "", fmt.Errorf("%s is %q: use http/protobuf, http/json or grpc", e.exporterVariableName("PROTOCOL"), protocol)
	case endpoint == "":
		return protocol, nil
	}
	switch u, err := url.Parse(endpoint); { // errors omit the URL, since it may contain a password
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return "", fmt.Errorf("%s must be a URL such as http://collector:4318", e.exporterVariableName("ENDPOINT"))
	case u.User != nil:
		return "", fmt.Errorf("%s contains credentials: move them to OTEL_EXPORTER_OTLP_HEADERS", e.exporterVariableName("ENDPOINT"))
	}
	return protocol, nil
}

func (e envLookup) ignoredVariableWarnings() (all []string) {
	if e.isSDKDisabled() {
		return nil
	}
	for _, v := range []struct{ name, advice string }{
		{"OTEL_METRICS_EXPORTER", "scrape /metrics at admin.listen instead"},
		{"OTEL_LOGS_EXPORTER", "lockstepd logs to standard error"},
		{"OTEL_CONFIG_FILE", "use the other OTEL_ variables instead"},
		{"OTEL_EXPERIMENTAL_CONFIG_FILE", "use the other OTEL_ variables instead"},
	} {
		if value := e.normalizedValue(v.name); value != "" && value != "none" {
			all = append(all, v.name+": "+v.advice)
		}
	}
	if value := e.normalizedValue("OTEL_PROPAGATORS"); value != "" && !strings.Contains(value, "tracecontext") {
		all = append(all, "OTEL_PROPAGATORS: lockstepd only supports the traceparent header")
	}
	for _, option := range []string{"SCHEDULE_DELAY", "EXPORT_TIMEOUT", "MAX_QUEUE_SIZE", "MAX_EXPORT_BATCH_SIZE"} {
		name := "OTEL_BSP_" + option
		if _, err := strconv.Atoi(e(name)); err != nil && e(name) != "" {
			all = append(all, name+": it must be a number without a unit")
		}
	}
	return all
}
