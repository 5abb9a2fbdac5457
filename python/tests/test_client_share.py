"""The share consumer, pattern subscriptions and admin calls for the groups of Kafka 4."""

import asyncio
from collections.abc import Iterator
from itertools import islice

import pytest

import ottla
from ottla import aio

T0 = ("t", 0)


@pytest.fixture
def kafka() -> Iterator[ottla.Broker]:
    """A broker with three records in `t`, which the share group `g` reads from the start."""
    with ottla.Broker(topics={"t": 1}, settings={"group.share.assignment.interval.ms": 0}) as broker, ottla.Admin(broker) as admin:
        admin.alter_share_group_offsets("g", {T0: 0})
        for value in "012":
            broker.produce("t", value)
        yield broker


def worker(kafka: ottla.Broker, mode: str = "implicit") -> ottla.ShareConsumer[bytes, int]:
    return ottla.ShareConsumer(kafka, group="g", topics=["t"], value_deserializer=int, fetch_max_wait_ms=50, share_acknowledgement_mode=mode)


def deliveries(kafka: ottla.Broker, count: int) -> list[tuple[int | None, int]]:
    with worker(kafka) as queue:
        return sorted((job.value, job.delivery_count) for job in islice(queue, count))


def test_exception_releases_the_record_in_hand(kafka: ottla.Broker) -> None:
    with pytest.raises(ZeroDivisionError), worker(kafka) as queue:
        for job in queue:
            assert job.value is not None and 1 / (1 - job.value)
    assert deliveries(kafka, 2)[0] == (1, 2)


def test_new_loop_releases_the_unfinished_record(kafka: ottla.Broker) -> None:
    with worker(kafka) as queue:
        assert next(iter(queue)).value == 0
        assert sorted((job.value, job.delivery_count) for job in islice(queue, 3)) == [(0, 2), (1, 1), (2, 1)]


def test_explicit_mode_holds_records_across_polls(kafka: ottla.Broker) -> None:
    with worker(kafka, "explicit") as queue:
        first, second, third = islice(queue, 3)
        assert not queue.poll(0)
        queue.renew(first)
        assert queue.commit() == {}
        queue.accept(first)
        queue.reject(second)
        queue.release(third)
        with pytest.raises(ottla.KafkaError, match="already acknowledged"):
            queue.accept(first)
    assert deliveries(kafka, 1) == [(2, 2)]


def test_commit_returns_the_failures_by_partition(kafka: ottla.Broker) -> None:
    with worker(kafka) as queue, ottla.Producer(kafka, transactional_id="x") as producer:
        batch = queue.poll(30)
        with pytest.raises(TypeError, match="share consumer"):
            producer.transaction(batch).begin()
        kafka.refuse("ShareAcknowledge", "INVALID_RECORD_STATE", times=1)
        assert {partition: error.code for partition, error in queue.commit().items()} == {T0: "INVALID_RECORD_STATE"}


def test_asyncio_retries_and_a_cancelled_wait_takes_nothing(kafka: ottla.Broker) -> None:
    async def work() -> None:
        async with aio.ShareConsumer(kafka, group="g", topics=["t"], fetch_max_wait_ms=50) as queue:
            seen = []
            async for job in queue:
                seen.append((job.offset, job.delivery_count))
                if seen[-1] == (1, 1):
                    queue.release(job)
                if len(seen) == 4:
                    break
            assert sorted(seen) == [(0, 1), (1, 1), (1, 2), (2, 1)]
            assert await queue.commit() == {}
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(queue.poll(), 0.05)
            kafka.produce("t", "3")
            assert [job.offset for job in await queue.poll(30)] == [3]

    asyncio.run(asyncio.wait_for(work(), 60))


def test_admin_manages_a_share_group(kafka: ottla.Broker) -> None:
    with ottla.Admin(kafka) as admin:
        admin.alter_configs({"share.delivery.count.limit": 2}, group="g")
        assert "share.delivery.count.limit" in [it.name for it in admin.describe_configs(group="g")]
        (listing,) = admin.list_groups()
        assert (listing, listing.group_type, admin.describe_group("g").group_type) == (("g", "Empty", "share"), "share", "share")
        assert admin.list_group_offsets("g") == [("t", 0, 0)]
        assert admin.list_group_lag("g") == [("t", 0, 0, 3)]
        admin.delete_share_group_offsets("g", ["t"])
        assert admin.list_group_lag("g") == []


def test_consumer_subscribes_to_a_pattern(kafka: ottla.Broker) -> None:
    with ottla.Consumer(kafka, group="readers", pattern="[s-u]") as consumer, ottla.Admin(kafka) as admin:
        assert next(consumer).value == b"0"
        assert admin.describe_group("readers").group_type == "consumer"
    with pytest.raises(TypeError, match="pattern"):
        ottla.Consumer(kafka, group="readers", pattern="t", topics=["t"])
