// Usage: traced.mjs lock|lease PATH LINK. Takes a lock in a new trace, and prints the ID of that trace.

import { trace } from "@opentelemetry/api";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { BatchSpanProcessor, NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { Client } from "lockstep-client";

const [how, path, link] = process.argv.slice(2);
const provider = new NodeTracerProvider({ spanProcessors: [new BatchSpanProcessor(new OTLPTraceExporter())] });
provider.register();

trace.getTracer("test").startActiveSpan("job", async (job) => {
  const client = new Client();
  if (how === "lease") await client.adopt((await client.acquireLease(path, { ttlMs: 30_000, waitMs: Infinity, link })).secret, () => {});
  else await client.lock(path, { link }, () => {});
  job.end();
  console.log("trace", job.spanContext().traceId);
  await provider.shutdown();
});
