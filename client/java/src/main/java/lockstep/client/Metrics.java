package lockstep.client;

import java.util.function.Supplier;

/** Records the metrics in docs/clients/metrics.md. Only {@link OpenTelemetryMetrics} refers to the optional OpenTelemetry API. */
interface Metrics {
    /** The instruments of one namespace. Durations are in nanoseconds. It is thread-safe. */
    interface Namespace {
        void recordHold(long held);

        void recordLoss();
    }

    /** Records a granted call, and returns the instruments for its grant. It is thread-safe. */
    Namespace recordAcquired(String path, long waited);

    /** It is thread-safe. */
    void recordFailed(String path, long waited, Exception error);

    /** Reports the client's connection state until the result is run. */
    Runnable observeState(Supplier<ConnectionState> state);
}
