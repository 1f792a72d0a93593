// Package otlp exports the spans of a node as the standard OTEL_ variables say. No variable and no collector can stop the node.
package otlp

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/go-logr/logr/funcr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"lockstep/internal/ratelimit"
)

// flushTimeout is how long a node that stops waits for the collector.
const flushTimeout = 2 * time.Second

// Node describes the origin of the spans.
type Node struct{ Name, Cluster, Version string }

// Start returns a provider that exports in the background, and drops spans if the collector does not keep up. The provider is nil
// if the environment asks for no traces, or for something impossible, which Start logs. stop sends the remaining spans.
func Start(node Node, logger *slog.Logger) (provider trace.TracerProvider, stop func()) {
	exporter, err := newExporter(logger)
	if err != nil {
		logger.Error("this node exports no traces", "reason", err)
	}
	if err != nil || exporter == nil {
		return nil, func() {}
	}
	// An error leaves out the invalid attributes, and the provider reports it.
	origin, _ := resource.New(context.Background(), resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", "lockstepd"), attribute.String("service.version", node.Version),
		attribute.String("service.instance.id", node.Name), attribute.String("lockstep.cluster", node.Cluster),
	), resource.WithFromEnv())
	p := sdk.NewTracerProvider(sdk.WithBatcher(exporter), sdk.WithResource(origin))
	logger.Info("exporting traces over OTLP")
	return p, func() {
		ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
		defer cancel()
		if err := p.Shutdown(ctx); err != nil {
			logger.Warn("the last spans did not reach the collector", "reason", err)
		}
	}
}

// newExporter returns nil if traces are off.
func newExporter(logger *slog.Logger) (sdk.SpanExporter, error) {
	env := environment(os.Getenv)
	for _, why := range env.ignored() {
		logger.Warn("ignoring a variable", "reason", why)
	}
	protocol, err := env.protocol()
	if protocol == "" {
		return nil, err
	}
	logProblems(logger)
	if protocol == "grpc" {
		return otlptracegrpc.New(context.Background())
	}
	return otlptracehttp.New(context.Background())
}

// logProblems sends the SDK's errors and warnings to the node's log: the first few, and then one a minute.
func logProblems(logger *slog.Logger) {
	var lines ratelimit.TokenBucket
	warn := func(reason string) {
		if lines.Allow(ratelimit.Limit{PerSecond: 1.0 / 60, Burst: 5}, 1, time.Now()) {
			logger.Warn("traces may be lost: check the collector and the OTEL_ variables", "reason", reason)
		}
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { warn(err.Error()) }))
	otel.SetLogger(funcr.New(func(_, line string) { warn(line) }, funcr.Options{Verbosity: 1}))
}
