package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"lockstep/api/lockpath"
)

const (
	// maxMetricNamespaces limits the cardinality for applications that put IDs in the first segment of their paths.
	maxMetricNamespaces = 50
	overflowNamespace   = "other"
)

// clientMetrics records the metrics in docs/clients/metrics.md. It is nil if the client has no meter provider.
type clientMetrics struct {
	clock                      clockwork.Clock
	waitDuration, holdDuration metric.Float64Histogram
	failures, losses           metric.Int64Counter
	states                     metric.Int64ObservableUpDownCounter
	stateCallback              metric.Registration

	// mu may be acquired while Session.mu is held.
	mu         sync.Mutex
	namespaces map[string]*namespaceAttributes
}

// namespaceAttributes caches a namespace's attribute sets, which are expensive to build.
type namespaceAttributes struct {
	namespace               attribute.KeyValue
	plain, acquired, failed metric.MeasurementOption
}

func newClientMetrics(provider metric.MeterProvider, c *Client) (*clientMetrics, error) {
	meter := provider.Meter("lockstep-client")
	m := &clientMetrics{clock: c.home.clock(), namespaces: map[string]*namespaceAttributes{}}
	buckets := metric.WithExplicitBucketBoundaries(
		0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800, 3600)
	var errs [5]error
	m.waitDuration, errs[0] = meter.Float64Histogram("lockstep.client.wait.duration", metric.WithUnit("s"), buckets,
		metric.WithDescription("The time until a lock call is granted or fails"))
	m.holdDuration, errs[1] = meter.Float64Histogram("lockstep.client.hold.duration", metric.WithUnit("s"), buckets,
		metric.WithDescription("The time from a grant until the application releases it"))
	m.failures, errs[2] = meter.Int64Counter("lockstep.client.acquire.failures", metric.WithUnit("{call}"),
		metric.WithDescription("Lock calls that failed"))
	m.losses, errs[3] = meter.Int64Counter("lockstep.client.losses", metric.WithUnit("{grant}"),
		metric.WithDescription("Grants that were lost or revoked before their release"))
	m.states, errs[4] = meter.Int64ObservableUpDownCounter("lockstep.client.connection.state", metric.WithUnit("{client}"),
		metric.WithDescription("The number of open clients in each state"))
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	var err error
	m.stateCallback, err = meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		m.observeState(o, c.ConnectionState())
		return nil
	}, m.states)
	return m, err
}

// observeState also reports the other states, so that an alert sees 0 instead of a missing series.
func (m *clientMetrics) observeState(o metric.Observer, current ConnectionState) {
	for _, state := range []ConnectionState{StateConnecting, StateConnected, StateDisconnected} {
		var count int64
		if state == current {
			count = 1
		}
		o.ObserveInt64(m.states, count, metric.WithAttributes(attribute.String("lockstep.state", state.String())))
	}
}

func (m *clientMetrics) close() {
	if m != nil {
		_ = m.stateCallback.Unregister() // if it fails, the callback only reports zeros
	}
}

func (m *clientMetrics) attributesFor(namespace string) *namespaceAttributes {
	m.mu.Lock()
	defer m.mu.Unlock()
	named := len(m.namespaces)
	if m.namespaces[overflowNamespace] != nil {
		named--
	}
	if m.namespaces[namespace] == nil && named >= maxMetricNamespaces {
		namespace = overflowNamespace
	}
	if m.namespaces[namespace] == nil {
		label := attribute.String("lockstep.namespace", strings.Clone(namespace))
		m.namespaces[label.Value.AsString()] = &namespaceAttributes{
			namespace: label, plain: metric.WithAttributes(label),
			acquired: metric.WithAttributes(label, attribute.String("lockstep.outcome", "acquired")),
			failed:   metric.WithAttributes(label, attribute.String("lockstep.outcome", "failed")),
		}
	}
	return m.namespaces[namespace]
}

// callMetrics records the metrics of one lock call. It is nil if the call is not recorded.
type callMetrics struct {
	*clientMetrics
	path      string
	startedAt time.Time
}

func (m *clientMetrics) startCall(path string) *callMetrics {
	if m == nil {
		return nil
	}
	return &callMetrics{clientMetrics: m, path: path, startedAt: m.clock.Now()}
}

// endWait records the call's result, and starts timing the hold if it has grants.
func (c *callMetrics) endWait(ctx context.Context, grants []*Grant, err error) {
	if c == nil {
		return
	}
	now, namespace := c.clock.Now(), lockpath.Namespace(c.path)
	// A call can fail for another reason before the server has validated its path.
	if e, ok := errors.AsType[*Error](err); ok && (errors.Is(e, ErrInvalid) && e.Reason == "" || lockpath.Validate(c.path) != nil) {
		namespace = overflowNamespace
	}
	attributes := c.attributesFor(namespace)
	if err != nil {
		c.waitDuration.Record(ctx, now.Sub(c.startedAt).Seconds(), attributes.failed)
		c.failures.Add(ctx, 1, metric.WithAttributes(attributes.namespace, attribute.String("lockstep.reason", failureReason(err))))
		return
	}
	c.waitDuration.Record(ctx, now.Sub(c.startedAt).Seconds(), attributes.acquired)
	hold := &holdMetrics{clientMetrics: c.clientMetrics, attributes: attributes.plain, grantedAt: now, heldCount: len(grants)}
	s := grants[0].session
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range grants {
		g.holdMetrics = hold
		if g.grantRecord.endCause != nil {
			hold.recordLossLocked(g.grantRecord.endCause)
		}
	}
}

func failureReason(err error) string {
	switch {
	case errors.Is(err, ReasonDeadlock):
		return "deadlock"
	case errors.Is(err, context.Canceled):
		return "canceled"
	case errors.Is(err, ErrHeld):
		return "held"
	case errors.Is(err, ErrTimeout):
		return "timed_out"
	case errors.Is(err, ErrNotPermitted):
		return "denied"
	case errors.Is(err, ReasonLimit):
		return "exhausted"
	case errors.Is(err, ReasonClosed):
		return "other"
	case errors.Is(err, ErrUnavailable), errors.Is(err, ErrOutcomeUnknown):
		return "unavailable"
	}
	return "other"
}

// holdMetrics is shared by the grants of one call, and may be nil. Guarded by Session.mu.
type holdMetrics struct {
	*clientMetrics
	attributes metric.MeasurementOption
	grantedAt  time.Time
	heldCount  int
	isLost     bool
}

func (h *holdMetrics) recordLossLocked(cause error) {
	if h == nil || h.isLost || errors.Is(cause, ReasonReleased) || errors.Is(cause, ReasonClosed) {
		return
	}
	h.isLost = true
	h.losses.Add(context.Background(), 1, h.attributes)
}

func (h *holdMetrics) recordReleaseLocked() {
	if h == nil {
		return
	}
	h.heldCount--
	if h.heldCount == 0 {
		h.holdDuration.Record(context.Background(), h.clock.Since(h.grantedAt).Seconds(), h.attributes)
	}
}
