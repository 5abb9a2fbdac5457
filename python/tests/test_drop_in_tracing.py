"""Runs a program with OpenTelemetry's instrumentation for aiokafka, on the original and on the drop-in module."""

import json
import subprocess
import sys
from typing import Any

import ottla

PROGRAM = """
import asyncio, json, sys
import aiokafka, ottla.compat, ottla.compat.aiokafka
from opentelemetry.instrumentation.aiokafka import AIOKafkaInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

exporter, provider, instrumentor = InMemorySpanExporter(), TracerProvider(), AIOKafkaInstrumentor()
provider.add_span_processor(SimpleSpanProcessor(exporter))

async def traffic(library):
    exporter.clear()
    shared = dict(bootstrap_servers=sys.argv[1], client_id="shop")
    async with library.AIOKafkaProducer(**shared) as producer, library.AIOKafkaConsumer("t", **shared) as consumer:
        await consumer.position(aiokafka.TopicPartition("t", 0))
        for _ in range(3):
            await producer.send_and_wait("t", b"v", b"k")
        await consumer.getone()
        await anext(aiter(consumer))
        await consumer.getmany(timeout_ms=30_000)
    spans = exporter.get_finished_spans()
    sent = {it.context.span_id for it in spans if it.name == "t send"}
    described = [(it.name, sorted(it.attributes), it.parent is not None and it.parent.span_id in sent) for it in spans]
    print(json.dumps([type(consumer).__module__.split(".")[0], described]))

instrumentor.instrument(tracer_provider=provider)
asyncio.run(traffic(aiokafka))
asyncio.run(traffic(ottla.compat.aiokafka))
ottla.compat.install("aiokafka")
asyncio.run(traffic(aiokafka))
instrumentor.uninstrument()
asyncio.run(traffic(aiokafka))
instrumentor.instrument(tracer_provider=provider)
asyncio.run(traffic(aiokafka))
"""


def test_spans_are_the_same_in_either_order() -> None:
    with ottla.Broker(topics=["t"]) as kafka:
        output = subprocess.run([sys.executable, "-c", PROGRAM, kafka.bootstrap], stdout=subprocess.PIPE, check=True, timeout=90).stdout
    runs: list[Any] = [json.loads(it) for it in output.splitlines()]
    original, imported, instrumented_first, uninstrumented, installed_first = runs
    library, spans = original
    assert library == "aiokafka" and sum(continues_trace for _, _, continues_trace in spans) == 3
    assert imported == instrumented_first == installed_first == ["ottla", spans]
    assert uninstrumented == ["ottla", []]
