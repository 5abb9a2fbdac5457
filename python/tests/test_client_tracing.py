"""The client's spans, as the OpenTelemetry SDK receives them."""

import asyncio
import subprocess
import sys
from typing import Any

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import ottla

pytestmark = pytest.mark.kafka(topics={"t": 1, "small": {"settings": {"max.message.bytes": 300}}})


def sdk() -> tuple[TracerProvider, InMemorySpanExporter]:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return provider, exporter


def with_threads(kafka: ottla.Broker, provider: Any, handle: Any) -> None:
    with ottla.Producer(kafka, tracing=provider) as producer, provider.get_tracer("shop").start_as_current_span("request"):
        producer.send("t", "paid", key="7", headers={"traceparent": "stale", "source": "shop"})
    with ottla.Consumer(kafka, group="g", topics=["t"], tracing=provider) as consumer:
        consumer.process(lambda _: handle(consumer))


async def with_asyncio(kafka: ottla.Broker, provider: Any, handle: Any) -> None:
    async with ottla.aio.Producer(kafka, tracing=provider) as producer:
        with provider.get_tracer("shop").start_as_current_span("request"):
            await producer.send("t", "paid", key="7", headers={"traceparent": "stale", "source": "shop"})
    async with ottla.aio.Consumer(kafka, group="g", topics=["t"], tracing=provider) as consumer:
        await consumer.process(lambda _: asyncio.to_thread(handle, consumer))


@pytest.mark.parametrize("run", [with_threads, lambda *given: asyncio.run(with_asyncio(*given))], ids=["threads", "asyncio"])
def test_trace_continues_from_the_request_into_the_handler(kafka: ottla.Broker, run: Any) -> None:
    provider, exporter = sdk()

    def handle(consumer: Any) -> None:
        provider.get_tracer("billing").start_span("query").end()
        consumer.stop()

    run(kafka, provider, handle)
    spans: Any = {it.name: it for it in exporter.get_finished_spans()}
    request, send, process, query = (spans[name] for name in ("request", "send t", "process t", "query"))
    assert [it.parent.span_id for it in (send, process, query)] == [it.context.span_id for it in (request, send, process)]
    assert (send.kind, process.kind, process.links[0].context.span_id) == (trace.SpanKind.PRODUCER, trace.SpanKind.CONSUMER, send.context.span_id)
    shared = {"system": "kafka", "destination.name": "t", "destination.partition.id": "0", "kafka.offset": 0, "kafka.message.key": "7", "client.id": "ottla"}
    for span, own in (send, {"operation.name": "send", "operation.type": "send"}), (process, {"operation.name": "process", "operation.type": "process", "consumer.group.name": "g"}):
        assert dict(span.attributes) == {f"messaging.{name}": it for name, it in (shared | own).items()}
    (source, parent) = kafka.records("t")[0].headers
    assert source == ("source", b"shop") and f"-{send.context.trace_id:032x}-{send.context.span_id:016x}-" in str(parent[1])


def test_failures_are_recorded_and_still_raised(kafka: ottla.Broker) -> None:
    provider, exporter = sdk()
    with pytest.raises(ottla.KafkaError, match="MESSAGE_TOO_LARGE"), ottla.Producer(kafka, tracing=provider) as producer:
        producer.send("small", "v" * 500)
    kafka.produce("t", "v", headers={"traceparent": b"\xff"})
    with ottla.Consumer(kafka, topics=["t"], tracing=provider) as consumer, pytest.raises(KeyError), consumer.span(next(consumer)):
        raise KeyError
    spans: Any = exporter.get_finished_spans()
    assert [(it.status.status_code, it.attributes["error.type"]) for it in spans] == [(trace.StatusCode.ERROR, it) for it in ("MESSAGE_TOO_LARGE", "KeyError")]


def test_without_tracing_nothing_is_imported_or_added(kafka: ottla.Broker) -> None:
    source = """if True:
        import sys, ottla
        with ottla.Producer(sys.argv[1]) as producer:
            producer.send("t", "v")
        with ottla.Consumer(sys.argv[1], topics=["t"]) as consumer:
            consumer.process(lambda record: consumer.stop())
        assert "opentelemetry" not in sys.modules
    """
    subprocess.run([sys.executable, "-c", source, kafka.bootstrap], check=True, timeout=60)
    assert kafka.records("t")[0].headers == []
