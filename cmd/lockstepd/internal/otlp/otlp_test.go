package otlp

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
)

// setOTELVariables replaces the OTEL_ variables. Their names are given without that prefix.
func setOTELVariables(t *testing.T, variables string) {
	t.Helper()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
	for v := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv("OTEL_"+name, value)
	}
}

func TestVariablesAreAppliedOrReported(t *testing.T) {
	const on = "EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:9 "
	for _, c := range []struct {
		variables string
		exports   bool
		log       string
	}{
		{"SERVICE_NAME=locks", false, "^$"},
		{on + "SDK_DISABLED=TRUE", false, "^$"},
		{on + "TRACES_EXPORTER=none", false, "^$"},
		{"TRACES_EXPORTER=otlp", true, "^.*exporting.*\n$"},
		{on + "EXPORTER_OTLP_PROTOCOL=http/json", true, "^.*exporting.*\n$"},
		{on + "TRACES_EXPORTER=zipkin", false, "use otlp or none"},
		{on + "EXPORTER_OTLP_TRACES_PROTOCOL=udp", false, "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"},
		{"EXPORTER_OTLP_ENDPOINT=collector:4318", false, "must be a URL"},
		{"EXPORTER_OTLP_TRACES_ENDPOINT=http://me:hunter2@127.0.0.1", false, "contains credentials"},
		{on + "EXPORTER_OTLP_HEADERS=hunter2", true, "HEADERS"},
		{on + "EXPORTER_OTLP_CERTIFICATE=/absent.pem", true, "absent.pem"},
		{on + "TRACES_SAMPLER=xray", true, "sampler"},
		{on + "RESOURCE_ATTRIBUTES=a", true, "resource"},
		{on + "BSP_SCHEDULE_DELAY=5s", true, "OTEL_BSP_SCHEDULE_DELAY"},
		{on + "BSP_MAX_QUEUE_SIZE=-1", true, "OTEL_BSP_MAX_QUEUE_SIZE"},
		{on + "PROPAGATORS=b3", true, "traceparent"},
		{"METRICS_EXPORTER=otlp", false, "/metrics"},
	} {
		t.Run(c.variables, func(t *testing.T) {
			setOTELVariables(t, c.variables)
			var log strings.Builder
			provider, stop := Start(NodeInfo{}, slog.New(slog.NewTextHandler(&log, nil)))
			stop()
			assert.Equal(t, c.exports, provider != nil)
			assert.Regexp(t, c.log, log.String())
			assert.NotContains(t, log.String(), "hunter2")
		})
	}
}

type fakeCollector struct {
	collector.UnimplementedTraceServiceServer
	requests chan string
}

func (c fakeCollector) Export(_ context.Context, m *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	c.requests <- m.String()
	return new(collector.ExportTraceServiceResponse), nil
}

func TestExportOverGRPC(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, r := grpc.NewServer(), fakeCollector{requests: make(chan string, 1)}
	collector.RegisterTraceServiceServer(server, r)
	go server.Serve(listener)
	defer server.Stop()
	setOTELVariables(t, "SERVICE_NAME=locks EXPORTER_OTLP_PROTOCOL=grpc EXPORTER_OTLP_ENDPOINT=http://"+listener.Addr().String())
	provider, stop := Start(NodeInfo{Name: "n7"}, slog.New(slog.DiscardHandler))
	_, span := provider.Tracer("test").Start(t.Context(), "last")
	span.End()
	stop()
	require.Len(t, r.requests, 1)
	assert.Regexp(t, `"n7".*"locks".*"last"`, <-r.requests)
}

func TestUnresponsiveCollectorDoesNotBlock(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	setOTELVariables(t, "BSP_EXPORT_TIMEOUT=3600000 EXPORTER_OTLP_TIMEOUT=3600000 EXPORTER_OTLP_ENDPOINT=http://"+listener.Addr().String())
	provider, stop := Start(NodeInfo{}, slog.New(slog.DiscardHandler))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 10_000 {
			_, span := provider.Tracer("test").Start(t.Context(), "span")
			span.End()
		}
		stop()
	}()
	select {
	case <-done:
	case <-time.After(30 * time.Second):
		t.Fatal("spans or the end of the node wait for the collector")
	}
}
