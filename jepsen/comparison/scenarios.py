"""The rows of the table. Each scenario does the same to both systems, and only measures."""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

import wire
from confluent_kafka import Producer

from ..corruption import parse
from ..faults import Planned, links
from ..history import OK
from ..injection import kill
from ..nodes import Failed
from . import firewall
from .outcome import Limits, Outcome, duration
from .testbed import TOPIC, Testbed
from .traffic import Traffic

DAY_SECONDS = 86_400
LARGE_VALUE_BYTES = 10_000
SMALL_SEGMENTS = {"segment.bytes": str(2**20), "retention.ms": "-1"}
SMALL_BATCHES = {"batch.size": 60_000}
# Periodic checks run every second instead of every few minutes.
FREQUENT_CHECKS = {"log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "1000",
                   "producer.id.expiration.check.interval.ms": "1000"}
# The time that a scenario gives those checks to do harm. No event shows that they did none.
CHECKS_SECONDS = 6


def flipped_bit(bed: Testbed) -> Outcome:
    bed.start(3)
    # Ottla's journal would restore small batches.
    traffic = bed.create([1, 1, 1], value_bytes=LARGE_VALUE_BYTES, producer={"batch.size": 200_000, "linger.ms": 100})
    traffic.store(100)
    kill(list(bed.by_id.values()))
    # The order of the starts decides which node leads, so each has one corrupt partition.
    for partition, number in enumerate(bed.by_id):
        _flip_bit(bed.segments(number, partition)[0], 305_000)
    bed.restart(*bed.by_id)
    return bed.verify(traffic)


def flipped_bit_after_abort(bed: Testbed) -> Outcome:
    bed.start(1, FREQUENT_CHECKS | {"log.flush.offset.checkpoint.interval.ms": "200"})
    traffic = bed.create([1], value_bytes=LARGE_VALUE_BYTES, producer=SMALL_BATCHES)
    producer = Producer({**bed.cluster.servers, "transactional.id": "aborter"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(TOPIC, b"aborted")
    producer.flush(60)
    producer.abort_transaction(60)
    traffic.store(300)
    time.sleep(CHECKS_SECONDS)
    bed.by_id[1].kill()
    _flip_bit(bed.segments(1)[0], 205_000)
    intact = _stored(bed, traffic)
    bed.by_id[1].start()
    bed.by_id[1].broker.await_ready(0.2)
    records, _ = traffic.read({0: 0}, seconds=10)
    traffic.recorder.close()
    # A record that is still in the files can be recovered, even if the partition is offline.
    kept = _stored(bed, traffic) & intact
    return Outcome(len(intact), lost=len(intact - kept), unreadable=len(kept - {value for _, _, value in records}), exits=bed.count_exits())


def lost_segment(bed: Testbed) -> Outcome:
    bed.start(3, FREQUENT_CHECKS)
    traffic = bed.create([1], value_bytes=LARGE_VALUE_BYTES, configs=SMALL_SEGMENTS, producer=SMALL_BATCHES)
    traffic.store(400)
    bed.stop(1)
    bed.segments(1)[0].unlink()
    bed.restart(1)
    bed.elect_preferred(1)
    time.sleep(CHECKS_SECONDS)
    # The two other nodes never lost a file.
    bed.stop(1)
    return bed.verify(traffic)


def wrong_clock(bed: Testbed) -> Outcome:
    clock = bed.add_clock(2)
    bed.start(3, FREQUENT_CHECKS)
    traffic = bed.create([1])
    traffic.store(100)
    clock.set(30 * DAY_SECONDS)
    time.sleep(CHECKS_SECONDS)
    clock.set(0)
    bed.await_replicas()
    # Node 2 is next in the assignment, and leads during the restart.
    bed.stop(1)
    bed.restart(1)
    bed.elect_preferred(1)
    return bed.verify(traffic)


def old_timestamps(bed: Testbed) -> Outcome:
    bed.start(1, FREQUENT_CHECKS)
    traffic = bed.create([1])
    with bed.by_id[1].broker.connect() as connection:
        connection.await_topic(TOPIC)
        records = [wire.Record(traffic.value(serial).encode(), timestamp=wire.now_ms() - 2 * DAY_SECONDS * 1000) for serial in range(100)]
        batch = wire.batch(records, producer=(*connection.producer_id(), 0))
        if code := connection.produce(TOPIC, batch).error_code:
            raise Failed(f"the first attempt failed with error code {code}")
        for serial in range(len(records)):
            traffic.note(serial, 0, traffic.clock(), OK, -1)
        time.sleep(CHECKS_SECONDS)
        connection.produce(TOPIC, batch)
    return bed.verify(traffic)


def full_disk(bed: Testbed) -> Outcome:
    disk = bed.add_disk(1)
    bed.start(3)
    traffic = bed.create([1, 2, 3], value_bytes=LARGE_VALUE_BYTES)
    pauses, _ = bed.observe(traffic, disk.fill, replaced=1)
    disk.free()
    return bed.verify(traffic, max(pauses))


def unreadable_sector(count: int, bed: Testbed) -> Outcome:
    disk = bed.add_disk(1)
    bed.start(count)
    traffic = bed.create([1], value_bytes=LARGE_VALUE_BYTES, configs=SMALL_SEGMENTS, producer=SMALL_BATCHES)
    traffic.store(300)
    # After a restart, no cache has the segment.
    bed.stop(1)
    segment = bed.segments(1)[1]
    position, offset = next((position, offset) for position, offset, _ in parse(segment.read_bytes()) if position > 400_000)
    disk.break_sector(segment, position)
    bed.restart(1)
    bed.elect_preferred(1)
    # A consumer resumes at that batch, and a supervisor restarts the node if it exits.
    for _ in range(3):
        traffic.read({0: offset}, seconds=5)
        if not bed.by_id[1].running():
            bed.count_exits()
            bed.restart(1)
            bed.elect_preferred(1)
    return bed.verify(traffic)


def isolated_leader(bed: Testbed) -> Outcome:
    bed.start(3)
    leader = _other_than(bed.active_controller())
    traffic = bed.create([leader])
    unsafe = bed.create([leader], "unsafe", producer={"enable.idempotence": False, "acks": 1})
    with unsafe.streaming():
        pauses, failover = bed.observe(traffic, lambda: bed.network.set(links(Planned(0, 0, "split", (leader,)), 3)), replaced=leader)
    bed.network.set(set())
    bed.await_replicas()
    outcome = bed.verify(traffic, max(pauses), failover)
    outcome.notes.append(f"`acks=1` loses {unsafe.verify().lost:,} records")
    return outcome


def unreachable_leader(bed: Testbed) -> Outcome:
    bed.start(3)
    traffic = bed.create([1])
    pauses, failover = bed.observe(traffic, lambda: firewall.block_port(bed.network, 1, bed.by_id[1].broker.port), replaced=1)
    firewall.clear(bed.network, 1)
    return bed.verify(traffic, max(pauses), failover)


def forgotten_connections(bed: Testbed) -> Outcome:
    bed.start(3)
    traffic = bed.create([1, 2, 3])
    victim = _other_than(bed.active_controller())
    pauses, _ = bed.observe(traffic, lambda: firewall.forget_connections(bed.network, victim))
    return bed.verify(traffic, max(pauses))


def lost_machine(is_controller: bool, bed: Testbed) -> Outcome:
    bed.start(3)
    controller = bed.active_controller()
    victim = controller if is_controller else _other_than(controller)
    traffic = bed.create([victim, *(number for number in bed.by_id if number != victim)])
    # Ottla's controllers learn every 10 seconds at which addresses a broker responds.
    time.sleep(12)

    def unplug() -> None:
        bed.network.unplug((victim,))
        bed.by_id[victim].kill()

    (led, *followed), failover = bed.observe(traffic, unplug, replaced=victim)
    # A new client could otherwise spend its time on the lost machine's address.
    traffic.options = bed.cluster.servers_of(*(number for number in bed.by_id if number != victim))
    outcome = bed.verify(traffic, max(followed), failover)
    # No broker can interrupt a client's wait for a silent one, so this has no limit.
    outcome.notes.append(f"where it led, librdkafka waits for {duration(led)}")
    return outcome


def _other_than(number: int) -> int:
    return number % 3 + 1


def _flip_bit(path: Path, position: int) -> None:
    contents = bytearray(path.read_bytes())
    contents[position] ^= 1
    path.write_bytes(contents)


def _stored(bed: Testbed, traffic: Traffic) -> set[str]:
    """The acknowledged values that are intact in node 1's segments."""
    contents = b"".join(segment.read_bytes() for segment in bed.segments(1))
    return {it.value for it in traffic.acknowledged() if (it.value + traffic.padding).encode() in contents}


class Scenario(NamedTuple):
    title: str
    run: Callable[[Testbed], Outcome]
    limits: Limits = Limits()


# The longest come first, so that parallel runs end together.
SCENARIOS = {
    "isolated-leader": Scenario("A leader is cut off from the other nodes, but not from its clients", isolated_leader, Limits(pause=25)),
    "unreachable-leader": Scenario("A leader's followers cannot reach it, but its heartbeats continue", unreachable_leader, Limits(pause=60)),
    "lost-machine": Scenario("A machine is lost", partial(lost_machine, False), Limits(pause=5, failover=4)),
    "lost-controller": Scenario("The active controller's machine is lost", partial(lost_machine, True), Limits(pause=6, failover=5)),
    "forgotten-connections": Scenario("A firewall forgets one node's connections to the others", forgotten_connections, Limits(pause=15)),
    "full-disk": Scenario("One node's disk is full", full_disk, Limits(pause=15)),
    "unreadable-sector": Scenario("A sector of an old segment is unreadable on the leader", partial(unreadable_sector, 3)),
    "unreadable-sector-alone": Scenario("A sector of an old segment is unreadable on a single node", partial(unreadable_sector, 1), Limits(is_readable=False)),
    "flipped-bit": Scenario("All nodes crash, and one replica has a flipped bit", flipped_bit),
    "bit-after-abort": Scenario("A single node crashes, and has a flipped bit in old records that follow an aborted transaction",
                                flipped_bit_after_abort, Limits(is_readable=False)),
    "lost-segment": Scenario("One replica loses its oldest segment, and later leads", lost_segment),
    "wrong-clock": Scenario("A follower's clock is briefly 30 days ahead, and its leader later restarts", wrong_clock),
    "old-timestamps": Scenario("A producer retries a batch whose timestamps are two days old", old_timestamps),
}
