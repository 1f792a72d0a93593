package lockstep.client;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.metrics.DoubleHistogram;
import io.opentelemetry.api.metrics.LongCounter;
import io.opentelemetry.api.metrics.Meter;
import io.opentelemetry.api.metrics.MeterProvider;
import io.opentelemetry.api.metrics.ObservableLongUpDownCounter;
import java.nio.charset.StandardCharsets;
import java.util.EnumSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import java.util.regex.Pattern;

/** Records metrics with the application's meter provider. */
final class OpenTelemetryMetrics implements Metrics {
    private final class NamespaceInstruments implements Namespace {
        final Attributes attributes;
        final Attributes acquired;

        NamespaceInstruments(String namespace) {
            attributes = Attributes.of(NAMESPACE, namespace);
            acquired = Attributes.of(NAMESPACE, namespace, OUTCOME, "acquired");
        }

        Attributes with(AttributeKey<String> key, String value) {
            return attributes.toBuilder().put(key, value).build();
        }

        @Override
        public void recordHold(long held) {
            recordSafely(() -> holds.record(toSeconds(held), attributes));
        }

        @Override
        public void recordLoss() {
            recordSafely(() -> losses.add(1, attributes));
        }
    }

    private static final int MAX_NAMESPACES = 50;
    private static final int MAX_PATH_BYTES = 512;
    private static final Pattern PATH = Pattern.compile("(/(?!\\.\\.?(/|\\z))[^/\\p{Cc}]+){1,32}");
    private static final List<Double> BUCKETS =
            List.of(0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0, 3600.0);
    private static final AttributeKey<String> NAMESPACE = AttributeKey.stringKey("lockstep.namespace");
    private static final AttributeKey<String> OUTCOME = AttributeKey.stringKey("lockstep.outcome");
    private static final AttributeKey<String> REASON = AttributeKey.stringKey("lockstep.reason");
    private static final AttributeKey<String> STATE = AttributeKey.stringKey("lockstep.state");

    private final Meter meter;
    private final DoubleHistogram waits;
    private final DoubleHistogram holds;
    private final LongCounter failures;
    private final LongCounter losses;
    private final Map<String, NamespaceInstruments> namespaces = new ConcurrentHashMap<>();
    private final NamespaceInstruments otherNamespaces = new NamespaceInstruments("other");
    private final AtomicBoolean hasWarned = new AtomicBoolean();

    private OpenTelemetryMetrics(Meter meter) {
        this.meter = meter;
        waits = newHistogram(meter, "lockstep.client.wait.duration", "The time until a lock call is granted or fails");
        holds = newHistogram(meter, "lockstep.client.hold.duration", "The time from a grant until the application releases it");
        failures = meter.counterBuilder("lockstep.client.acquire.failures").setUnit("{call}")
                .setDescription("Lock calls that failed").build();
        losses = meter.counterBuilder("lockstep.client.losses").setUnit("{grant}")
                .setDescription("Grants that were lost or revoked before their release").build();
    }

    /** The factory makes an instance for each client. It returns null if there is no meter provider, or that has no readers. */
    static Supplier<Metrics> factory(OpenTelemetry openTelemetry) {
        Meter meter = openTelemetry.getMeter("lockstep-client");
        return () -> meter.equals(MeterProvider.noop().get("lockstep-client")) ? null : new OpenTelemetryMetrics(meter);
    }

    @Override
    public Namespace recordAcquired(String path, long waited) {
        NamespaceInstruments namespace = findNamespace(path);
        recordSafely(() -> waits.record(toSeconds(waited), namespace.acquired));
        return namespace;
    }

    @Override
    public void recordFailed(String path, long waited, Exception error) {
        // The call may have failed before the server validated its path.
        NamespaceInstruments namespace = error instanceof InvalidRequestException || !isValid(path) ? otherNamespaces : findNamespace(path);
        recordSafely(() -> waits.record(toSeconds(waited), namespace.with(OUTCOME, "failed")));
        recordSafely(() -> failures.add(1, namespace.with(REASON, classify(error))));
    }

    /** The SDK adds up the callbacks of all clients. */
    @Override
    public Runnable observeState(Supplier<ConnectionState> state) {
        ObservableLongUpDownCounter counter = meter.upDownCounterBuilder("lockstep.client.connection.state").setUnit("{client}")
                .setDescription("The number of open clients in each state").buildWithCallback(measurement -> {
                    ConnectionState current = state.get();
                    for (var each : EnumSet.complementOf(EnumSet.of(ConnectionState.CLOSED))) {
                        measurement.record(each == current ? 1 : 0, Attributes.of(STATE, each.name().toLowerCase(Locale.ROOT)));
                    }
                });
        return counter::close;
    }

    /** An exception from the meter provider would otherwise leave the caller without the grant that it must close. */
    private void recordSafely(Runnable measurement) {
        try {
            measurement.run();
        } catch (RuntimeException | LinkageError error) {
            if (!hasWarned.getAndSet(true)) {
                Log.warnNow("the meter provider failed, so the client's metrics are incomplete", error);
            }
        }
    }

    private NamespaceInstruments findNamespace(String path) {
        int end = path.indexOf('/', 1);
        String name = end < 0 ? path : path.substring(0, end);
        NamespaceInstruments known = namespaces.get(name);
        if (known != null) {
            return known;
        }
        synchronized (namespaces) {
            if (namespaces.size() < MAX_NAMESPACES) {
                namespaces.putIfAbsent(name, new NamespaceInstruments(name));
            }
            return namespaces.getOrDefault(name, otherNamespaces);
        }
    }

    private static boolean isValid(String path) {
        return path.getBytes(StandardCharsets.UTF_8).length <= MAX_PATH_BYTES && PATH.matcher(path).matches();
    }

    private static String classify(Exception error) {
        return switch (error) {
            case InterruptedException _ -> "canceled";
            case DeadlockException _ -> "deadlock";
            case NotAcquiredException rejected -> rejected.reason().equals("held") ? "held" : "timed_out";
            case UnavailableException _ -> "unavailable";
            case DeniedException _ -> "denied";
            case ExhaustedException _ -> "exhausted";
            default -> "other";
        };
    }

    private static DoubleHistogram newHistogram(Meter meter, String name, String description) {
        return meter.histogramBuilder(name).setUnit("s").setDescription(description).setExplicitBucketBoundariesAdvice(BUCKETS).build();
    }

    private static double toSeconds(long nanos) {
        return (double) nanos / Clock.SECOND;
    }
}
