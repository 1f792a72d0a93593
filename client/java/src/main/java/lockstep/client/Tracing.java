package lockstep.client;

/** Traces lock requests. Only {@link OpenTelemetryTracing} refers to the optional OpenTelemetry API. */
interface Tracing {
    interface Traced<T> {
        /** {@code traceContext} is the field of a request frame, which is empty outside a trace. */
        T run(String traceContext) throws InterruptedException;
    }

    Tracing NONE = new Tracing() {
        @Override
        public <T> T trace(String path, Traced<T> request) throws InterruptedException {
            return request.run("");
        }
    };

    <T> T trace(String path, Traced<T> request) throws InterruptedException;
}
