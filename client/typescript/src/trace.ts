// Takes part in the program's OpenTelemetry traces. All copies of version 1 of @opentelemetry/api share one global object, and this
// file uses it, too. An import would fail where the package is missing, and so would bundlers.

import type { ContextAPI, Span, SpanKind, SpanStatusCode, TracerProvider } from "@opentelemetry/api";
import type { Terms } from "./protocol.js";

const API = Symbol.for("opentelemetry.js.api.1");
const ACTIVE_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const CLIENT: SpanKind.CLIENT = 2;
const ERROR: SpanStatusCode.ERROR = 2;

type Globals = { [API]?: { context?: Pick<ContextAPI, "active">; trace?: TracerProvider } };

/** Records a request for locks if the caller has a span. `acquire` gets the terms with the header for the service. */
export function traceAcquire<T>(terms: Terms, acquire: (terms: Terms) => Promise<T>): Promise<T> {
  const api = (globalThis as Globals)[API];
  const context = api?.context?.active();
  const parent = context?.getValue(ACTIVE_SPAN) as Span | undefined;
  if (!parent) return acquire(terms);
  const options = { kind: CLIENT, attributes: { "lockstep.path": terms.paths[0] } };
  const span = api?.trace?.getTracer("lockstep-client").startSpan("lockstep.acquire", options, context);
  return endAfter(span, acquire({ ...terms, traceparent: traceparentOf(span ?? parent) }));
}

async function endAfter<T>(span: Span | undefined, outcome: Promise<T>): Promise<T> {
  try {
    return await outcome;
  } catch (error) {
    span?.setStatus({ code: ERROR, message: (error as Error | null)?.name }); // its message may quote the labels of others
    throw error;
  } finally {
    span?.end();
  }
}

function traceparentOf(span: Span): string | undefined {
  const { traceId, spanId, traceFlags } = span.spanContext();
  const header = `00-${traceId}-${spanId}-0${traceFlags & 1}`.toLowerCase();
  return /^[0-9a-f-]{55}$/.test(header) ? header : undefined;
}
