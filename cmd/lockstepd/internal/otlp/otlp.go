// Package otlp exports traces as configured by the standard OTEL_ environment variables. Invalid
// settings and collector failures never stop the node.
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

// flushTimeout is how long to wait for the collector during shutdown.
const flushTimeout = 2 * time.Second

// NodeInfo identifies this node in exported spans.
type NodeInfo struct{ Name, Cluster, Version string }

// Start returns a provider that exports spans in the background, dropping them if the collector falls
// behind. The provider is nil if tracing is disabled or misconfigured. Configuration errors are
// logged. stop flushes the remaining spans.
func Start(node NodeInfo, logger *slog.Logger) (provider trace.TracerProvider, stop func()) {
	exporter, err := newExporter(logger)
	if err != nil {
		logger.Error("failed to set up tracing", "reason", err)
	}
	if err != nil || exporter == nil {
		return nil, func() {}
	}
	// Invalid attributes are skipped, and the provider reports the error.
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
			logger.Warn("failed to flush spans to the collector", "reason", err)
		}
	}
}

// newExporter creates the OTLP exporter selected by the environment. It returns nil if tracing is disabled.
func newExporter(logger *slog.Logger) (sdk.SpanExporter, error) {
	env := envLookup(os.Getenv)
	for _, reason := range env.ignoredVariableWarnings() {
		logger.Warn("ignoring environment variable", "reason", reason)
	}
	protocol, err := env.exporterProtocol()
	if protocol == "" {
		return nil, err
	}
	forwardSDKErrors(logger)
	if protocol == "grpc" {
		return otlptracegrpc.New(context.Background())
	}
	return otlptracehttp.New(context.Background())
}

// forwardSDKErrors forwards SDK errors and warnings to the node's log, limited to one per minute after an
// initial burst.
func forwardSDKErrors(logger *slog.Logger) {
	var limiter ratelimit.TokenBucket
	warn := func(reason string) {
		if limiter.Allow(ratelimit.Limit{PerSecond: 1.0 / 60, Burst: 5}, 1, time.Now()) {
			logger.Warn("traces may be lost: check the collector and the OTEL_ variables", "reason", reason)
		}
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { warn(err.Error()) }))
	otel.SetLogger(funcr.New(func(_, line string) { warn(line) }, funcr.Options{Verbosity: 1}))
}
