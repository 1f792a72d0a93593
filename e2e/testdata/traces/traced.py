"""Usage: traced.py lock|async|lease PATH LINK. Takes a lock in a new trace, and prints the ID of that trace."""

import asyncio
import sys

import lockstep
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

how, path, link = sys.argv[1:]
provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
trace.set_tracer_provider(provider)


async def in_a_task():
    async with client.lock(path, link=link):
        pass


with lockstep.Client() as client, trace.get_tracer("test").start_as_current_span("job") as job:
    if how == "async":
        asyncio.run(in_a_task())
    elif how == "lease":
        client.adopt(client.acquire_lease(path, ttl=30, wait=None, link=link).secret).acquire().release()
    else:
        client.lock(path, link=link).acquire().release()
    print(f"trace {job.get_span_context().trace_id:032x}")
