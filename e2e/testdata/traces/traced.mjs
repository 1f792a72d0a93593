// Usage: traced.mjs lock|lease PATH LINK. Takes a lock in a new trace, and prints the ID of that trace.

import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { BatchSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { Client } from "lockstep-client";

const [how, path, link] = process.argv.slice(2);
const provider = new TracerProvider({ spanProcessors: [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());

trace.getTracer("test").startActiveSpan("job", async (job) => {
  const client = new Client();
  if (how === "lease") await client.adopt((await client.acquireLease(path, { ttlMs: 30_000, waitMs: Infinity, link })).secret, () => {});
  else await client.lock(path, { link }, () => {});
  job.end();
  console.log("trace", job.spanContext().traceId);
  await provider.shutdown();
});
