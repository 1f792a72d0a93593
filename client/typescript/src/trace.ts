// OpenTelemetry integration. It uses the global object shared by all copies of @opentelemetry/api v1, because an
// import would fail at run time or in bundlers when the package is not installed.

import type { ContextAPI, MeterProvider, Span, SpanKind, SpanStatusCode, TracerProvider } from "@opentelemetry/api";
import type { LockSpec } from "./protocol.js";

const OTEL_API_KEY = Symbol.for("opentelemetry.js.api.1");
const ACTIVE_SPAN_KEY = Symbol.for("OpenTelemetry Context Key SPAN");
const SPAN_KIND_CLIENT: SpanKind.CLIENT = 2;
const SPAN_STATUS_ERROR: SpanStatusCode.ERROR = 2;

type OtelGlobals = { [OTEL_API_KEY]?: { context?: Pick<ContextAPI, "active">; trace?: TracerProvider; metrics?: MeterProvider } };

export const otelGlobals = () => (globalThis as OtelGlobals)[OTEL_API_KEY];

/** Traces a lock request if the caller has an active span. `acquire` receives the spec with the trace context added. */
export function traceAcquire<T>(spec: LockSpec, acquire: (spec: LockSpec) => Promise<T>): Promise<T> {
  const api = otelGlobals();
  const context = api?.context?.active();
  const parent = context?.getValue(ACTIVE_SPAN_KEY) as Span | undefined;
  if (!parent) return acquire(spec);
  const options = { kind: SPAN_KIND_CLIENT, attributes: { "lockstep.path": spec.paths[0] } };
  const span = api?.trace?.getTracer("lockstep-client").startSpan("lockstep.acquire", options, context);
  return endSpanAfter(span, acquire({ ...spec, traceContext: encodeTraceContext(span ?? parent) }));
}

async function endSpanAfter<T>(span: Span | undefined, outcome: Promise<T>): Promise<T> {
  try {
    return await outcome;
  } catch (error) {
    span?.setStatus({ code: SPAN_STATUS_ERROR, message: (error as Error | null)?.name }); // the message may contain other clients' labels
    throw error;
  } finally {
    span?.end();
  }
}

function encodeTraceContext(span: Span): string | undefined {
  const { traceId, spanId, traceFlags } = span.spanContext();
  const hex = `${traceId}${spanId}0${traceFlags & 1}`;
  return /^[0-9a-f]{50}$/i.test(hex) ? Buffer.from(hex, "hex").toString("base64") : undefined;
}
