//go:build unix

package e2e

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"lockstep/e2e/harness"
)

// secretMarker is included in every test secret, value, label and link. It must never appear in a span.
const secretMarker = "confidential"

type spanCollector struct {
	url string
	// firstSpans stores the first span for each trace ID and name.
	firstSpans sync.Map
}

func startSpanCollector(t *testing.T) *spanCollector {
	t.Helper()
	c := new(spanCollector)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the test has killed the sender
		}
		var data otlp.TracesData
		assert.Equal(t, "/v1/traces", r.URL.Path)
		assert.NoError(t, proto.Unmarshal(body, &data))
		for _, resource := range data.GetResourceSpans() {
			for _, scope := range resource.GetScopeSpans() {
				assert.NotContains(t, scope.String(), secretMarker)
				for _, span := range scope.GetSpans() {
					name := strings.TrimSuffix(span.GetName(), "_lease")
					c.firstSpans.LoadOrStore(hex.EncodeToString(span.GetTraceId())+name, span)
				}
			}
		}
	}))
	t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

// waitForSpan waits for a span with the given trace ID and name. The name of a request also matches the span
// for the corresponding lease request.
func (c *spanCollector) waitForSpan(t *testing.T, traceID, name string) (span *otlp.Span) {
	t.Helper()
	harness.Eventually(t, "the span "+name, func() bool {
		found, _ := c.firstSpans.Load(traceID + name)
		span, _ = found.(*otlp.Span)
		return span != nil
	})
	return span
}

// configureNodeExport configures the nodes to export spans at the given interval, in milliseconds.
func (c *spanCollector) configureNodeExport(cluster *harness.Cluster, interval string) {
	for _, n := range cluster.Nodes {
		n.CommandPrefix = []string{"/usr/bin/env", "OTEL_EXPORTER_OTLP_ENDPOINT=" + c.url, "OTEL_BSP_SCHEDULE_DELAY=" + interval}
	}
}

func spanAttribute(span *otlp.Span, key string) string {
	for _, a := range span.GetAttributes() {
		if a.GetKey() == key {
			return a.GetValue().GetStringValue()
		}
	}
	return ""
}
